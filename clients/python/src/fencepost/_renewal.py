"""The request of a renewal, and what its response means for the leases."""

from . import _clock
from ._attempt_error import AttemptError
from ._lease import Grant
from ._loss import REVOKED, SUPERSEDED, Loss, RenewalFailure
from .v1 import issuer_pb2 as pb

# The limit of a RenewRequest.
BATCH_MAX = 400

_END_REASONS = {
    pb.ENDED_HOW_RELEASED: Loss("released", "another program released it"),
    pb.ENDED_HOW_EXPIRED: Loss("expired", "it expired"),
    pb.ENDED_HOW_REVOKED: REVOKED,
    pb.ENDED_HOW_SUPERSEDED: SUPERSEDED,
}
_UNKNOWN = Loss("unknown", "the cluster does not know it")


def end_reason(ended: pb.Ended) -> Loss:
    return _END_REASONS.get(ended.how, _UNKNOWN)


def renew_request(grants: list[Grant]) -> pb.RenewRequest:
    # The items have no TTL, because a delayed copy could then shorten the lease.
    return pb.RenewRequest(
        items=[
            pb.RenewItem(
                resource=grant.fence.resource, holder=grant.holder, token=grant.fence.token
            )
            for grant in grants
        ]
    )


def apply_outcomes(grants: list[Grant], response: pb.RenewResponse, sent: _clock.Instant) -> None:
    for grant, outcome in zip(grants, response.outcomes, strict=False):
        if outcome.HasField("renewed"):
            grant.extend(sent, outcome.renewed.lease_ms)
        else:
            grant.end(end_reason(outcome.ended))


def apply_failure(
    batch: list[Grant], error: AttemptError, message: str, began: _clock.Instant
) -> None:
    is_unanswered = error.timed_out and not error.is_from_node
    failure = RenewalFailure(message, int(error.code.value[0]), is_unanswered)
    for grant in batch:
        grant.record_failure(failure, began)
