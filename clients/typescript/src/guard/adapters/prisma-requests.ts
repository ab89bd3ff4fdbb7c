// An extension of Prisma can run an operation of `tx` elsewhere: in a batch, or on the client that it has extended. No
// later extension sees that, so the guard wraps the private methods before and after all extensions.

import { AsyncLocalStorage } from "node:async_hooks";
import { isDeepStrictEqual } from "node:util";

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import { inOrder } from "../transactions/gate.js";
import { warnMissing } from "../transactions/missing.js";
import { fail, type Transaction } from "../transactions/transaction.js";

export const SCOPE = Symbol.for("prisma.client.transaction.scope_context");

export interface Request {
  action: string;
  model?: string;
  args?: unknown;
  transaction?: { kind: "itx" | "batch"; id: unknown };
}

type Method = (this: Internals, request: Request) => PromiseLike<unknown>;

export interface Internals {
  /** All extended clients and transactions inherit from it. */
  _originalClient?: { _request?: Method; _executeRequest?: Method };
  [SCOPE]?: { txId: string; scopeState?: { stack?: unknown[] } };
}

interface Watch {
  transaction: Transaction;
  id: string;
  /** The number of requests that have reached the transaction. */
  sent: number;
  refused?: boolean;
}

/** The call on a fenced `tx` that this task runs. It is `done` when it has reached the transaction or ended. */
const calls = sharedByCopies(
  "prisma-requests.calls",
  new AsyncLocalStorage<{ watch: Watch; request: Request; done?: boolean }>(),
);
const watches = sharedByCopies("prisma-requests.watches", new WeakMap<object, Watch>());
const wrapped = sharedByCopies("prisma-requests.wrapped", new WeakSet<object>());
const READS = /^(find|count|aggregate|groupBy)/;

export const leftTransaction = () =>
  new TransactionError(
    "an extension or a batch of Prisma runs this query outside the fenced transaction; use a client without that extension, and await each statement on tx",
  );

/** Whether an extension has put the request into a batch. A batch of the application exists before the extensions run. */
export function isRebatched({ transaction }: Request): boolean {
  return transaction?.kind === "batch" && transaction !== calls.getStore()?.request.transaction;
}

/** From now on, sends the requests of `tx` through its gate, and refuses a write that would leave the transaction. */
export function watchRequests(tx: Internals, transaction: Transaction): Watch | undefined {
  const [client, scope] = [tx._originalClient, tx[SCOPE]];
  if (!client?._request || !client._executeRequest || !scope?.scopeState || !scope.txId) {
    return void warnMissing("Prisma's request methods or scope", "keep extensions inside the transaction");
  }
  if (!wrapped.has(client)) {
    wrapped.add(client);
    client._request = beforeExtensions(client._request);
    client._executeRequest = afterExtensions(client._executeRequest);
  }
  if (!watches.has(scope.scopeState)) watches.set(scope.scopeState, { transaction, id: scope.txId, sent: 0 });
  return watches.get(scope.scopeState);
}

function beforeExtensions(next: Method): Method {
  return function (request) {
    const watch = watches.get(this[SCOPE]?.scopeState ?? this);
    if (!watch) return next.call(this, request);
    const call = { watch, request, done: false };
    const send = async () => await inOrder(watch.transaction.identity, undefined, () => next.call(this, request));
    return calls.run(call, send).finally(() => (call.done = true));
  };
}

/** Whether an extension may send this write in the place of the original. Raw queries have no model. */
function replaces(request: Request, original: Request): boolean {
  if (request.model !== original.model || READS.test(request.action)) return false;
  if (request.model !== undefined || request.transaction?.kind === "batch") return true;
  return isDeepStrictEqual(request.args, original.args);
}

function afterExtensions(next: Method): Method {
  return async function (request) {
    const call = calls.getStore();
    if (call && request.transaction?.id === call.watch.id) {
      call.done = true;
      call.watch.sent++;
    } else if (call && !call.done && replaces(request, call.request)) {
      // Other writes, such as an entry in an audit log, are the extension's own. An abort in SQL passes here again.
      const [error, first] = [leftTransaction(), !call.watch.refused];
      call.watch.refused = true;
      if (first) await fail(call.watch.transaction, error);
      throw error;
    }
    return next.call(this, request);
  };
}
