// Postgres.js ends a transaction inside a closure, and tells no outer scope of a refusal in a savepoint. Only its private
// connection sees the commit, so the guard wraps the method of that connection that sends a query.

import { sharedByCopies } from "../../copies.js";
import { inOrder, type Refusal } from "../transactions/gate.js";
import { warnMissing } from "../transactions/missing.js";
import { writesUndone } from "../transactions/transaction.js";
import { lostConnection, type Scope } from "./drizzle-postgres-js.js";

interface Query {
  /** Drizzle's queries are not tagged templates. */
  tagged?: boolean;
  strings?: string[];
  /** Sends the query, or queues it in its transaction. */
  handler: (query: Query) => void;
  resolve: (result: unknown) => void;
  reject: (error: unknown) => void;
}

interface Connection {
  /** Returns whether the connection can take another query. */
  execute?: (query: Query) => unknown;
  /** Each transaction has its own function, which sends its next queued query. */
  reserved?: (() => void) | null;
}

/** The identities that the guard has used in each transaction. It cannot always see that two scopes belong together. */
const identities = sharedByCopies("drizzle-postgres-js-commit.identities", new WeakMap<object, Set<object>>());
const wrapped = sharedByCopies("drizzle-postgres-js-commit.wrapped", new WeakSet<Connection>());

/** Sends the end of the scope's transaction through the gate. The query for this shares the round trip of the marks. */
export function gateScope(scope: Scope, identity: object): void {
  let isGated = false;
  const onexecute = (connection: Connection) => {
    if (connection.execute && connection.reserved) {
      identities.getOrInsert(connection.reserved, new Set()).add(identity);
      wrap(connection, connection.execute);
      isGated = true;
    }
    return true;
  };
  const check = () => isGated || warnMissing("the connection of Postgres.js", "delay or fail a commit");
  // The statement that raises the marks reports any error.
  (scope.unsafe("SELECT 1", [], { onexecute }) as Promise<unknown>).then(check, () => {});
}

function wrap(connection: Connection, execute: (query: Query) => unknown): void {
  if (wrapped.has(connection)) return;
  wrapped.add(connection);
  connection.execute = (query) => {
    const [text, transaction] = [query.tagged && query.strings?.[0], connection.reserved];
    const used = transaction && identities.get(transaction);
    if (!used || (text !== "commit" && text !== "rollback")) return execute(query);
    identities.delete(transaction);
    void end(query, text, used, () => connection.reserved === transaction);
    // The driver may have taken this query from its queue, which it continues only after a response.
    transaction();
    return true;
  };
}

async function end(query: Query, control: "commit" | "rollback", used: Set<object>, isOpen: () => boolean) {
  let refused: Refusal | undefined;
  const note = (refusal?: Refusal) => void (refusal?.undoesWrites && (refused = refusal));
  await Promise.allSettled([...used].map(async (identity) => await inOrder(identity, control, note)));
  const { reject } = query;
  if (!isOpen()) return reject(lostConnection());
  // The transaction that has replaced the refused one stores nothing, and this commit frees its connection.
  if (refused) query.resolve = query.reject = () => reject(writesUndone(refused!.reason));
  query.handler(query);
}
