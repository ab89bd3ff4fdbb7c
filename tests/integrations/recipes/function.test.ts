// What the page says about `fencepost_fence` itself.
import assert from "node:assert/strict";
import { test } from "node:test";
import { nextLease } from "./leases.js";
import { withMistake } from "./mistakes.js";
import { balance, connect, fence, increment, newDatabase, psql } from "./postgres.js";

test("without a requirement, the function checks tokens, and a forgotten call goes unnoticed", async (t) => {
  const client = await connect(t, newDatabase(withMistake("migration.sh", /--require-fence.*/, "--fence-function")));
  const [older, lease] = [await nextLease(), await nextLease()];
  assert.equal(await fence(client, lease), lease.token);
  await assert.rejects(fence(client, older), { code: "ZF001" });
  await assert.rejects(fence(client, await nextLease("accounts/1", "other")), { code: "ZF005" });
  for (const token of [undefined, "0"]) await assert.rejects(fence(client, { ...lease, token }), { code: "ZF002" });
  for (const name of [undefined, ""]) {
    await assert.rejects(fence(client, { ...lease, resource: name }), { code: "22023" });
    await assert.rejects(fence(client, { ...lease, issuer: name }), { code: "22023" });
  }
  await increment(client);
  assert.equal(await balance(client), 1);
});

test("the caller needs each of the three privileges", async (t) => {
  const name = newDatabase();
  const [client, lease] = [await connect(t, name), await nextLease()];
  for (const privilege of ["SELECT", "INSERT", "UPDATE"]) {
    psql(name, `REVOKE ${privilege} ON fencing_marks FROM ${name}`);
    await assert.rejects(fence(client, lease), { code: "42501" });
    psql(name, `GRANT ${privilege} ON fencing_marks TO ${name}`);
  }
  assert.equal(await fence(client, lease), lease.token);
});
