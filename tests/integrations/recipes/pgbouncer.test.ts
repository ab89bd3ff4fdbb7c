// Two clients that share one server connection through PgBouncer.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { nextLease } from "./leases.js";
import { balance, connect, fence, increment, newDatabase, server, shortenIdleTimeout, value } from "./postgres.js";

const port = 6432;

function startPgBouncer(database: string): Promise<void> {
  const settings = [
    "[databases]",
    `${database} = host=${server.host} port=${server.port} user=${database}`,
    "[pgbouncer]",
    `listen_addr = ${server.host}`,
    `listen_port = ${port}`,
    "unix_socket_dir =",
    "auth_type = any",
    "pool_mode = transaction",
    "default_pool_size = 1",
  ];
  writeFileSync("pgbouncer.ini", settings.join("\n"));
  const child = spawn("pgbouncer", ["--user", "nobody", "pgbouncer.ini"]);
  after(() => child.kill("SIGKILL"));
  return new Promise((resolve, reject) => {
    let log = "";
    child.on("close", () => reject(new Error(log)));
    child.stderr.on("data", (text: Buffer) => {
      log += text.toString();
      if (log.includes("process up")) resolve();
    });
  });
}

const database = newDatabase();
await startPgBouncer(database);

test("PgBouncer passes neither a fence nor the permission to write without one to the next client", async (t) => {
  const [first, next] = [await connect(t, database, port), await connect(t, database, port)];
  const lease = await nextLease();
  const backend = await value(first, "SELECT pg_backend_pid()");
  for (const permit of [() => fence(first, lease), () => first.query("SELECT fencepost_allow_unfenced()")]) {
    for (const end of ["COMMIT", "ROLLBACK"]) {
      await first.query("BEGIN");
      await permit();
      await increment(first);
      await first.query(end);
      await assert.rejects(increment(next), { code: "ZF006" });
    }
    // The same holds for a call outside a transaction.
    await permit();
    await assert.rejects(increment(next), { code: "ZF006" });
  }
  assert.equal(await value(next, "SELECT pg_backend_pid()"), backend);
  assert.equal(await balance(next), 2);
});

test("behind PgBouncer, the idle timeout ends a frozen holder, and does not reach the next client", async (t) => {
  shortenIdleTimeout(database);
  const [first, next] = [await connect(t, database, port), await connect(t, database, port)];
  const [older, newer, before] = [await nextLease(), await nextLease(), Number(await balance(next))];
  const timeouts =
    "SELECT ARRAY[current_setting('idle_in_transaction_session_timeout'), current_setting('tcp_user_timeout')]";
  for (const end of ["COMMIT", "ROLLBACK"]) {
    await first.query("BEGIN");
    await fence(first, older);
    assert.deepEqual(await value(first, timeouts), ["3s", "3000"]);
    await first.query(end);
    assert.deepEqual(await value(next, timeouts), ["0", "0"]);
  }
  const ended = new Promise((resolve) => first.on("error", resolve));
  await first.query("BEGIN");
  await fence(first, older);
  await increment(first);
  await next.query("BEGIN");
  await fence(next, newer);
  await increment(next);
  await next.query("COMMIT");
  assert.match(String(await ended), /idle-in-transaction timeout/);
  await assert.rejects(first.query("COMMIT"));
  assert.equal(await balance(next), before + 1);
});
