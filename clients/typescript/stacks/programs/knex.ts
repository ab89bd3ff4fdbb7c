import { fenced, raiseMark } from "fencepost/guard/knex";
import { knex, type Knex } from "knex";

import { BUSY_TIMEOUT_MS, interpret, locate, type Stack } from "./interpreter.js";

export function knexStack(url?: string): Stack<Knex> {
  const { dialect, address } = locate(url);
  const afterCreate = (connection: { pragma(text: string): unknown }, done: () => void) => {
    connection.pragma(`busy_timeout = ${BUSY_TIMEOUT_MS}`);
    done();
  };
  const database = knex(
    dialect === "sqlite"
      ? { client: "better-sqlite3", connection: { filename: address }, useNullAsDefault: true, pool: { afterCreate } }
      : // Knex would log a lost connection to the standard output.
        { client: dialect === "mysql" ? "mysql2" : "pg", connection: address, log: { warn: console.error } },
  );
  const account = (trx: Knex) => trx<{ id: number; balance: string }>("accounts").where({ id: 1 });
  return {
    database,
    begin: (handle, body) => handle.transaction(body),
    savepoint: (trx, body) => trx.transaction(body),
    fenced,
    raise: (trx, fences) => raiseMark(trx as Knex.Transaction, fences),
    read: async (trx) => BigInt((await account(trx))[0].balance),
    save: (trx, balance) => account(trx).update({ balance: String(balance) }),
    insert: (trx, id) => trx("entries").insert({ id: String(id) }),
    async query(trx, sql) {
      // Knex returns the response of the driver.
      const response: unknown = await trx.raw(sql);
      if (dialect === "postgres") return (response as { rows: object[] }).rows;
      const rows = dialect === "mysql" ? (response as unknown[])[0] : response;
      return Array.isArray(rows) ? (rows as object[]) : [];
    },
    close: () => database.destroy(),
  };
}

if (require.main === module) void interpret(knexStack());
