"""The base of all holds in the client's thread: one or more acquisitions with one holder name."""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from . import _clock
from ._acquisition import Acquisition
from ._attempt_error import Code
from ._budget import Budget
from ._call import Calls
from ._cleanup import CleanupJob
from ._errors import (
    CallFailedError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    with_effect,
)
from ._events import Event, EventQueue
from ._lease import Grant
from ._limits import Limits
from ._loss import CLIENT_CLOSED, DETACHED
from ._operation import Operation, Services
from ._outage import OutageWatch
from ._promise import Promise
from ._threads import warn
from ._wait import Wait
from .guard._locked_marks import has_locked

# Between the notification of a holder that has reached its maximum, and the release.
_NOTICE_SECONDS = 0.1
# Timers stand still during a suspend. The loss itself is reported by the renewer's faster timer.
_TICK_SECONDS = 1.0
# How long a caller waits for a lock whose mark it has locked. The holder may not need that mark.
DEADLOCK_SECONDS = 2.0
_NESTED = "this client already holds %s; holds are not reentrant"
_ABANDONED = (
    "the client is closed, but the work under %s still runs; the lock stays until it expires"
)
_OWN = "another hold of this client has %s"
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
    thread: int

    def is_inside(self, grant: Grant) -> bool:
        """Returns whether the caller runs in the block of a grant, perhaps in `asyncio.run`."""
        return grant.caller in (self.caller, self.thread)


@dataclass
class Detachment:
    keep: float
    ticket: Promise[str] = field(default_factory=Promise)
    is_acknowledged: bool = False
    # The caller has left without the ticket, so the lock is released even if there is one.
    is_abandoned: bool = False


