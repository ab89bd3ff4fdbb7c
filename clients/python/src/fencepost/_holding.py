"""The base of all holds in the client's thread: one or more acquisitions with one holder name."""

import asyncio
import math
from collections.abc import Sequence
from typing import NamedTuple

from . import _clock
from ._acquisition import Acquisition
from ._cleanup import CleanupJob
from ._errors import CallFailedError, LeaseLostError, NotAcquiredError, with_effect
from ._events import Event, EventQueue
from ._lease import NOT_RENEWED, Grant
from ._limits import Limits
from ._node import Code
from ._operation import Operation, Services
from ._renewer import REVOKED
from ._threads import warn
from .guard._locked_marks import has_locked

# Between the notification of a holder that has reached its maximum, and the release.
_NOTICE_SECONDS = 0.1
# Timers stand still during a suspend. The loss itself is reported by the renewer's faster timer.
_TICK_SECONDS = 1.0
# How long a caller waits for a lock whose mark it has locked. The holder may not need that mark.
_DEADLOCK_SECONDS = 2.0
_NESTED = "this client already holds %s; holds are not reentrant"
_DEADLOCK = (
    "your open transaction has locked its mark, so that holder cannot write;"
    " take the lock outside the transaction, which may be that of Django's ATOMIC_REQUESTS"
)


class Terms(NamedTuple):
    """What the caller asks for. An election has an infinite `wait`."""

    holder: str
    ttl: float
    wait: float
    limits: Limits
    caller: int


class Holding(Operation[list[Grant]]):
    """Holds locks until it is stopped, or reaches its maximum."""

    def __init__(self, names: Sequence[str], terms: Terms) -> None:
        super().__init__()
        self.terms = terms
        # What the caller asks for: one name for each grant.
        self._names = names
        self._began = _clock.monotonic()
        self._wait_end = self._began + terms.wait
        # All that may need a cleanup.
        self._parts: list[Acquisition] = []
        # The grants for the caller.
        self._grants: list[Grant] = []
        # For how many names the listener needs no further outcome.
        self._reported = 0

    def revocation(self) -> LeaseLostError | None:
        """Returns an error if a release has found that an operator had revoked the grant."""
        for part in self._parts:
            if part.job and part.job.was_revoked:
                return LeaseLostError(part.resource, REVOKED)
        return None

    def can_have_had_effect(self) -> bool:
        return any(part.budget.can_have_had_effect for part in self._parts)

    def clean_up(self, services: Services) -> list[CleanupJob]:
        if self.events:
            self._report_not_acquired(self.events, self._error)
        return [job for part in self._parts if (job := part.clean_up())]

    def report_end(self, events: EventQueue, error: Exception | None) -> None:
        self._report_not_acquired(events, error)
        # The thread that has ended a lease may be paused until the client has closed.
        for grant in self._grants:
            grant.report_end()

    def _report_not_acquired(self, events: EventQueue, error: Exception | None) -> None:
        # An invalid argument has no event, also if only the node notices it.
        if isinstance(error, CallFailedError) and error.code == Code.INVALID_ARGUMENT.value[0]:
            return
        if error and not self.result.is_done() and (missing := self._names[self._reported :]):
            self._reported = len(self._names)
            reason, wait = _reason(error), _clock.monotonic() - self._began
            cause = None if reason == "busy" else with_effect(error, self.can_have_had_effect())
            event = Event(
                kind="not_acquired", resource=missing[0], duration=wait, error=cause, reason=reason
            )
            events.emit(event)

    def _remaining_wait(self) -> float:
        return max(0, self._wait_end - _clock.monotonic())

    async def _acquire(self, part: Acquisition) -> Grant:
        self._parts.append(part)
        try:
            return await part.acquire()
        except NotAcquiredError:
            self._parts.remove(part)
            raise
        except CallFailedError:
            if not part.budget.can_have_had_effect:
                self._parts.remove(part)
            raise

    async def _take(self, services: Services, resource: str, wait: float) -> Grant:
        """Acquires a lock for the caller."""
        holder, ttl, _, limits, caller = self.terms
        if wait > _DEADLOCK_SECONDS and has_locked(caller, resource):
            try:
                return await self._take(services, resource, _DEADLOCK_SECONDS)
            except NotAcquiredError as error:
                if has_locked(caller, resource):  # Another thread can end the transaction.
                    message = f"{error}; {_DEADLOCK}"
                    raise NotAcquiredError(resource, error.holder, message=message) from None
            wait = self._remaining_wait()
        own = services.renewer.grant_of(resource)
        if own and own.caller == caller and wait == math.inf:  # No error will end this wait.
            warn(f"an election waits for its own caller: {_NESTED}", resource)
        try:
            grant = await self._acquire(Acquisition(services, resource, holder, ttl, wait, limits))
        except NotAcquiredError as error:
            raise with_own_lock(error, services, [resource]) from None
        grant.caller = caller
        self._grants.append(grant)
        return grant

    def _report_acquired(self) -> None:
        """Starts the events of the newest grant."""
        if self.events:
            self._grants[-1].report_to(self.events, _clock.monotonic() - self._began)
            self._reported += 1

    def _require_leases(self) -> None:
        for name, grant in zip(self._names, self._grants, strict=True):
            if loss := grant.loss():
                raise incomplete(name, loss)

    async def _hold(self) -> None:
        """Passes the grants to the caller. Returns when they must be released."""
        limits = self.terms.limits
        # The caller corrects this. Until then, closing the client must keep the minimum hold.
        limits.started = _clock.now()
        self.result.set(self._grants)
        if not limits.has_maximum():
            await asyncio.Future()
        while (rest := limits.until_maximum(_clock.now())) > 0:
            await _clock.sleep(min(rest, _TICK_SECONDS))
        for grant in self._grants:
            grant.end(limits.maximum_reason())
        await _clock.sleep(_NOTICE_SECONDS)


class SingleHolding(Holding):
    async def work(self, services: Services) -> None:
        await self._take(services, self._names[0], self.terms.wait)
        self._report_acquired()
        await self._hold()


def incomplete(name: str, loss: LeaseLostError) -> NotAcquiredError:
    message = f"{loss}; this happened before the hold was complete"
    error = NotAcquiredError(name, None, message=message)
    error.__cause__ = loss
    return error


def with_own_lock(error: NotAcquiredError, services: Services, busy: list[str]) -> NotAcquiredError:
    """Adds to an error that this client holds one of the busy resources, if it does.

    It ignores the caller, because a block can also wait for a hold in another thread or task.
    """
    if own := next(filter(services.renewer.grant_of, busy), None):
        return NotAcquiredError(error.resource, error.holder, message=f"{error}; {_NESTED % own}")
    return error


def _reason(error: Exception) -> str:
    if isinstance(loss := error.__cause__, LeaseLostError):
        return "unavailable" if loss.reason.startswith(NOT_RENEWED) else "other"
    if isinstance(error, NotAcquiredError):
        return "busy"
    return "unavailable" if isinstance(error, CallFailedError) and error._is_outage else "other"
