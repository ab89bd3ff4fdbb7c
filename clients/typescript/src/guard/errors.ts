import { FencepostError } from "../errors.js";

/** A newer holder has written, so this write was refused. Stop: a retry cannot succeed. */
export class StaleTokenError extends FencepostError {
  override name = "StaleTokenError";

  constructor(
    readonly presented: bigint,
    readonly required: bigint,
  ) {
    super(`stale fencing token: presented ${presented}, required at least ${required}`);
  }

  /** Writes the tokens as strings, because JSON has no `bigint`. Keeps the fields that a logger has added. */
  toJSON(): object {
    return { ...this, message: this.message, presented: String(this.presented), required: String(this.required) };
  }
}

/** The row to update does not exist. */
export class RowNotFoundError extends FencepostError {
  override name = "RowNotFoundError";

  constructor(readonly table: string) {
    super(`${table} has no row with this key`);
  }
}
