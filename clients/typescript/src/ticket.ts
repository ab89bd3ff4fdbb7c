// The text with which a lock moves to another process. Clients in all languages read and write the same.

import { InvalidArgumentError, TicketRefusedError, type TicketRefusedReason } from "./errors.js";
import { EndedHow } from "./gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "./lease.js";
import { validName, validToken } from "./validate.js";

const TICKET_BYTES_MAX = 4096;
const REASONS: Partial<Record<EndedHow, TicketRefusedReason>> = {
  [EndedHow.SUPERSEDED]: "used",
  [EndedHow.RELEASED]: "released",
  [EndedHow.EXPIRED]: "expired",
  [EndedHow.REVOKED]: "revoked",
};

export interface Ticket extends GrantKey {
  issuer: string;
}

export function formatTicket({ resource, holder, token, issuer }: Ticket): string {
  return JSON.stringify({ resource, holder, token: String(token), issuer });
}

export function parseTicket(text: unknown): Ticket {
  // `trim` also removes a byte order mark.
  if (typeof text !== "string" || Buffer.byteLength(text.trim()) > TICKET_BYTES_MAX)
    throw new InvalidArgumentError("ticket", `must be a string of at most ${TICKET_BYTES_MAX} bytes, from detach`);
  try {
    const { resource, holder, token, issuer } = Object(JSON.parse(text.trim())) as Record<string, unknown>;
    if (typeof token !== "string" || !/^\d+$/.test(token))
      throw new InvalidArgumentError("token", "must be a string of digits");
    return {
      resource: validName("resource", resource),
      holder: validName("holder", holder),
      token: validToken(BigInt(token)),
      issuer: validName("issuer", issuer),
    };
  } catch (error) {
    // The message of the parser would quote the text, which may be anything.
    const problem = error instanceof InvalidArgumentError ? `its ${error.message}` : "it is not JSON";
    throw new InvalidArgumentError("ticket", `is damaged: ${problem}; pass the result of detach unchanged`);
  }
}

export function checkIssuer(ticket: Ticket, issuer: string): void {
  if (ticket.issuer === issuer) return;
  const advice = "send it to the cluster that it is from";
  throw new InvalidArgumentError("ticket", `has the issuer "${ticket.issuer}", not "${issuer}"; ${advice}`);
}

export function refusalOf({ resource }: Ticket, how = EndedHow.UNSPECIFIED): TicketRefusedError {
  return new TicketRefusedError(resource, REASONS[how] ?? "unknown");
}