class Holding(Operation[list[Grant]]):
    """Holds locks until it is stopped, reaches its maximum, or is detached."""

    def __init__(self, names: Sequence[str], terms: Terms) -> None:
        super().__init__(terms.limits.timeout)
        self.terms = terms
        # Keeps the client reachable, and so open, even if the caller drops the hold and its lease.
        self.client: object = None
        # What the caller asks for: one name for each grant.
        self._names = names
        self._began = _clock.monotonic()
        self._waiting = Wait(terms.wait)
        self.is_scheduled = terms.limits.at_least > 0 and not terms.wait
        # Only the first call of a hold joins the end of the window's queue, and each poll.
        self._has_begun = False
        # All that may need a cleanup.
        self._parts: list[Acquisition] = []
        # The grants for the caller.
        self._grants: list[Grant] = []
        # For how many names the listener needs no further outcome.
        self._reported = 0
        # The first call of `detach`. `setdefault` is atomic.
        self._detachments: dict[None, Detachment] = {}
        self._is_abandoned = False

    def detach(self, keep: float) -> Detachment:
        """Ends the only lease, and lets `work` make its ticket. Any thread may call it."""
        (grant,), limits, detachment = self._grants, self.terms.limits, Detachment(keep)
        if (rest := limits.until_minimum(_clock.now())) > 0:
            reason = f"it cannot be detached within its minimum hold, which ends in {rest:.1f} s"
            raise InvalidArgumentError("lease", reason)
        if self._detachments.setdefault(None, detachment) is not detachment:
            raise DETACHED.error(grant.fence.resource)
        grant.end(DETACHED)
        # Otherwise, the cleanup has not begun, and will see the detachment.
        if not grant.is_detached() and (loss := grant.loss()):
            raise loss
        limits.wake_hold()
        return detachment

    def eviction(self) -> LeaseLostError | None:
        """Returns an error if a release has found that a grant was revoked or superseded."""
        if self._grants[0].is_detached():  # The work had stopped, and its ticket may be in use.
            return None
        for part in self._parts:
            if part.job and part.job.eviction:
                return part.job.eviction.error(part.resource)
        return None

    def can_have_had_effect(self) -> bool:
        return any(part.budget.can_have_had_effect for part in self._parts)

    def close(self, spares_work: bool) -> bool:
        if spares_work and self._has_running_work():
            for grant in self._grants:
                grant.ask_to_stop()
            return True
        for grant in self._grants:
            grant.end(CLIENT_CLOSED)
        return super().close(spares_work)

    def abandon(self, services: Services) -> None:
        if self.warn_of_running_work(services):
            self._is_abandoned = True
        self.close(spares_work=False)

    def warn_of_running_work(self, services: Services) -> bool:
        if is_running := self._has_running_work():
            for grant in self._grants:
                services.calls.lock_warnings.warn(_ABANDONED, grant.fence.resource)
        return is_running

    def _has_running_work(self) -> bool:
        has_started = self.result.is_done() and self._error is None
        return has_started and any(grant.protects_work() for grant in self._grants)

    def clean_up(self, services: Services) -> list[CleanupJob]:
        if isinstance(self._error, NotAcquiredError):
            self._error = self._waiting.explain(self._error)
        if self.events:
            self._report_not_acquired(self.events, self._error)
        if self._is_abandoned:
            for part in self._parts:
                part.stop_renewing()
            return []
        if (limits := self.terms.limits).at_least:
            limits.apply_outcome()
        detachment = self._detachments.get(None)
        if detachment and detachment.is_acknowledged and not detachment.is_abandoned:
            return []
        jobs = [job for part in self._parts if (job := part.clean_up())]
        self._fail_detachment(self._error)
        return jobs

    def finish(self, error: Exception | None = None) -> None:
        self.client = None
        super().finish(error)
        self._fail_detachment(self._error or error)

    def _fail_detachment(self, error: Exception | None) -> None:
        if error and (detachment := self._detachments.get(None)):
            detachment.ticket.fail(with_effect(error, True))

    def report_end(self, events: EventQueue, error: Exception | None) -> None:
        self._report_not_acquired(events, error)
        # The thread that has ended a lease may be paused until the client has closed.
        for grant in self._grants:
            grant.report_end()

    def _report_not_acquired(self, events: EventQueue, error: Exception | None) -> None:
        # An invalid argument has no event, also if only the node notices it.
        if isinstance(error, CallFailedError) and error.code == Code.INVALID_ARGUMENT.value[0]:
            return
        if isinstance(error, InvalidArgumentError):
            return
        if error and not self.result.is_done() and (missing := self._names[self._reported :]):
            self._reported = len(self._names)
            events.emit(self._not_acquired(missing[0], error))

    def _report_outage(self, services: Services, error: CallFailedError, began: float) -> None:
        services.calls.warn_unavailable(str(error), unless_since=began)
        if self.events:
            self.events.emit(self._not_acquired(self._names[0], error))

    def _not_acquired(self, name: str, error: Exception) -> Event:
        reason, wait = _reason(error), _clock.monotonic() - self._began
        cause = None if reason == "busy" else with_effect(error, self.can_have_had_effect())
        return Event(kind="not_acquired", resource=name, duration=wait, error=cause, reason=reason)

    def _remaining_wait(self) -> float:
        return self._waiting.remaining()

    def _read_budget(self, calls: Calls) -> Budget:
        """Lets a call outlast an outage until the wait ends."""
        timeout = self._timeout or calls.timeout
        budget = Budget(max(self._remaining_wait(), timeout))
        self._adopt(budget, timeout)
        return budget

    def _adopt(self, budget: Budget, timeout: float) -> None:
        """Makes the calls with this budget the next ones of the hold."""
        budget.wait = self._waiting
        budget.has_begun, self._has_begun = self._has_begun or self.is_scheduled, True
        if self.is_scheduled:  # A later request could repeat a run that has finished elsewhere.
            budget.latest = self._began + max(self.terms.limits.at_least, timeout)

    def _blocks_holder(self, resource: str) -> bool:
        """Returns whether the caller's transaction has locked a mark that the holder needs."""
        return has_locked(self.terms.caller, resource)

    async def _acquire(self, part: Acquisition) -> Grant:
        self._parts.append(part)
        self._adopt(part.budget, part.timeout)
        try:
            grant = await part.acquire()
        except NotAcquiredError:
            self._parts.remove(part)
            raise
        except CallFailedError:
            if not part.budget.can_have_had_effect:
                self._parts.remove(part)
            raise
        self.is_scheduled = False
        return grant

    async def _take(self, services: Services, resource: str, wait: float) -> Grant:
        """Acquires a lock for the caller."""
        holder, ttl, _, limits, *_ = self.terms
        if wait > DEADLOCK_SECONDS and self._blocks_holder(resource):
            try:
                return await self._take(services, resource, DEADLOCK_SECONDS)
            except NotAcquiredError as error:
                if self._blocks_holder(resource):  # Another thread can end the transaction.
                    raise deadlocked(error) from None
            wait = self._remaining_wait()
        part = Acquisition(services, resource, holder, ttl, wait, limits)
        if wait == math.inf:  # No error will end this wait.
            own = services.renewer.grant_of(resource)
            if own and self.terms.is_inside(own):
                warn(f"an election waits for its own caller: {_NESTED}", resource)
            part.budget.outage = OutageWatch(part.timeout, partial(self._report_outage, services))
        try:
            return self._keep(await self._acquire(part))
        except NotAcquiredError as error:
            raise self._with_own_lock(error, services, [resource]) from None

    def _keep(self, grant: Grant) -> Grant:
        grant.caller = self.terms.caller
        self._grants.append(grant)
        return grant

    def _with_own_lock(
        self, error: NotAcquiredError, services: Services, busy: list[str]
    ) -> NotAcquiredError:
        """Adds to an error that this client holds one of the busy resources, if it does."""
        own = list(filter(None, map(services.renewer.grant_of, busy)))
        if not own:
            return error
        outer = next(filter(self.terms.is_inside, own), None)
        remark = _NESTED % outer.fence.resource if outer else _OWN % own[0].fence.resource
        return NotAcquiredError(error.resource, error.holder, message=f"{error}; {remark}")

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
        # The caller corrects this when its work starts.
        limits.started = _clock.now()
        self.result.set(self._grants)
        await self._await_maximum_or_detach()
        for grant in self._grants:
            grant.end(limits.maximum_loss())
        if not self._grants[0].is_detached():
            await _clock.sleep(_NOTICE_SECONDS)
            return
        (part,), detachment = self._parts, self._detachments[None]
        ticket = await part.detach(detachment.keep)
        detachment.is_acknowledged = True
        detachment.ticket.set(ticket.text())
        # The caller stops the hold when it has the ticket, or has left without it.
        await asyncio.Future()

    async def _await_maximum_or_detach(self) -> None:
        limits = self.terms.limits
        while True:
            change = limits.change = Promise()  # before the reads, so that no change is missed
            rest = limits.until_maximum(_clock.now())
            if rest <= 0 or self._grants[0].is_detached():
                return
            if rest == math.inf:
                await change.await_done()
            else:
                await change.await_within(min(rest, _TICK_SECONDS))


class SingleHolding(Holding):
    async def work(self, services: Services) -> None:
        await self._take(services, self._names[0], self.terms.wait)
        self._report_acquired()
        await self._hold()


def deadlocked(error: NotAcquiredError) -> NotAcquiredError:
    return NotAcquiredError(error.resource, error.holder, message=f"{error}; {_DEADLOCK}")


def incomplete(name: str, loss: LeaseLostError) -> NotAcquiredError:
    message = f"{loss}; this happened before the hold was complete"
    error = NotAcquiredError(name, None, message=message)
    error.__cause__ = loss
    return error


def _reason(error: Exception) -> str:
    if isinstance(loss := error.__cause__ or error, LeaseLostError):
        return "unavailable" if loss.cause == "not_renewed" else "other"
    if isinstance(error, NotAcquiredError):
        return "busy"
    return "unavailable" if isinstance(error, CallFailedError) and error._is_outage else "other"
