/** The base class of the errors of this package. */
export class FencepostError extends Error {
  override name = "FencepostError";
}

/** An argument or a setting is invalid. */
export class InvalidArgumentError extends FencepostError {
  override name = "InvalidArgumentError";

  constructor(
    readonly field: string,
    problem: string,
  ) {
    super(`${field} ${problem}`);
  }
}

/** Another holder has the lock. `holder` is unknown after a wait. */
export class NotAcquiredError extends FencepostError {
  override name = "NotAcquiredError";

  constructor(
    readonly resource: string,
    readonly holder?: string,
    message = `${resource} is held by ${holder ?? "another holder"}`,
  ) {
    super(message);
  }
}

/** The lease has ended, and another holder may have the lock. */
export class LeaseLostError extends FencepostError {
  override name = "LeaseLostError";

  constructor(
    readonly resource: string,
    why: string,
    options?: { cause?: unknown },
  ) {
    super(`${resource} is no longer held: ${why}`, options);
  }
}

/** The cluster could not be reached, or refused the call. `code` is the gRPC status, if there is one. */
export class CallFailedError extends FencepostError {
  override name = "CallFailedError";

  constructor(
    message: string,
    readonly code?: number,
  ) {
    super(message);
  }
}

/** The client was closed before or during the call. */
export class ClientClosedError extends FencepostError {
  override name = "ClientClosedError";

  constructor() {
    super("the client is closed");
  }
}
