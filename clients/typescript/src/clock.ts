// Clocks and timers. They are the real ones, also if a test library has replaced the global ones: leases expire in real
// time.

import { Socket } from "node:net";
import * as timers from "node:timers";
import { deserialize, serialize } from "node:v8";
import { MessageChannel } from "node:worker_threads";

/** A timer that is so late shows a blocked event loop. The response may have arrived, so it gets this time again. */
const STALL_MS = 50;
/** Timers stop during a suspend, so those of a lease read the clock at least this often. */
export const CLOCK_CHECK_MS = 100;

const { setTimeout, clearTimeout } = timers;
/** Sinon, Vitest and node:test also patch the module, and may have done so before this one was loaded. */
const hasRealTimers = setTimeout.name === "setTimeout" && !("clock" in setTimeout);
/** V8 makes the copy with its own class. */
const RealDate = (deserialize(serialize(new Date())) as object).constructor as DateConstructor;

/** The monotonic clock. Test libraries replace `performance.now` and `process.hrtime`. */
export const monotonic = { now: () => process.uptime() * 1000 };
export const nowMs = () => monotonic.now();
export const wallMs = () => RealDate.now();

/**
 * A moment from which a lease counts.
 *
 * Node's monotonic clock stops while the machine is suspended, and the wall clock can step back. The larger of the two
 * elapsed times covers both. A forward step of the wall clock can end a lease early, which is safe.
 */
export class Instant {
  readonly #monotonic = nowMs();
  readonly #wall = wallMs();

  elapsedMs(): number {
    return Math.max(nowMs() - this.#monotonic, wallMs() - this.#wall);
  }
}

/** Runs `action` after `ms`, and returns the function that cancels it. A background timer lets the process exit. */
export function after(ms: number, action: () => void, isBackground = false): () => void {
  const delayMs = Math.max(1, ms);
  if (!hasRealTimers) return afterWithoutTimers(delayMs, action, isBackground);
  const timer = setTimeout(action, delayMs);
  if (isBackground) timer.unref();
  return () => clearTimeout(timer);
}

/** Like `after`, but lets Node read its sockets first if the event loop was blocked. */
export function afterReading(ms: number, action: () => void): () => void {
  const due = nowMs() + ms;
  let cancel = after(ms, () => (nowMs() - due > STALL_MS ? (cancel = after(STALL_MS, action)) : action()));
  return () => cancel();
}

/** The idle timeout of a socket that never connects is a timer that no library replaces. A port keeps Node running. */
function afterWithoutTimers(ms: number, action: () => void, isBackground: boolean): () => void {
  const port = isBackground ? undefined : new MessageChannel().port1;
  port?.ref();
  const socket = new Socket();
  const cancel = () => {
    socket.removeAllListeners("timeout");
    port?.close();
  };
  socket.setTimeout(ms, () => {
    cancel();
    action();
  });
  return cancel;
}

/** Sleeps, or throws the reason of `signal`. */
export async function sleep(ms: number, signal?: AbortSignal, isBackground = false): Promise<void> {
  let cancel = () => {};
  await abortable(new Promise<void>((resolve) => (cancel = after(ms, resolve, isBackground))), signal).finally(cancel);
}

/** Awaits a promise that other callers share, or throws the reason of `signal`. */
export function abortable<T>(shared: Promise<T>, signal?: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => reject(signal?.reason as Error));
    shared.finally(stopListening).then(resolve, reject);
  });
}

/** Awaits a promise for at most `ms`, and then returns nothing. The work behind the promise continues. */
export function within<T>(ms: number, promise: Promise<T>, isBackground = false): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = after(ms, () => resolve(undefined), isBackground);
    promise.finally(cancel).then(resolve, reject);
  });
}

const abortActions = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Runs `action` when `signal` aborts, or now if it has. Returns the function that cancels this.
 *
 * Thousands of holds may share a signal. They share one listener, because Node warns of more than ten, and walks through
 * all of them to add one.
 */
export function onAbort(signal: AbortSignal | undefined, action: () => void): () => void {
  if (signal?.aborted) action();
  if (!signal || signal.aborted) return () => {};
  const actions = abortActions.get(signal) ?? new Set();
  if (actions.size === 0) {
    abortActions.set(signal, actions);
    signal.addEventListener("abort", runAbortActions);
  }
  actions.add(action);
  return () => {
    if (actions.delete(action) && actions.size === 0) signal.removeEventListener("abort", runAbortActions);
  };
}

function runAbortActions(this: AbortSignal): void {
  for (const action of abortActions.get(this) ?? []) action();
}
