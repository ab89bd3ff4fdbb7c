// One `Pipeline`: a stream that carries the operations of many callers.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { status, type ClientDuplexStream } from "@grpc/grpc-js";

import { after, afterReading, nowMs } from "./clock.js";
import type { PipelineRequestSchema, PipelineResponse } from "./gen/fencepost/v1/issuer_pb.js";
import { Progress } from "./progress.js";
import { StatusError, StreamEndedError } from "./status.js";

/** An open call keeps the process alive, and grpc-js cannot change that. So an idle stream must end almost at once. */
export const IDLE_MS = 10;
const OPEN_MS = 5000;
const PROBE_ID = 0n;
/** Callers that cancel early never cause a timeout, so a stream is also stuck if their responses are this late. */
const ABANDONED_MS = 1000;
/** The limit for waits, and that for other operations. By default, a node accepts more of both. */
const OPERATIONS_MAX = 512;
/**
 * grpc-js writes about one message of a stream in each turn of the event loop, but any number of single calls. If the
 * application makes the turns slow, operations that are not yet written therefore become single calls. A few slow
 * writes do not show this, because they also result from garbage collections and other processes.
 */
const SLOW_WRITE_MS = 2;
const SLOW_SHARE_MAX = 1 / 3;
const WRITES_AVERAGED = 16;
const UNSENT_MS_MAX = 250;

type Request = MessageInitShape<typeof PipelineRequestSchema>;
export type PipelineCall = ClientDuplexStream<Request, PipelineResponse>;

/** One attempt, which can also be made as a single call. */
export interface Operation {
  request: NonNullable<Request["operation"]>;
  started: number;
  timeoutMs: number;
  onResponse(response: unknown): void;
  onFailure(error: StatusError): void;
  sendSingly(): void;
}

/** Why a stream takes no more operations. "unanswered" means that it never had a response. */
export type Retirement = "unanswered" | "failed" | "idle";

export class Pipeline {
  isCancelled = false;
  readonly progress = new Progress();
  #isOpen = false;
  #isRetired = false;
  #isWriting = false;
  /** The moving average of the share of slow writes. */
  #slowShare = 0;
  #lastId = 0;
  /** The operations whose callers wait for this stream, with their ids. */
  readonly #awaited = new Map<Operation, number>();
  /** The single calls that began while it was opening. Their callers will probably need it next. */
  readonly #expected = new Set<Operation>();
  /** The operations that are not yet written, with the time of their arrival. */
  readonly #unsent = new Map<Operation, number>();
  /** The operations without a response, by id. They count against the limits even if their callers have left. */
  readonly #sent = new Map<number, Operation>();
  readonly #counts = { waits: 0, others: 0 };
  /** Set from a request without an operation until the next response. */
  #cancelProbeTimeout?: () => void;
  #cancelIdleTimeout?: () => void;

