import { after } from "./clock.js";

const STARTS_PER_TURN = 64;

/** Spreads the start of many attempts over turns of the event loop, in order. Thousands would block it for seconds. */
export class Pacer {
  readonly #waiting: (() => void)[] = [];
  /** Those of this turn, and those that wait. */
  #starts = 0;

  /** Returns when one attempt may start. */
  async wait(): Promise<void> {
    this.#starts += 1;
    if (this.#starts === 1) after(0, () => this.#nextTurn());
    if (this.#starts > STARTS_PER_TURN) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  #nextTurn(): void {
    this.#starts = this.#waiting.length;
    if (this.#starts > 0) after(0, () => this.#nextTurn());
    for (const start of this.#waiting.splice(0, STARTS_PER_TURN)) start();
  }
}
