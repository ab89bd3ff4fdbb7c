import { fenced, raiseMark } from "fencepost/guard/pg";
import { Pool, type PoolClient } from "pg";

import { between, interpret, locate, SAVEPOINT, TRANSACTION, type Stack } from "./interpreter.js";

export function pgStack(url?: string): Stack<Pool | PoolClient> {
  const pool = new Pool({ connectionString: locate(url).address });
  return {
    database: pool,
    limits: ["hidden-savepoints"],
    async begin(_, body) {
      const client = await pool.connect();
      await between(client, TRANSACTION, body).finally(() => client.release());
    },
    savepoint: (tx, body) => between(tx, SAVEPOINT, body),
    fenced: (handle, fences, body) => fenced(handle, fences, body),
    raise: (tx, fences) => raiseMark(tx as PoolClient, fences),
    async read(tx) {
      const { rows } = await tx.query<{ balance: string }>("SELECT balance FROM accounts WHERE id = $1", [1]);
      return BigInt(rows[0].balance);
    },
    save: (tx, balance) => tx.query("UPDATE accounts SET balance = $1 WHERE id = $2", [balance, 1]),
    insert: (tx, id) => tx.query("INSERT INTO entries VALUES ($1)", [id]),
    close: () => pool.end(),
  };
}

if (require.main === module) void interpret(pgStack());
