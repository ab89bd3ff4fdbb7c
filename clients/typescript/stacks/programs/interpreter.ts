// Runs the commands of the shared scenario. tests/support/stacks.rs describes the protocol.

import { createInterface } from "node:readline";

import { LeaseLostError } from "fencepost";
import { ForeignTokenError, InvalidArgumentError, MissingTableError, OldSnapshotError } from "fencepost/guard";
import { StaleTokenError, TransactionError, type AnyFences, type Fence } from "fencepost/guard";

import { LockHolder } from "./lock-holder.js";

export type Body<Handle> = (tx: Handle) => Promise<void>;

/** How an application uses one ORM or driver. A handle is its pool, or a transaction. */
export interface Stack<Handle> {
  database: Handle;
  limits?: string[];
  begin(database: Handle, body: Body<Handle>): Promise<unknown>;
  savepoint(tx: Handle, body: Body<Handle>): Promise<unknown>;
  fenced(handle: Handle, fences: AnyFences, body: Body<Handle>): Promise<unknown>;
  raise(handle: Handle, fences: AnyFences): Promise<unknown>;
  read(tx: Handle): Promise<bigint>;
  save(tx: Handle, balance: bigint): PromiseLike<unknown>;
  insert(tx: Handle, id: bigint): PromiseLike<unknown>;
  /** Runs any statement, and returns its rows, if it has some. */
  query?(tx: Handle, sql: string): Promise<object[]>;
  close(): unknown;
}

const KINDS = {
  stale: StaleTokenError,
  foreign: ForeignTokenError,
  snapshot: OldSnapshotError,
  missing: MissingTableError,
  usage: TransactionError,
  invalid: InvalidArgumentError,
  lost: LeaseLostError,
};
const requested = new Error("the command fail");

export async function interpret<Handle>(stack: Stack<Handle>): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const lock = new LockHolder();
  const fencesOf = (fields: string[]) => (fields.join() === "held" ? lock.held : parseFences(fields));

  /** Runs commands until one leaves the block. */
  async function commands(handle: Handle): Promise<void> {
    for (;;) {
      const line = await lines.next();
      if (line.done && handle === stack.database) return;
      const [name, ...fields] = line.done ? ["fail"] : line.value.split("\t");
      if (name === "end") return;
      if (name === "fail") throw requested;
      console.log(await run(handle, name, fields).then((values) => ["ok", values ?? []].flat().join("\t"), report));
    }
  }

  async function block(open: (body: Body<Handle>) => Promise<unknown>): Promise<void> {
    let inside: Promise<void> | undefined;
    try {
      await open((tx) => (console.log("ok"), (inside = commands(tx))));
    } catch (error) {
      // After a rollback, Knex rejects while the block is still running.
      await inside?.catch(() => {});
      if (error !== requested) throw error;
    }
  }

  async function run(handle: Handle, name: string, fields: string[]): Promise<bigint | string[] | void> {
    switch (name) {
      case "begin":
      case "savepoint":
        return block((body) => stack[name](handle, body));
      case "fenced":
        return block((body) => stack.fenced(handle, fencesOf(fields), body));
      case "raise":
        return void (await stack.raise(handle, fencesOf(fields)));
      case "read":
        return stack.read(handle);
      case "write":
        await stack.save(handle, BigInt(fields[0]));
        return void (await stack.insert(handle, BigInt(fields[1])));
      case "repeat":
        return repeat(handle, BigInt(fields[0]), fencesOf(fields.slice(1)));
      case "hold":
        return lock.hold(fields);
      case "release":
        return lock.release();
      case "execute":
        return void (await stack.query!(handle, fields[0]));
      case "query":
        return (await stack.query!(handle, fields[0])).map((row) => String(Object.values(row)[0]));
      default:
        throw new Error(`unknown command ${name}`);
    }
  }

  async function repeat(handle: Handle, count: bigint, fences: ReturnType<typeof fencesOf>): Promise<void> {
    const increment = async (tx: Handle) => void (await stack.save(tx, (await stack.read(tx)) + 1n));
    for (let round = 0n; round < count; round++) {
      const risen = Array.isArray(fences) ? fences.map((fence) => ({ ...fence, token: fence.token + round })) : fences;
      const isUnfenced = Array.isArray(risen) && risen.length === 0;
      await (isUnfenced ? stack.begin(handle, increment) : stack.fenced(handle, risen, increment));
    }
  }

  console.log(["ready", ...(stack.limits ?? [])].join("\t"));
  await commands(stack.database);
  await lock.close();
  await stack.close();
}

function parseFences(fields: string[]): Fence[] {
  return Array.from({ length: fields.length / 3 }, (_, index) => {
    const [issuer, resource, token] = fields.slice(3 * index);
    return { issuer: issuer || undefined, resource, token: BigInt(token) };
  });
}

function report(error: unknown): string {
  const kind = Object.entries(KINDS).find(([, type]) => error instanceof type)?.[0] ?? "other";
  // Drizzle has the database's message only in the cause.
  const { message, cause } = error as Error;
  const text = cause instanceof Error ? `${message}: ${cause.message}` : message;
  return `error\t${kind}\t${text.replace(/\s+/g, " ")}`;
}

export const BUSY_TIMEOUT_MS = 60_000;

/** Returns the dialect of a database's URL, and the URL or the file. */
export function locate(url = process.env.DATABASE_URL ?? ""): { dialect: string; address: string } {
  return { dialect: url.split(":")[0], address: url.replace(/^sqlite:\/\//, "") };
}

/** Runs `body` between statements, as an application does whose driver has no transactions. */
export async function between<Handle extends { query(text: string): Promise<unknown> }>(
  tx: Handle,
  [begin, commit, rollback]: string[],
  body: Body<Handle>,
): Promise<void> {
  await tx.query(begin);
  try {
    await body(tx);
    await tx.query(commit);
  } catch (error) {
    await tx.query(rollback);
    throw error;
  }
}

export const TRANSACTION = ["BEGIN", "COMMIT", "ROLLBACK"];
export const SAVEPOINT = ["SAVEPOINT nested", "RELEASE SAVEPOINT nested", "ROLLBACK TO SAVEPOINT nested"];
