"""Creates the errors of the native module, which calls these functions by name."""

from ._errors import (
    CLOSED,
    CallFailedError,
    ClientClosedError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    LossCause,
    NotAcquiredError,
    TicketRefusedError,
)
from .guard._errors import ForeignTokenError
from .guard._fence import StaleTokenError

invalid = InvalidArgumentError
ticket_refused = TicketRefusedError
stale = StaleTokenError
foreign = ForeignTokenError


def not_acquired(resource: str, holder: str | None, message: str) -> NotAcquiredError:
    return NotAcquiredError(resource, holder, message=message)


def lost(resource: str, reason: str, cause: LossCause) -> LeaseLostError:
    return LeaseLostError(resource, reason, cause=cause)


def failed(message: str, code: int | None, has_effect: bool, is_temporary: bool) -> CallFailedError:
    error = CallFailedError(message, code, has_effect)
    error.is_temporary = is_temporary
    return error


def cancelled(subject: str, has_effect: bool) -> HoldCancelledError:
    error = HoldCancelledError(f"{subject} was cancelled")
    error.can_have_had_effect = has_effect
    return error


def closed(has_effect: bool) -> ClientClosedError:
    error = ClientClosedError(CLOSED)
    error.can_have_had_effect = has_effect
    return error