  constructor(
    private readonly label: string,
    private readonly call: PipelineCall,
    private readonly onRetired: (why: Retirement) => void,
  ) {
    call.on("data", (response: PipelineResponse) => this.#receive(response));
    call.on("error", (error: Error) => this.#fail(error.message));
    call.on("end", () => this.#fail("OK"));
    this.#sendProbe(OPEN_MS);
  }

  /** Sends `operation`, as a single call if the stream is not open or full. A call of `leave` must follow. */
  send(operation: Operation): void {
    if (!this.#isOpen) {
      operation.sendSingly();
      this.#expected.add(operation);
    } else if (this.#counts[limitOf(operation)] < OPERATIONS_MAX) {
      this.#counts[limitOf(operation)] += 1;
      this.#awaited.set(operation, ++this.#lastId);
      this.#unsent.set(operation, nowMs());
      this.#writeNext();
    } else {
      return operation.sendSingly();
    }
    this.#cancelIdleTimeout?.();
  }

  /** Learns that no caller waits for `operation` any more. */
  leave(operation: Operation): void {
    const id = this.#awaited.get(operation);
    if (id && this.#sent.has(id)) {
      const leftAt = nowMs();
      after(ABANDONED_MS, () => this.#sent.has(id) && !this.progress.isCompleting(leftAt) && this.retire(), true);
    }
    if (this.#unsent.delete(operation)) this.#counts[limitOf(operation)] -= 1;
    if (!(this.#awaited.delete(operation) || this.#expected.delete(operation)) || this.#awaited.size > 0) return;
    if (this.#isRetired) this.#cancel();
    else if (this.#expected.size === 0) this.#cancelIdleTimeout = after(IDLE_MS, () => this.retire("idle"), true);
  }

  /** Cancels the stream as soon as no caller waits for it. */
  retire(why: Retirement = "failed"): void {
    if (this.#isRetired) return;
    this.#isRetired = true;
    this.#cancelIdleTimeout?.();
    this.onRetired(this.#isOpen ? why : "unanswered");
    if (this.#awaited.size === 0) this.#cancel();
  }

  /** Fails the waits, and retires the stream, unless it answers within `timeoutMs`. */
  probe(timeoutMs: number): void {
    if (!this.#cancelProbeTimeout && this.#waits().length > 0) this.#sendProbe(timeoutMs);
  }

  /** A node refuses a request without an operation. Any response shows that nothing blocks the stream. */
  #sendProbe(timeoutMs: number): void {
    this.call.write({ id: PROBE_ID });
    this.#cancelProbeTimeout = afterReading(timeoutMs, () => {
      this.retire();
      const message = `${this.label}: DEADLINE_EXCEEDED: no response on the stream within ${Math.round(timeoutMs)} ms`;
      for (const wait of this.#waits()) wait.onFailure(new StatusError(message, status.DEADLINE_EXCEEDED));
    });
  }

  #waits(): Operation[] {
    return [...this.#awaited.keys()].filter((operation) => limitOf(operation) === "waits");
  }

  #cancel(): void {
    this.isCancelled = true;
    this.#cancelProbeTimeout?.();
    this.call.cancel();
  }

  #writeNext(): void {
    const [next] = this.#unsent;
    if (!next) return;
    const [operation, since] = next;
    if (this.#slowShare > SLOW_SHARE_MAX || nowMs() - since > UNSENT_MS_MAX) {
      this.retire();
      for (const unsent of this.#unsent.keys()) {
        this.leave(unsent);
        unsent.sendSingly();
      }
    } else if (!this.#isWriting) {
      const id = this.#awaited.get(operation)!;
      this.#unsent.delete(operation);
      this.#sent.set(id, operation);
      this.#write({ id: BigInt(id), timeoutMs: BigInt(operation.timeoutMs), operation: operation.request });
    }
  }

  #write(request: Request): void {
    const started = nowMs();
    this.#isWriting = true;
    this.call.write(request, () => {
      this.#isWriting = false;
      this.#slowShare += (Number(nowMs() - started > SLOW_WRITE_MS) - this.#slowShare) / WRITES_AVERAGED;
      this.#writeNext();
    });
  }

  #receive({ id, answer }: PipelineResponse): void {
    this.#isOpen = true;
    this.#cancelProbeTimeout?.();
    this.#cancelProbeTimeout = undefined;
    const operation = this.#sent.get(Number(id));
    if (!operation) return;
    this.#sent.delete(Number(id));
    this.#counts[limitOf(operation)] -= 1;
    if (answer.case === operation.request.case) this.progress.note(operation.started);
    if (!this.#awaited.has(operation)) return;
    if (answer.case === operation.request.case) operation.onResponse(answer.value);
    else if (answer.case === "failure") operation.onFailure(StatusError.fromFailure(this.label, answer.value));
    else this.#fail("a response does not match its request");
  }

  /** The status of a stream says nothing about the effect of its operations. */
  #fail(cause: string): void {
    this.retire();
    const message = `${this.label}: UNAVAILABLE: the stream has ended: ${cause}`;
    for (const operation of this.#awaited.keys())
      operation.onFailure(new StreamEndedError(message, status.UNAVAILABLE));
  }
}

function limitOf({ request }: Operation): "waits" | "others" {
  return request.case === "acquire" && request.value.waitMs ? "waits" : "others";
}
