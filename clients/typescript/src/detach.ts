import { ATTEMPT_MS } from "./call.js";
import { CallFailedError } from "./errors.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type { Grant } from "./lease.js";
import { lossError, lossIn } from "./loss.js";
import { formatTicket } from "./ticket.js";
import type { Transport } from "./transport.js";

/** Makes the last renewal of `grant`, and returns its ticket. */
export async function renewForTicket(
  transport: Transport,
  { key, issuer, ttlMs }: Grant,
  keepMs: number,
  { signal, timeoutMs }: { signal: AbortSignal; timeoutMs: number },
): Promise<string> {
  const request = { items: [{ ...key, ttlMs: BigInt(keepMs) }] };
  // As in any renewal, a frozen node must not use up the rest of the lease.
  const limits = { signal, timeoutMs, attemptMs: Math.min(ATTEMPT_MS, ttlMs / 6) };
  const outcome = (await transport.call(Issuer.method.renew, () => request, limits)).outcomes[0]?.outcome;
  if (outcome?.case === "renewed") return formatTicket({ ...key, issuer });
  const loss = lossIn(outcome);
  throw loss ? lossError(key.resource, loss) : new CallFailedError("the response to Renew lacks an outcome");
}
