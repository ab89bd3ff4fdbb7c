import { shareClasses } from "../copies.js";
import { FencepostError, InvalidArgumentError } from "../errors.js";

const TEST_MARK_ADVICE =
  "; if a test has left this mark, stop all holders and delete it " +
  "(a protected mark in PostgreSQL: between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)";

/** The resource of a token that a table of marks refuses. */
interface Refused {
  resource: string;
  /** If the call has several resources, the message names this one. */
  isInGroup: boolean;
}

export const resourceSuffix = (refused?: Refused): string =>
  refused?.isInGroup ? ` (resource ${refused.resource})` : "";

/** A newer holder has written, so this write was refused. Stop: a retry cannot succeed. */
export class StaleTokenError extends FencepostError {
  override name = "StaleTokenError";
  /** The resource of the token, if a table of marks has refused it. */
  declare readonly resource?: string;

  constructor(
    readonly presented: bigint,
    readonly required: bigint,
    refused?: Refused,
  ) {
    super(`stale fencing token: presented ${presented}, required at least ${required}${resourceSuffix(refused)}`);
    if (refused) this.resource = refused.resource;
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
  /** The resource of the token, if a table of marks has refused it. */
  declare readonly resource?: string;

  constructor(
    readonly presented: string,
    readonly expected: string,
    message?: string,
    refused?: Refused,
  ) {
    const details = (expected === "memory" ? TEST_MARK_ADVICE : "") + resourceSuffix(refused);
    super(
      message ??
        `foreign fencing token: issued by "${presented}", but this resource is fenced by "${expected}"${details}`,
    );
    if (refused) this.resource = refused.resource;
  }
}

/** In MySQL, the transaction has read before, and another one was admitted since. Run the transaction again. */
export class OldSnapshotError extends FencepostError {
  override name = "OldSnapshotError";

  constructor(
    readonly resource: string,
    /** `orLater` means that the server has refused a group, and has not said for which of its marks. */
    options?: { cause?: unknown; orLater?: boolean },
  ) {
    const mark = options?.orLater ? `${resource} or of a later resource` : resource;
    super(
      `the transaction's snapshot is older than the mark of ${mark}; run it again, and raise the mark before the first read`,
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
