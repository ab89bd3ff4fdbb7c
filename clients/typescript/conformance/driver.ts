// Lets the conformance suite drive the client: commands on stdin, events on stdout, one JSON object a line.

import {
  CallFailedError,
  Client,
  ClientClosedError,
  FencepostError,
  InvalidArgumentError,
  LeaseLostError,
  NotAcquiredError,
  TicketRefusedError,
} from "fencepost";
import type { Event, ExclusiveLease, Lease, LeaseGroup, LeaseHandle, Listener } from "fencepost";
import type { Fence } from "fencepost/guard";
import { MemoryCluster } from "fencepost/testing";

import { injectFault } from "./wrong.js";

/** Each operation has only some of these fields. */
interface Command {
  op: string;
  id: string;
  resource: string;
  resources: string[];
  slots: number;
  prefix: string;
  ttl_ms?: number;
  wait_ms?: number;
  at_least_ms?: number;
  keep_after_failure?: boolean;
  release_on_mark_failed?: boolean;
  handle?: boolean;
  ignores_close?: boolean;
  failed?: boolean;
  at_most_ms?: number;
  timeout_ms?: number;
  keep_ms: number;
  notice_ms: number;
  ticket: string;
  owner?: string;
  count: number;
  holders: number;
  duration_ms: number;
  shared?: boolean;
  endpoints: string;
  cluster_id?: string;
  follow_members?: boolean;
  single_calls?: boolean;
  events?: boolean;
}

const HOLDS = ["hold", "hold_slot", "hold_all", "hold_shared", "hold_exclusive"];
const WORK_FAILED = new Error("the work fails on purpose");

const fault = process.argv.find((argument) => argument.startsWith("--wrong="));
if (fault) injectFault(fault.slice("--wrong=".length));

const memory = process.argv.includes("--memory") ? MemoryCluster.isolated() : undefined;
const listener = chooseListener();
let client = memory?.client({ listener }) ?? new Client({ listener });
const blocks = new Map<string, Block>();
const rivalLeases: LeaseHandle[] = [];

function emit(event: string, id?: string, fields: object = {}): void {
  console.log(JSON.stringify({ event, id, ...fields }));
}

function printEvent({ kind, resource, token, durationMs, ttlMs, node, reason, error }: Event, id = "listener"): void {
  const times = { duration_ms: Math.round(durationMs), ttl_ms: ttlMs };
  const cause = { reason, error: error !== undefined };
  emit("heard", id, { kind, resource, token: String(token), ...times, node, ...cause });
}

function connect(command: Command): void {
  client = new Client({
    endpoints: command.endpoints,
    timeoutMs: command.timeout_ms,
    clusterId: command.cluster_id,
    followMembers: command.follow_members,
    singleCalls: command.single_calls,
    listener: command.events ? (event) => printEvent(event, command.id) : undefined,
  });
  emit("connected", command.id);
}

function chooseListener(): Listener | undefined {
  if (process.argv.includes("--events")) return printEvent;
  if (!process.argv.includes("--stuck-listener")) return undefined;
  let calls = 0;
  return () => {
    if (++calls === 1) throw new Error("the listener of the driver fails");
    return new Promise(() => {});
  };
}

/** The advice about endpoints is in the cause. */
const describeLoss = ({ reason, message, cause }: LeaseLostError) => ({
  reason,
  message: cause instanceof Error ? `${message}: ${cause.message}` : message,
});
const nameOf = ({ resource, token }: Fence) => ({ resource, token: String(token) });
const optionsOf = (command: Command) => ({
  ttlMs: command.ttl_ms,
  atLeastMs: command.at_least_ms,
  keepAfterFailure: command.keep_after_failure,
  releaseOnMarkFailed: command.release_on_mark_failed,
  atMostMs: command.at_most_ms,
  timeoutMs: command.timeout_ms,
  ...(command.owner !== undefined && { owner: command.owner }),
});

/** Keeps the leases of one command until `release` or `cancel`, or until the client closes. */
class Block {
  readonly leases: (Lease | LeaseGroup | ExclusiveLease)[] = [];
  readonly cancellation = new AbortController();
  end = () => {};
  hasFailed = false;
  #isDetaching = false;
  #hasWorkEnded = false;
  readonly #ended = new Promise<void>((resolve) => (this.end = resolve));

  constructor(
    readonly id: string,
    private readonly ignoresClose = false,
  ) {
    blocks.set(id, this);
  }

