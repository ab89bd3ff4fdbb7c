// Runs the commands of the shared scenario. tests/support/stacks.rs describes the protocol.

import { createInterface } from "node:readline";

import { ForeignTokenError, InvalidArgumentError, MissingTableError, OldSnapshotError } from "fencepost/guard";
import { StaleTokenError, TransactionError, type Fence } from "fencepost/guard";

export type Body<Handle> = (tx: Handle) => Promise<void>;

/** How an application uses one ORM or driver. A handle is its pool, or a transaction. */
export interface Stack<Handle> {
  database: Handle;
  limits?: string[];
  begin(database: Handle, body: Body<Handle>): Promise<unknown>;
  savepoint(tx: Handle, body: Body<Handle>): Promise<unknown>;
  fenced(handle: Handle, fences: Fence[], body: Body<Handle>): Promise<unknown>;
  raise(handle: Handle, fences: Fence[]): Promise<unknown>;
  read(tx: Handle): Promise<bigint>;
  save(tx: Handle, balance: bigint): PromiseLike<unknown>;
  insert(tx: Handle, id: bigint): PromiseLike<unknown>;
  close(): unknown;
}

const KINDS = {
  stale: StaleTokenError,
  foreign: ForeignTokenError,
  snapshot: OldSnapshotError,
  missing: MissingTableError,
  usage: TransactionError,
  invalid: InvalidArgumentError,
};
const requested = new Error("the command fail");

export async function interpret<Handle>(stack: Stack<Handle>): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

  /** Runs commands until one leaves the block. */
  async function commands(handle: Handle): Promise<void> {
    for (;;) {
      const line = await lines.next();
      if (line.done && handle === stack.database) return;
      const [name, ...fields] = line.done ? ["fail"] : line.value.split("\t");
      if (name === "end") return;
      if (name === "fail") throw requested;
      console.log(
        await run(handle, name, fields).then((value) => (value === undefined ? "ok" : `ok\t${value}`), report),
      );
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

  async function run(handle: Handle, name: string, fields: string[]): Promise<bigint | void> {
    switch (name) {
      case "begin":
      case "savepoint":
        return block((body) => stack[name](handle, body));
      case "fenced":
        return block((body) => stack.fenced(handle, parseFences(fields), body));
      case "raise":
        return void (await stack.raise(handle, parseFences(fields)));
      case "read":
        return stack.read(handle);
      case "write":
        await stack.save(handle, BigInt(fields[0]));
        return void (await stack.insert(handle, BigInt(fields[1])));
      case "repeat":
        return repeat(handle, BigInt(fields[0]), parseFences(fields.slice(1)));
      default:
        throw new Error(`unknown command ${name}`);
    }
  }

  async function repeat(handle: Handle, count: bigint, fences: Fence[]): Promise<void> {
    const increment = async (tx: Handle) => void (await stack.save(tx, (await stack.read(tx)) + 1n));
    for (let round = 0n; round < count; round++) {
      const risen = fences.map((fence) => ({ ...fence, token: fence.token + round }));
      await (risen.length > 0 ? stack.fenced(handle, risen, increment) : stack.begin(handle, increment));
    }
  }

  console.log(["ready", ...(stack.limits ?? [])].join("\t"));
  await commands(stack.database);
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
