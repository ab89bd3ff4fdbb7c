// Sends the statements of a transaction of Drizzle through its gate, and fails the commit after a refusal.

import { sharedByCopies } from "../../copies.js";
import { inOrder } from "../transactions/gate.js";
import { controlOf } from "../transactions/statement.js";
import type { Session } from "./drizzle-handle.js";

const gated = sharedByCopies("drizzle-commit.gated", new WeakSet<Session>());

/** The change ends with the session. Only on a single connection does that outlast the transaction. */
export function gateSession(session: Session, identity: object): void {
  if (gated.has(session)) return;
  gated.add(session);

  // libSQL commits with a method, which fails after the guard's rollback. SQLite is serializable in any order.
  if (session.tx) {
    const commit = session.tx.commit?.bind(session.tx);
    if (commit) session.tx.commit = async () => await inOrder(identity, "commit", commit);
    return;
  }

  // With pg and mysql2, the commit is a query too.
  const prepare = session.prepareQuery?.bind(session);
  session.prepareQuery = (query, ...rest) => {
    const prepared = prepare?.(query, ...rest) as { execute(...args: unknown[]): unknown };
    const execute = prepared.execute.bind(prepared);
    prepared.execute = async (...args) =>
      await inOrder(identity, controlOf(query.sql), (refusal) => {
        // Drizzle then rolls back.
        if (refusal) throw refusal.reason;
        return execute(...args);
      });
    return prepared;
  };
}
