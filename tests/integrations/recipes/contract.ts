// The tests that every recipe passes.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Lease } from "./lease.js";
import { nextLease } from "./leases.js";

/** Adds 1 to the balance. Returns "written", "stale" if the recipe recognizes a stale token, or the text of the error. */
export type Writer = (lease: Lease) => Promise<string>;

/** A database without marks, whose account has the balance 0. */
export interface Bank {
  newWriter: () => Writer;
  balance: () => Promise<number | undefined>;
}

export function testContract(name: string, newBank: (t: TestContext) => Promise<Bank>, foreignError: RegExp): void {
  test(`${name}: a holder's writes arrive, also in its second transaction`, async (t) => {
    const bank = await newBank(t);
    const [write, lease] = [bank.newWriter(), await nextLease()];
    for (const balance of [1, 2]) {
      assert.equal(await write(lease), "written");
      assert.equal(await bank.balance(), balance);
    }
  });

  test(`${name}: stale and foreign tokens change neither the data nor the mark`, async (t) => {
    const bank = await newBank(t);
    const [write, older, newer] = [bank.newWriter(), await nextLease(), await nextLease()];
    assert.equal(await write(older), "written");
    assert.equal(await write(newer), "written");
    assert.equal(await write(older), "stale");
    const foreign = await nextLease("accounts/1", "other");
    for (const token of [foreign.token, older.token, newer.token, String(BigInt(newer.token) + 1n)]) {
      assert.match(await write({ ...foreign, token }), foreignError);
    }
    assert.equal(await write(older), "stale");
    assert.equal(await bank.balance(), 2);
    assert.equal(await write(newer), "written");
    assert.equal(await bank.balance(), 3);
  });

  test(`${name}: tokens compare as 64-bit integers`, async (t) => {
    const bank = await newBank(t);
    const [write, lease] = [bank.newWriter(), await nextLease()];
    for (const token of [10n, 2n ** 53n + 1n, 2n ** 63n - 1n]) {
      assert.equal(await write({ ...lease, token: String(token) }), "written");
      assert.equal(await write({ ...lease, token: String(token - 1n) }), "stale");
    }
    assert.equal(await bank.balance(), 3);
  });

  test(`${name}: a holder reads what the previous one wrote, not a cache or a replica`, async (t) => {
    const bank = await newBank(t);
    const [first, second] = [bank.newWriter(), bank.newWriter()];
    for (const write of [first, second, first]) assert.equal(await write(await nextLease()), "written");
    assert.equal(await bank.balance(), 3);
  });

  test(`${name}: concurrent holders lose no increment`, async (t) => {
    const bank = await newBank(t);
    const writers = [bank.newWriter(), bank.newWriter(), bank.newWriter()];
    let written = 0;
    async function writeThrice(write: Writer, lease: Lease, expected: RegExp): Promise<void> {
      for (let count = 0; count < 3; count++) {
        const outcome = await write(lease);
        assert.match(outcome, expected);
        if (outcome === "written") written++;
      }
    }
    for (let round = 0; round < 10; round++) {
      await Promise.all(writers.map(async (write) => writeThrice(write, await nextLease(), /^(written|stale)$/)));
      // With one token, no writer is refused, so only the lock on the mark keeps them apart.
      const shared = await nextLease();
      await Promise.all(writers.map((write) => writeThrice(write, shared, /^written$/)));
    }
    assert.equal(await bank.balance(), written);
  });
}
