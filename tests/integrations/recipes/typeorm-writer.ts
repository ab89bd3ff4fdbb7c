import { DataSource } from "typeorm";
import { Account } from "./typeorm-models.js";
import { primary, replica, serve } from "./writer.js";

const dataSource = new DataSource({
  type: "postgres",
  entities: [Account],
  replication: { master: primary, slaves: [replica] },
  cache: { alwaysEnabled: true, duration: 600_000, tableName: "typeorm_cache" },
});
await serve(await dataSource.initialize());
