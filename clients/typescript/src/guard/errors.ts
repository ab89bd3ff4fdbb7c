import { shareClasses } from "../copies.js";
import { FencepostError, InvalidArgumentError } from "../errors.js";

const TEST_MARK_ADVICE =
  "; if a test has left this mark, stop all holders and delete it " +
  "(a protected mark in PostgreSQL: between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)";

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

/**
 * The mark or the guard has another issuer than the token. Tokens of different issuers cannot be compared.
 * After `fromHeaders`, the fields may name two resources instead.
 */
export class ForeignTokenError extends FencepostError {
  override name = "ForeignTokenError";

  constructor(
    readonly presented: string,
    readonly expected: string,
    message?: string,
  ) {
    const advice = expected === "memory" ? TEST_MARK_ADVICE : "";
    super(
      message ??
        `foreign fencing token: issued by "${presented}", but this resource is fenced by "${expected}"${advice}`,
    );
  }
}

/** In MySQL, the transaction has read before, and another one was admitted since. Run the transaction again. */
export class OldSnapshotError extends FencepostError {
  override name = "OldSnapshotError";

  constructor(
    readonly resource: string,
    options?: { cause?: unknown },
  ) {
    super(
      `the transaction's snapshot is older than the mark of ${resource}; run it again, and raise the mark before the first read`,
      options,
    );
  }

  override get isTemporary(): boolean {
    return true;
  }
}

/** The table of marks does not exist. */
export class MissingTableError extends FencepostError {
  override name = "MissingTableError";

  constructor(
    readonly table: string,
    dialect: string,
    options?: { cause?: unknown },
  ) {
    const limit = dialect === "postgres" ? " --idle-timeout 30s" : "";
    const command = `fencepost guard sql --dialect ${dialect} --guard-table ${table} --no-triggers${limit}`;
    super(`the table ${table} does not exist; add a migration with the output of \`${command}\``, options);
  }
}

/** The transaction cannot be protected, or has not committed. The message says what to change. */
export class TransactionError extends FencepostError {
  override name = "TransactionError";
}

/** The sender of the token is at fault, so the middleware responds with 400. */
export class MissingIssuerError extends InvalidArgumentError {
  constructor() {
    super("issuer", "is missing: the token must name its issuer, unless the guard has the option issuer");
  }
}

shareClasses({
  StaleTokenError,
  RowNotFoundError,
  ForeignTokenError,
  OldSnapshotError,
  MissingTableError,
  TransactionError,
  MissingIssuerError,
});
