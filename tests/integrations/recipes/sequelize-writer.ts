import { DataTypes, Sequelize } from "sequelize";
import { Account } from "./sequelize-models.js";
import { primary, replica, serve } from "./writer.js";

const replication = { write: primary, read: [replica] };
const sequelize = new Sequelize({ dialect: "postgres", logging: false, replication });
Account.init({ balance: DataTypes.INTEGER }, { sequelize, tableName: "accounts", timestamps: false });
await serve(sequelize);
