// With pg and mysql2, the application commits with a statement on its own connection. So the guard wraps the methods
// that send statements, on this one connection, while it has a call running or a refusal to report.

import type { Connection } from "./connection.js";
import { asGuard, hookWhileBusy, inOrder, passesAtOnce, type Refusal } from "./gate.js";
import { command, controlOf, textOf } from "./statement.js";
import { writesUndone } from "./transaction.js";

type Method = (this: Driver, ...args: unknown[]) => unknown;

/** A client of pg, or the connection of mysql2's callback API, which all its promise wrappers use. */
interface Driver {
  query?: Method;
  execute?: Method;
  config?: unknown;
  constructor: { createQuery?(...args: unknown[]): Query };
}

/** The object of a statement that reports its result with events, such as a stream or a cursor. */
interface Query {
  submit?: unknown;
  callback?: (error: unknown) => void;
  onResult?: (error: unknown) => void;
  handleError?(error: unknown): void;
  emit?(event: "error", error: unknown): void;
}

export function gateDriver(connection: Connection): void {
  const driver = connection.identity as Driver;
  hookWhileBusy(driver, () => {
    const restores = (["query", "execute"] as const).map((name) => wrap(connection, driver, name));
    return () => restores.forEach((restore) => restore?.());
  });
}

function wrap(connection: Connection, driver: Driver, name: "query" | "execute"): (() => void) | undefined {
  const [original, isOwn] = [driver[name], Object.hasOwn(driver, name)];
  if (!original) return undefined;
  let isRemoved = false;
  const wrapper: Method = function (...args) {
    const control = controlOf(textOf(args[0]));
    const send = (...given: unknown[]) => original.apply(this, given);
    if (isRemoved) return send(...args);
    if (passesAtOnce(driver, control)) return inOrder(driver, control, () => send(...args));
    const later = async (run: () => unknown) =>
      await inOrder(driver, control, (refusal) => (refusal?.undoesWrites ? refuse(connection, refusal, run) : run()));
    return defer(driver, name, args, send, later);
  };
  driver[name] = wrapper;
  return () => {
    isRemoved = true;
    if (driver[name] !== wrapper) return;
    if (isOwn) driver[name] = original;
    else delete driver[name];
  };
}

/** Sends a statement `later`. Returns what the driver would, and reports an error of the guard as the driver would. */
function defer(
  driver: Driver,
  name: "query" | "execute",
  args: unknown[],
  send: (...args: unknown[]) => unknown,
  later: (run: () => unknown) => Promise<unknown>,
): unknown {
  const given = args[0] as Query | undefined;
  const callback = (args.find((arg) => typeof arg === "function") as Query["callback"]) ?? given?.callback;
  const sendLater = (report: (error: unknown) => void, ...sent: unknown[]) =>
    void later(() => void send(...sent)).catch(report);

  if (typeof given?.submit === "function") {
    sendLater((error) => (callback ? callback(error) : given.handleError?.(error)), ...args);
    return given;
  }
  if (!driver.constructor.createQuery) return callback ? sendLater(callback, ...args) : later(() => send(...args));
  // mysql2 cannot create the object of a prepared statement without sending it.
  if (name === "execute") return callback ? sendLater(callback, ...args) : send(...args);
  const query = given?.emit ? given : driver.constructor.createQuery(args[0], args[1], args[2], driver.config);
  sendLater((error) => (query.onResult ? query.onResult(error) : query.emit?.("error", error)), query);
  return query;
}

/** Fails the commit, unless the application has ended the refused transaction in a way that the wrapper cannot see. */
function refuse(connection: Connection, { reason }: Refusal, commit: () => unknown): Promise<unknown> {
  return asGuard(connection.identity, async () => {
    if (await connection.isWritable()) return commit();
    await connection.run(command("ROLLBACK"));
    throw writesUndone(reason);
  });
}