  async keep(lease: Lease | LeaseGroup | ExclusiveLease): Promise<void> {
    this.leases.push(lease);
    this.#listen(lease.signal, () => {
      const loss = lease.signal.reason as LeaseLostError;
      emit("lost", this.id, describeLoss(loss));
      if (loss.reason === "closed" && !this.ignoresClose) this.end();
    });
    await this.#ended;
    this.#hasWorkEnded = true;
    this.cancellation.signal.throwIfAborted();
    if (!this.hasFailed) return;
    lease.check(); // The error of the work would hide a loss.
    throw WORK_FAILED;
  }

  watch(noticeMs: number): void {
    const signal = client.runningOut(this.leases[0]!, noticeMs);
    emit("watching", this.id);
    this.#listen(signal, () => emit("running_out", this.id));
  }

  /** The signals of a lease also abort after the work and when a detach begins, which is no loss. */
  #listen(signal: AbortSignal, action: () => void): void {
    const onAbort = () => this.#hasWorkEnded || this.#isDetaching || action();
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort);
  }

  detach(keepMs: number): Promise<string> {
    const held = this.leases[0]!;
    this.#isDetaching = true;
    const ticket = client.detach("leases" in held ? held.leases[0]! : (held as Lease), keepMs);
    this.#isDetaching = false;
    return ticket;
  }

  check(): boolean {
    try {
      for (const lease of this.leases) lease.check();
      return this.leases.length > 0;
    } catch (error) {
      if (error instanceof LeaseLostError) return false;
      throw error;
    }
  }

  remainingMs(): number {
    return this.leases.length > 0 ? Math.min(...this.leases.map((lease) => client.remainingMs(lease))) : 0;
  }

  /** Reports the result when the library has returned from all `holds`. */
  async finish(holds: Promise<void>[]): Promise<void> {
    const { signal } = this.cancellation;
    let loss: LeaseLostError | undefined;
    const onError = (error: unknown) => {
      // A shared lock can be lost before its work, which fails the command.
      if (error instanceof LeaseLostError && this.leases.length > 0) loss ??= error;
      else if (error !== signal.reason && error !== WORK_FAILED) throw error;
    };
    await Promise.all(holds.map((hold) => hold.catch(onError))).finally(this.end);
    if (signal.aborted) emit("cancelled", this.id);
    else emit("released", this.id, { lost: loss !== undefined, reason: loss?.reason });
  }
}

/** Runs `work` as a program does that has promised to report its failures. */
async function withHandle<H extends Lease | LeaseGroup | ExclusiveLease>(
  acquiring: Promise<H & { release(): Promise<void> }>,
  work: (held: H) => Promise<void>,
): Promise<void> {
  const handle = await acquiring;
  try {
    await work(handle);
  } catch (error) {
    client.markFailed(handle);
    throw error;
  } finally {
    await handle.release();
  }
}

function hold(command: Command): Promise<void> {
  const { op, id, resource, slots, wait_ms: waitMs } = command;
  const block = new Block(id, command.ignores_close);
  const options = { ...optionsOf(command), signal: block.cancellation.signal };
  const work = (lease: Lease) => {
    emit("held", id, { ...nameOf(lease), holder: lease.holder, headers: lease.headers() });
    return block.keep(lease);
  };
  if (command.handle) {
    const run = (acquiring: Promise<LeaseHandle>) => block.finish([withHandle(acquiring, work)]);
    if (op === "resume") return run(client.resume(command.ticket, options));
    if (op === "hold_slot") return run(client.acquireSlot(resource, slots, { ...options, waitMs }));
    if (op === "hold_shared") return run(client.acquireShared(resource, { ...options, waitMs }));
    if (op === "hold") return run(client.acquire(resource, { ...options, waitMs }));
  }
  if (op === "resume") return block.finish([client.resume(command.ticket, options, work)]);
  if (op === "elect") return block.finish([client.elect(resource, options, work)]);
  if (op === "hold_slot") return block.finish([client.holdSlot(resource, slots, { ...options, waitMs }, work)]);
  if (op === "hold_shared") return block.finish([client.holdShared(resource, { ...options, waitMs }, work)]);
  return block.finish([client.hold(resource, { ...options, waitMs }, work)]);
}

function holdSeveral(command: Command): Promise<void> {
  const { op, id, resource, resources, wait_ms: waitMs } = command;
  const block = new Block(id, command.ignores_close);
  const work = (held: LeaseGroup | ExclusiveLease) => {
    emit("held_all", id, { leases: ("leases" in held ? held.leases : held.fences()).map(nameOf) });
    return block.keep(held);
  };
  const options = { ...optionsOf(command), waitMs, signal: block.cancellation.signal };
  if (command.handle) {
    const acquiring =
      op === "hold_all" ? client.acquireAll(resources, options) : client.acquireExclusive(resource, options);
    return block.finish([withHandle<LeaseGroup | ExclusiveLease>(acquiring, work)]);
  }
  if (op === "hold_exclusive") return block.finish([client.holdExclusive(resource, options, work)]);
  return block.finish([client.holdAll(resources, options, work)]);
}

function holdMany({ id, prefix, count, ttl_ms: ttlMs }: Command): Promise<void> {
  const block = new Block(id);
  const work = (lease: Lease) => {
    if (block.leases.length + 1 === count) emit("held_many", id);
    return block.keep(lease);
  };
  return block.finish(Array.from({ length: count }, (_, n) => client.hold(`${prefix}${n}`, { ttlMs }, work)));
}

