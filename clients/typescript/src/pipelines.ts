import { nowMs } from "./clock.js";
import { IDLE_MS, Pipeline, type Operation, type PipelineCall, type Retirement } from "./pipeline.js";

/** A stream costs as much as a call, and soon ends if it is idle. So it opens only after so many calls in a row. */
export const CALLS_TO_OPEN = 8;
/** A retired stream stays open while it has waiters, so such streams could fill a connection like long calls. */
export const STREAMS_MAX = 16;
const PAUSE_MS = 1000;
const PAUSE_MS_MAX = 60_000;

/** When the next stream may open. The connections to a node share this, because a proxy may end one with its stream. */
export class StreamPause {
  until = -Infinity;
  #nextMs = PAUSE_MS;

  start(why: Retirement): void {
    if (why !== "unanswered") this.#nextMs = PAUSE_MS;
    if (why !== "idle") this.until = nowMs() + this.#nextMs;
    if (why === "unanswered") this.#nextMs = Math.min(2 * this.#nextMs, PAUSE_MS_MAX);
  }
}

/** Decides when a connection has a stream. */
export class Pipelines {
  #current?: Pipeline;
  /** Also has the retired streams for which callers still wait. */
  #all: Pipeline[] = [];
  /** The calls since the last gap in which a stream would have ended. */
  #callsInRow = 0;
  #activeAt = -Infinity;

  constructor(
    private readonly label: string,
    private readonly pause: StreamPause,
    private readonly startCall: () => PipelineCall,
  ) {}

  /** Sends `operation` on a stream or as a single call. Returns the function to run when its caller stops waiting. */
  send(operation: Operation): () => void {
    const now = nowMs();
    this.#callsInRow = now - this.#activeAt > IDLE_MS ? 1 : this.#callsInRow + 1;
    this.#activeAt = now;
    if (!this.#current && this.#callsInRow >= CALLS_TO_OPEN && now >= this.pause.until) this.#openIfRoom();
    const pipeline = this.#current;
    if (pipeline) pipeline.send(operation);
    else operation.sendSingly();
    return () => {
      this.#activeAt = nowMs();
      pipeline?.leave(operation);
    };
  }

  probe(timeoutMs: number): void {
    for (const pipeline of this.#all) pipeline.probe(timeoutMs);
  }

  retire(): void {
    this.#current?.retire();
  }

  /** Retires the stream after a timeout, unless it still completes other calls. */
  retireIfStuckSince(sinceMs: number): void {
    if (!this.#current?.progress.isCompleting(sinceMs)) this.retire();
  }

  #openIfRoom(): void {
    this.#all = this.#all.filter(({ isCancelled }) => !isCancelled);
    if (this.#all.length >= STREAMS_MAX) return;
    this.#current = new Pipeline(this.label, this.startCall(), (why) => this.#onRetired(why));
    this.#all.push(this.#current);
  }

  #onRetired(why: Retirement): void {
    this.#current = undefined;
    this.pause.start(why);
  }
}
