// Keeps one outage from emitting a warning for each lease.

import { after, sleep } from "./clock.js";
import { beforeExit, warn } from "./warning.js";

const COUNTING_MS = 10_000;
const NAMES_MAX = 10;

/** The warnings of one cause that were counted instead of emitted. */
interface Tally {
  count: number;
  /** Those of the first warnings. */
  resources: string[];
  lastMessage: string;
  cancelTimer: () => void;
  cancelExitAction?: () => void;
}

/** Emits the first warning of a cause at once, and then one summary for each interval in which the cause has recurred. */
export class CombinedWarnings {
  readonly #tallies = new Map<string, Tally>();

  constructor(private readonly countingMs = COUNTING_MS) {}

  /** `cause` only identifies the warnings that belong together. */
  add(cause: string, resource: string, message: string): void {
    const tally = this.#tallies.get(cause);
    if (!tally) {
      this.#startCounting(cause);
      return warn(message);
    }
    tally.count += 1;
    if (tally.resources.length < NAMES_MAX) tally.resources.push(resource);
    tally.lastMessage = message;
    tally.cancelExitAction ??= beforeExit(() => this.flush());
  }

  /** Emits all summaries now. The next warning of each cause is a first one again. */
  flush(): void {
    for (const [cause, tally] of this.#tallies) this.#stopCounting(cause, tally);
  }

  /** Flushes, and waits until Node has delivered the warnings, because the caller may end the process next. */
  async deliver(): Promise<void> {
    if (this.#tallies.size === 0) return;
    this.flush();
    await sleep(0);
  }

  #startCounting(cause: string): void {
    const endInterval = () => {
      this.#stopCounting(cause, tally);
      if (tally.count > 0) this.#startCounting(cause);
    };
    const cancelTimer = after(this.countingMs, endInterval, true);
    const tally: Tally = { count: 0, resources: [], lastMessage: "", cancelTimer };
    this.#tallies.set(cause, tally);
  }

  #stopCounting(cause: string, { count, resources, lastMessage, cancelTimer, cancelExitAction }: Tally): void {
    this.#tallies.delete(cause);
    cancelTimer();
    cancelExitAction?.();
    if (count === 0) return;
    const names = resources.join(", ") + (count > resources.length ? " and others" : "");
    warn(`${count} more ${count === 1 ? "warning" : "warnings"} like this, for ${names}: ${lastMessage}`);
  }
}
