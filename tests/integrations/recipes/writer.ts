// What the programs for TypeORM and Sequelize share: see stacks.test.ts.
import { createInterface } from "node:readline";
import type { Lease } from "./lease.js";

interface Recipe {
  deposit: (orm: unknown, lease: Lease, amount: number) => Promise<void>;
  isStale: (error: unknown) => boolean;
}

const { PGHOST, PGPORT, PGUSER, PGDATABASE, REPLICA } = process.env;
export const primary = { host: PGHOST, port: Number(PGPORT), username: PGUSER, database: PGDATABASE };
export const replica = { ...primary, database: REPLICA };

export async function serve(orm: unknown): Promise<void> {
  const { deposit, isStale } = (await import(String(process.argv[2]))) as Recipe;
  for await (const line of createInterface(process.stdin)) {
    try {
      await deposit(orm, JSON.parse(line) as Lease, 1);
      console.log("written");
    } catch (error) {
      console.log(isStale(error) ? "stale" : JSON.stringify(String(error)));
    }
  }
}
