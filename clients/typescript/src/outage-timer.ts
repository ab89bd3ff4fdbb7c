import { after, nowMs } from "./clock.js";
import { isOutage, type StatusError } from "./status.js";
import type { Transport } from "./transport.js";

/** Reports each `timeoutMs` of an outage, for a wait that has no end. Single attempts can take much longer. */
export class OutageTimer {
  #lastFailure?: StatusError;
  #cancel?: () => void;

  constructor(
    private readonly transport: Transport,
    private readonly timeoutMs: number,
    private readonly report: (error: unknown) => void,
  ) {}

  readonly onFailure = (error: StatusError): void => {
    if (!isOutage(error)) return;
    this.#lastFailure = error;
    if (!this.#cancel) this.#start();
  };

  stop(): void {
    this.#cancel?.();
  }

  #start(): void {
    const started = nowMs();
    const review = () => {
      this.#cancel = undefined;
      if (this.transport.reachedAt > started) return;
      this.report(this.#lastFailure);
      this.#start();
    };
    this.#cancel = after(this.timeoutMs, review, true);
  }
}