async function cycle(command: Command): Promise<void> {
  const { id, prefix, holders, shared, duration_ms: durationMs, wait_ms: waitMs } = command;
  const started = performance.now();
  let count = 0;
  const loop = async (resource: string) => {
    while (performance.now() - started < durationMs) await client.hold(resource, { waitMs }, () => count++);
  };
  await Promise.all(Array.from({ length: holders }, (_, n) => loop(shared ? prefix : `${prefix}${n}`)));
  emit("cycled", id, { count, elapsed_ms: Math.round(performance.now() - started) });
}

function follow({ id, resource }: Command): Promise<void> {
  const block = new Block(id);
  const read = async () => {
    for await (const current of client.holders(resource, { signal: block.cancellation.signal })) {
      emit("holder", id, { token: current?.token.toString() ?? null, holder: current?.holder ?? null });
    }
  };
  return block.finish([read()]);
}

async function inspect({ id, resource }: Command, reader = client): Promise<void> {
  const { grant, waiters } = await reader.inspect(resource);
  emit("inspected", id, { token: grant?.token.toString() ?? null, holder: grant?.holder ?? null, waiters });
}

async function list({ id, prefix }: Command): Promise<void> {
  const grants = [];
  for await (const grant of client.list(prefix)) grants.push(grant);
  emit("listed", id, { grants });
}

/** A second client resumes the ticket of the current holder, and keeps the lock until the driver ends. */
async function supersede({ id, resource }: Command): Promise<void> {
  const rival = memory!.client();
  const { holder, token } = (await rival.inspect(resource)).grant!;
  const lease = await rival.resume(JSON.stringify({ resource, holder, token: String(token), issuer: "memory" }));
  rivalLeases.push(lease);
  emit("occupied", id, { token: String(lease.token) });
}

async function run(command: Command): Promise<void> {
  const { op, id } = command;
  const block = blocks.get(id);
  switch (op) {
    case "connect":
      return connect(command);
    case "hold":
    case "elect":
    case "hold_slot":
    case "hold_shared":
    case "resume":
      return hold(command);
    case "detach":
      return emit("detached", id, { ticket: await block!.detach(command.keep_ms) });
    case "release_ticket":
      return emit("ticket_released", id, { ok: await client.releaseTicket(command.ticket) });
    case "renew_ticket":
      await client.renewTicket(command.ticket);
      return emit("ticket_renewed", id);
    case "ticket_of":
      return emit("ticket_found", id, { ticket: (await client.ticketOf(command.resource, command.owner!)) ?? null });
    case "move_at_most":
      client.moveAtMost(block!.leases[0]!, command.at_most_ms!);
      return emit("moved", id);
    case "running_out":
      return block!.watch(command.notice_ms);
    case "hold_all":
    case "hold_exclusive":
      return holdSeveral(command);
    case "hold_many":
      return holdMany(command);
    case "cycle":
      return cycle(command);
    case "inspect":
      return inspect(command);
    case "list":
      return list(command);
    case "follow":
      return follow(command);
    case "observe":
      return inspect(command, memory!.client());
    case "occupy":
      return emit("occupied", id, { token: String(memory!.occupy(command.resource)) });
    case "supersede":
      return supersede(command);
    case "revoke":
      memory!.revoke(command.resource);
      return emit("revoked", id);
    case "stop_cluster":
    case "start_cluster":
      memory!.setAvailable(command.op === "start_cluster");
      return emit("switched", id);
    case "check":
      return emit("checked", id, { ok: block?.check() ?? false, remaining_ms: block?.remainingMs() ?? 0 });
    case "release":
      if (block) block.hasFailed = command.failed ?? false;
      return block?.end();
    case "cancel":
      block?.cancellation.abort();
      return block?.end();
    case "close":
      await client.close();
      return emit("closed", id);
    default:
      throw new Error(`unknown operation ${op}`);
  }
}

function report({ op, id }: Command, error: Error): void {
  const temporary = error instanceof FencepostError && error.isTemporary;
  const fail = (event: string, fields = {}) => emit(event, id, { message: error.message, temporary, ...fields });
  if (error instanceof NotAcquiredError && HOLDS.includes(op)) fail("not_acquired");
  else if (error instanceof TicketRefusedError) fail("refused", { reason: error.reason });
  else if (error instanceof LeaseLostError) fail("error", { kind: "lost" });
  else if (error instanceof InvalidArgumentError) fail("error", { kind: "invalid", field: error.field });
  else if (error instanceof ClientClosedError) fail("error", { kind: "closed" });
  else if (error instanceof CallFailedError)
    fail("error", { kind: "failed", code: error.code, effect: error.canHaveHadEffect });
  else fail("error", { kind: "failed", effect: true });
}

// Node's readline would also split at U+2028 and U+2029, which JSON allows in a string.
let partialLine = "";
process.stdin
  .setEncoding("utf8")
  .on("data", (chunk: string) => {
    const lines = (partialLine + chunk).split("\n");
    partialLine = lines.pop() ?? "";
    for (const line of lines) {
      const command = JSON.parse(line) as Command;
      run(command).catch((error: Error) => report(command, error));
    }
  })
  .on("end", () => {
    for (const block of blocks.values()) block.end();
    void client.close();
    for (const lease of rivalLeases) lease.release().catch(() => {});
  });
emit("ready");
