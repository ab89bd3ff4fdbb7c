"""The errors of the client. Pickle and Celery make each one again from its `args`."""

from typing import Literal

CLOSED = "the client is closed"
# CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, ABORTED, INTERNAL and UNAVAILABLE.
_TEMPORARY_CODES = (1, 2, 4, 8, 10, 13, 14)

LossCause = Literal[
    "not_renewed",
    "expired",
    "revoked",
    "superseded",
    "unknown",
    "released",
    "maximum_hold",
    "closed",
    "failed",
]


class FencepostError(Exception):
    """The base of all errors of this package.

    `can_have_had_effect` is true if the failed call may have acquired a lock or joined a queue. The
    client undoes that in the background. After `admit`, it means that the mark may have risen,
    and after `release_ticket` or `renew_ticket`, that the lock may be released or renewed.

    `is_temporary` is true if running the same job again later can succeed: after an outage, a
    timeout, an overload, a quota, a busy lock or a lost lease.
    """

    can_have_had_effect = False
    is_temporary = False


class InvalidArgumentError(FencepostError, ValueError):
    """The argument or setting that `field` names is invalid."""

    def __init__(self, field: str, reason: str) -> None:
        super().__init__(field, reason)
        self.field = field
        self.reason = reason

    def __str__(self) -> str:
        return f"invalid {self.field}: {self.reason}"


class NotAcquiredError(FencepostError):
    """Another holder has `resource`. `holder` is its name, or None if that is unknown.

    The error of a nested hold passes through the outer blocks, so compare `resource` with yours.
    """

    is_temporary = True

    def __init__(self, resource: str, holder: str | None, *, message: str = "") -> None:
        super().__init__(resource, holder)
        self.resource = resource
        self.holder = holder
        self._message = message

    def __str__(self) -> str:
        return self._message or f"{self.resource} is held by {self.holder or 'another holder'}"


class TicketRefusedError(FencepostError):
    """A ticket for `resource` cannot be resumed or renewed, now or later.

    `reason` is "used", "released", "expired", "revoked" or "unknown". None of them means that the
    work is done: the process that has used the ticket may have crashed.
    """

    def __init__(self, resource: str, reason: str) -> None:
        super().__init__(resource, reason)
        self.resource = resource
        self.reason = reason

    def __str__(self) -> str:
        return (
            f"the ticket for {self.resource} is refused ({self.reason});"
            " this does not mean that its work is done"
        )


class LeaseLostError(FencepostError):
    """The lease has ended, and another holder may have the resource.

    `reason` is a text. `cause` is one of these values, to which later versions may add:

    - "not_renewed": No renewal was acknowledged before the deadline.
    - "expired", "revoked", "superseded" or "unknown": The cluster has said so.
    - "released": This process has released or detached the lease, or another has released it.
    - "maximum_hold": The hold has reached `at_most`.
    - "closed": The client was closed, so the work must stop.
    - "failed": This process cannot renew the lease, for example because it is a forked child.
    """

    def __init__(self, resource: str, reason: str, *, cause: LossCause = "unknown") -> None:
        # Pickle and Celery pass `args` to this method by position, which `cause` does not allow.
        super().__init__(resource, reason)
        self.resource = resource
        self.reason = reason
        self.cause = cause
        self.is_temporary = reason != CLOSED

    def __str__(self) -> str:
        return f"the lease of {self.resource} is lost: {self.reason}"


class CallFailedError(FencepostError):
    """A call to the cluster failed. `code` is the number of its last gRPC status, if it has one."""

    def __init__(
        self, message: str, code: int | None = None, can_have_had_effect: bool = True
    ) -> None:
        super().__init__(message)
        self.code = code
        self.is_temporary = code in _TEMPORARY_CODES
        self.can_have_had_effect = can_have_had_effect


class HoldCancelledError(FencepostError):
    """`Hold.cancel` was called before the lock was acquired."""

    can_have_had_effect = True


class ClientClosedError(FencepostError):
    """The client is closed."""

    can_have_had_effect = True
