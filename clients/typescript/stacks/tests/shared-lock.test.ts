// Each stack fences both sides of a shared lock.

import assert from "node:assert/strict";
import { test } from "node:test";

import type { AnyFences, Dialect } from "fencepost/guard";
import { MemoryCluster } from "fencepost/testing";

import { drizzleStack } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { mysql2Stack } from "../programs/mysql2.js";
import { pgStack } from "../programs/pg.js";
import { prismaStack } from "../programs/prisma.js";
import { database, DIALECTS, fence, stale } from "./support.js";

/** The longest name makes the largest statements. */
const NAME = "🦀".repeat(149);

const stacks: [string, readonly Dialect[], (url: string) => Stack<unknown>][] = [
  ["Prisma", DIALECTS, prismaStack],
  ["Knex", DIALECTS, knexStack],
  ["Drizzle", DIALECTS, drizzleStack],
  ["Postgres.js", ["postgres"], (url) => drizzleStack(url, "postgres.js")],
  ["pg", ["postgres"], pgStack],
  ["mysql2", ["mysql"], mysql2Stack],
];

for (const [name, dialects, create] of stacks) {
  for (const dialect of dialects) {
    test(`${name} (${dialect}): each side fences the earlier holders of the other`, async (t) => {
      const { url, knex, balance } = await database(t, dialect);
      const stack = create(url);
      const client = MemoryCluster.isolated().client();
      t.after(() => Promise.all([stack.close(), client.close()]));
      const add = (fences: AnyFences) =>
        stack.fenced(stack.database, fences, async (tx) => void (await stack.save(tx, (await stack.read(tx)) + 1n)));

      const oldShared = await client.holdShared(NAME, (lease) => lease);
      const oldExclusive = await client.holdExclusive(NAME, async (exclusive) => {
        await add(exclusive);
        await stack.begin(stack.database, async (tx) => void (await stack.raise(tx, [exclusive, fence(1n)])));
        return exclusive;
      });
      await assert.rejects(add(oldShared), stale);
      await client.holdShared(NAME, add);
      await assert.rejects(add(oldExclusive), stale);
      assert.deepEqual([await balance(), (await knex("fencing_marks")).length], [2, 258]);
    });
  }
}
