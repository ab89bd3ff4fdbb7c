// A server ends an idle transaction by closing its connection. pg and mysql2 report that in an `error` event, which
// crashes the process unless it has a listener. Their later statements fail without naming the cause.

import type { EventEmitter } from "node:events";

import { sharedByCopies } from "../../copies.js";
import { warn } from "../../warning.js";

const causes = sharedByCopies("disconnect.causes", new WeakMap<object, Error | undefined>());

/**
 * Listens for the errors of a driver's connection. The listener stays, because the guard cannot see the end of the
 * application's transaction, and a second event can follow the block.
 */
export function surviveDisconnect(connection: Partial<EventEmitter>): void {
  if (causes.has(connection)) return;
  causes.set(connection, undefined);
  connection.on?.("error", (error: Error) => {
    if (causes.get(connection)) return;
    causes.set(connection, error);
    if (connection.listenerCount?.("error") === 1) warn("a connection to the database was lost", error.message);
  });
}

/** Returns the driver's first error, if the connection is lost. */
export const disconnectOf = (connection: object | undefined): Error | undefined => connection && causes.get(connection);
