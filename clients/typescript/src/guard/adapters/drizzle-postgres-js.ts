// Postgres.js 3 keeps using the connection of a transaction after its pool has reconnected it. A late query would commit
// without the mark, and a late commit or rollback would end the transaction of another task.

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import { warnMissing } from "../transactions/missing.js";
import { inlined, type Statement } from "../transactions/statement.js";
import type { Handle } from "./drizzle-handle.js";

/** Postgres.js makes one for each transaction and each savepoint. Drizzle uses only these functions. */
export interface Scope {
  unsafe: (...args: unknown[]) => unknown;
  savepoint: (work: (scope: Scope) => unknown) => Promise<unknown>;
}

const guarded = sharedByCopies("drizzle-postgres-js.guarded", new WeakSet<Scope>());
const parents = sharedByCopies("drizzle-postgres-js.parents", new WeakMap<Scope, Scope>());

export const lostConnection = () =>
  new TransactionError("the transaction has ended or lost its connection; begin a new one");

export function scopeOf(tx: Handle): Scope | undefined {
  const client = tx.session?.client;
  return client && "unsafe" in client && "savepoint" in client ? (client as Scope) : undefined;
}

/** Postgres.js needs a second round trip for parameters. These literals mean the same under every setting. */
export function inOneStep(statement: Statement): Statement {
  const escape = (character: string) => `\\x${character.charCodeAt(0).toString(16)}`;
  const text = inlined(statement, (value) => `E'${String(value).replace(/['\\?]/g, escape)}'`);
  return { ...statement, text, values: [] };
}

/** Returns the outermost known scope, which identifies the transaction in all its savepoints. */
export function outermost(scope: Scope | undefined): Scope | undefined {
  return scope && (outermost(parents.get(scope)) ?? scope);
}

/** Whether the guard has seen this scope or one around it. */
export const isKnown = (scope: Scope): boolean => guarded.has(scope);

/** Refuses the queries of a scope and its savepoints once the transaction has `ended`. */
export function closeWhen(scope: Scope | undefined, ended: () => boolean): void {
  if (!scope) return;
  guarded.add(scope);
  const { unsafe, savepoint } = scope;
  const check = () => {
    if (ended()) throw lostConnection();
  };
  scope.unsafe = (...args) => (check(), unsafe(...args));
  scope.savepoint = (work) =>
    new Promise((resolve, reject) => {
      check();
      savepoint((inner) => {
        parents.set(inner, scope);
        closeWhen(inner, ended);
        const result = (async () => await work(inner))();
        result.then(check, check).catch(reject);
        return pendingIf(ended, result);
      }).then(resolve, reject);
    });
}

/** The guard cannot see the end of the application's transaction, but a response names the server's current process. */
export function closeAtReconnect(scope: Scope | undefined, response: unknown): void {
  if (!scope || isKnown(scope)) return;
  const { state } = response as { state?: { pid?: number } };
  const pid = state?.pid;
  if (pid === undefined) warnMissing("the state of a result of Postgres.js", "see a reconnect");
  closeWhen(scope, () => state?.pid !== pid);
}

/** Returns `result`, but never settles if the transaction has `ended`, so that the driver sends nothing more. */
export function pendingIf<T>(ended: () => boolean, result: Promise<T>): Promise<T> {
  return result.finally(() => (ended() ? new Promise(() => {}) : undefined));
}
