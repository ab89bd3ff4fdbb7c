// Keeps the order of a transaction in which the application does not await `fenced` or `raiseMark`.
//
// A call of the guard takes several statements, and a refusal takes more. The application's next statement would slip
// in between: its commit would store a stale write, and the guard's rollback would hit the next transaction. So each
// adapter sends the application's statements through `inOrder`, which has these rules:
//
// - All statements wait while the guard raises marks or aborts.
// - A commit also waits for the blocks that have joined, and learns of a refusal.
// - A rollback does not wait for a block, which may in turn wait for it. That block can then send nothing more.

import { AsyncLocalStorage } from "node:async_hooks";

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import type { Control } from "./statement.js";

/** Why the guard has rolled back a transaction that it has not begun. */
export interface Refusal {
  reason: Error;
  /** False only if the application is known to have written nothing. */
  undoesWrites: boolean;
}

interface Call {
  gate: Gate;
  /** `guard`: it sends its own statements. `block`: the application's function runs. `outlived`: after a rollback. */
  phase: "guard" | "block" | "outlived";
}

interface Waiter {
  isInBlock: boolean;
  commits: boolean;
  start(): void;
}

interface Gate {
  calls: Set<Call>;
  waiting: Waiter[];
  /** It lasts until the owner ends the transaction. */
  refusal?: Refusal | undefined;
  unhook?: (() => void) | undefined;
}

/** The key is the `identity` of a transaction. */
const gates = sharedByCopies("gate.gates", new WeakMap<object, Gate>());
const enclosing = sharedByCopies("gate.enclosing", new AsyncLocalStorage<Call[]>());

const gateOf = (identity: object) => gates.getOrInsertComputed(identity, () => ({ calls: new Set(), waiting: [] }));
const enclosingCalls = () => enclosing.getStore()?.filter((call) => call.gate.calls.has(call)) ?? [];
const has = (gate: Gate, phase: Call["phase"]) => gate.calls.values().some((call) => call.phase === phase);

function enclosingCall(identity: object): Call | undefined {
  return enclosingCalls().findLast((call) => call.gate === gates.get(identity));
}

/** Returns the phase of the guard's call that this task belongs to, if there is one. */
export const phaseOf = (identity: object): Call["phase"] | undefined => enclosingCall(identity)?.phase;

/** Runs `use` at once. Other statements wait until it ends or calls `marksRaised`. */
export async function asGuard<T>(identity: object, use: () => Promise<T>): Promise<T> {
  const gate = gateOf(identity);
  const call: Call = { gate, phase: "guard" };
  gate.calls.add(call);
  try {
    return await enclosing.run([...enclosingCalls(), call], use);
  } finally {
    gate.calls.delete(call);
    advance(gate);
  }
}

/** Runs a call of `fenced` or `raiseMark` after the statements that wait already. */
export async function inTurn<T>(identity: object, use: () => Promise<T>): Promise<T> {
  return phaseOf(identity) === "guard" ? use() : inOrder(identity, undefined, () => asGuard(identity, use));
}

/** Lets other statements pass while the block of this call runs. */
export function marksRaised(identity: object): void {
  const call = enclosingCall(identity);
  if (call?.phase !== "guard") return;
  call.phase = "block";
  advance(call.gate);
}

/** Whether `inOrder` would send this statement at once, and without an error or a refusal. */
export function passesAtOnce(identity: object, control: Control | undefined): boolean {
  const [gate, phase] = [gateOf(identity), phaseOf(identity)];
  if (phase === "guard") return true;
  if (phase === "outlived" || has(gate, "guard") || (control === "commit" && gate.refusal)) return false;
  return phase === "block" || (gate.waiting.length === 0 && !(control === "commit" && has(gate, "block")));
}

/**
 * Calls `send` when it is the turn of its statement. For a commit, `send` gets the refusal, and must report it. If
 * `send` throws, the transaction counts as still open.
 */
export function inOrder<T>(identity: object, control: Control | undefined, send: (refusal?: Refusal) => T) {
  const [gate, call] = [gateOf(identity), enclosingCall(identity)];
  if (call?.phase === "guard") return send();
  const start = (): T => {
    if (call?.phase === "outlived") {
      throw new TransactionError("the transaction was rolled back while this fenced block ran; await the block");
    }
    const { refusal } = gate;
    const result = send(control === "commit" ? refusal : undefined);
    if (call || !control) return result;
    if (gate.refusal === refusal) gate.refusal = undefined;
    if (control === "rollback") for (const running of gate.calls) running.phase = "outlived";
    unhookIfIdle(gate);
    return result;
  };
  if (passesAtOnce(identity, control)) return start();
  return new Promise<T>((resolve) => {
    const inContext = AsyncLocalStorage.bind(() => resolve(Promise.try(start)));
    gate.waiting.push({ isInBlock: !!call, commits: !call && control === "commit", start: inContext });
    advance(gate);
  });
}

/** Starts the statements whose turn it is. Only those of a block overtake the commit that waits for it. */
function advance(gate: Gate): void {
  while (gate.waiting.length > 0 && !has(gate, "guard")) {
    const isBlocked = gate.waiting[0]!.commits && has(gate, "block");
    const index = isBlocked ? gate.waiting.findIndex((waiter) => waiter.isInBlock) : 0;
    if (index < 0) return;
    gate.waiting.splice(index, 1)[0]!.start();
  }
  unhookIfIdle(gate);
}

export const refusalOf = (identity: object): Refusal | undefined => gates.get(identity)?.refusal;

/** Keeps the first reason for the owner's commit. Without a call, no hook would see the end of the transaction. */
export function recordRefusal(identity: object, refusal: Refusal): void {
  const gate = gateOf(identity);
  if (gate.calls.size > 0 && !gate.refusal?.undoesWrites) gate.refusal = refusal;
}

/** Forgets a refusal whose transaction has ended unseen. */
export function forgetRefusal(identity: object): void {
  const gate = gates.get(identity);
  if (gate) gate.refusal = undefined;
}

/** Installs a hook before a call, unless the gate has one. `hook` returns the function that removes it afterwards. */
export function hookWhileBusy(identity: object, hook: () => () => void): void {
  gateOf(identity).unhook ??= hook();
}

function unhookIfIdle(gate: Gate): void {
  if (gate.calls.size > 0 || gate.waiting.length > 0 || gate.refusal) return;
  gate.unhook?.();
  gate.unhook = undefined;
}
