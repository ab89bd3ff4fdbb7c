// Prisma commits when the application's function returns, and has no public hook before that. So the guard wraps the
// private method of its engine that ends a transaction.

import { sharedByCopies } from "../../copies.js";
import { inOrder } from "../transactions/gate.js";

export interface Engine {
  transaction(action: "start" | "commit" | "rollback", headers: object, transaction: { id?: string }): Promise<unknown>;
}

interface Joined {
  identity: object;
  /** A nested transaction has the same id, and ends with the same method. */
  isOutermost(): boolean;
}

/** The open transactions of each engine that the guard has joined, by their ids. */
const joined = sharedByCopies("prisma-commit.joined", new WeakMap<Engine, Map<string | undefined, Joined>>());

/** Lets the commit of a transaction wait for the guard's calls. After a refusal, the engine itself fails it. */
export function gateCommit(engine: Engine, id: string, identity: object, isOutermost: () => boolean): void {
  joined.getOrInsertComputed(engine, wrap).set(id, { identity, isOutermost });
}

function wrap(engine: Engine): Map<string | undefined, Joined> {
  const open = new Map<string | undefined, Joined>();
  const original = engine.transaction.bind(engine);
  engine.transaction = async (action, headers, transaction) => {
    const send = () => original(action, headers, transaction);
    const ending = action === "start" ? undefined : open.get(transaction.id);
    if (!ending?.isOutermost()) return send();
    // The engine refuses all statements after a rollback, so that need not wait.
    const ended = Promise.resolve(action === "commit" ? inOrder(ending.identity, action, send) : send());
    return ended.finally(() => open.delete(transaction.id));
  };
  return open;
}
