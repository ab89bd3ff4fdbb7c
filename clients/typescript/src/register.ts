// The guard register of the cluster.

import { status } from "@grpc/grpc-js";

import { CallFailedError, InvalidArgumentError } from "./errors.js";
import { Guard } from "./gen/fencepost/v1/guard_pb.js";
import { ForeignTokenError, StaleTokenError } from "./guard/errors.js";
import { refuseExclusive, type Fence } from "./guard/headers.js";
import type { Transport } from "./transport.js";
import { validName, validToken } from "./validate.js";

/** Presents one token to the register. */
export class AdmitCall {
  canHaveHadEffect = false;
  readonly #request: { issuer: string; resource: string; token: bigint; once: boolean };

  constructor(fence: Fence, once: unknown = false) {
    if (!fence) throw new InvalidArgumentError("fence", "must be an object with a token, a resource and an issuer");
    refuseExclusive(fence);
    if (typeof once !== "boolean") throw new InvalidArgumentError("once", "must be true or false");
    const [resource, issuer] = [validName("resource", fence.resource), validName("issuer", fence.issuer)];
    this.#request = { issuer, resource, token: validToken(fence.token), once };
  }

  async run(transport: Transport, signal: AbortSignal): Promise<void> {
    const { issuer, token, once } = this.#request;
    const { outcome } = await transport.call(Guard.method.admit, () => this.#request, {
      signal,
      // There may be no second attempt, so the first gets all the time.
      attemptMs: once ? transport.timeoutMs : undefined,
      onUnknownEffect: () => (this.canHaveHadEffect = true),
      onFailure: (error) => {
        if (once && this.canHaveHadEffect) throw error;
      },
    });
    switch (outcome.case) {
      case "admitted":
        return;
      case "stale":
        throw new StaleTokenError(token, outcome.value.required);
      case "foreign":
        throw new ForeignTokenError(issuer, outcome.value.expectedIssuer);
      case "ahead":
        throw new CallFailedError(
          `token ${token} was never issued: ${outcome.value.advice}`,
          status.FAILED_PRECONDITION,
        );
      default:
        this.canHaveHadEffect = true;
        throw new CallFailedError("the response to Admit has no outcome that this client knows");
    }
  }
}
