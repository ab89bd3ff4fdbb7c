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
}

/** The row to update does not exist. */
export class RowNotFoundError extends FencepostError {
  override name = "RowNotFoundError";

  constructor(readonly table: string) {
    super(`${table} has no row with this key`);
  }
}
