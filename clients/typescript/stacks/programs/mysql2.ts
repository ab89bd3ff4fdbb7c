import { fenced, raiseMark } from "fencepost/guard/mysql2";
import { createPool, type Connection, type RowDataPacket } from "mysql2/promise";

import { between, interpret, locate, SAVEPOINT, TRANSACTION, type Stack } from "./interpreter.js";

export function mysql2Stack(url?: string): Stack<Connection> {
  const pool = createPool(locate(url).address);
  return {
    database: pool,
    limits: ["hidden-savepoints"],
    async begin(_, body) {
      const connection = await pool.getConnection();
      await between(connection, TRANSACTION, body).finally(() => connection.release());
    },
    savepoint: (tx, body) => between(tx, SAVEPOINT, body),
    fenced: (handle, fences, body) => fenced(handle, fences, body),
    raise: raiseMark,
    async read(tx) {
      const [rows] = await tx.query<RowDataPacket[]>("SELECT balance FROM accounts WHERE id = ?", [1]);
      return BigInt(rows[0].balance as number);
    },
    save: (tx, balance) => tx.query("UPDATE accounts SET balance = ? WHERE id = ?", [balance, 1]),
    insert: (tx, id) => tx.query("INSERT INTO entries VALUES (?)", [id]),
    close: () => pool.end(),
  };
}

if (require.main === module) void interpret(mysql2Stack());
