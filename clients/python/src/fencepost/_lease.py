"""A lease: its deadline, and the notification of its loss."""

import asyncio
import math
import os
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from contextvars import copy_context
from functools import partial
from typing import Protocol

from . import _clock, _validate
from ._errors import CallFailedError, FencepostError, LeaseLostError
from ._events import EventQueue, LeaseEvents
from ._limits import Duration, Limits
from ._loss import (
    CLIENT_CLOSED,
    DETACHED,
    FORKED,
    RELEASED,
    REVOKED,
    UNPICKLED,
    Loss,
    RenewalFailure,
    not_renewed,
)
from ._notice import Notice
from ._promise import Promise
from ._stalls import Stalls
from ._threads import defer, require_real_threads, require_waiting
from .guard._fence import Fence


class Grant:
    """The state of a lease, which all threads share without a mutex; see `Promise`."""

    def __init__(self, fence: Fence, holder: str, sent: _clock.Instant, lease_ms: int) -> None:
        self.fence = fence
        self.holder = holder
        self.sent = sent  # of the last acknowledged request
        self.ttl = lease_ms / 1000
        self.limits = Limits()
        self.caller = 0  # the thread or task whose block has the lock, if there is one
        self.failure: RenewalFailure | None = None  # the last since `sent`
        self.failing_since = math.inf  # the monotonic time of the first
        self.notices: dict[Notice, None] = {}  # those that have not been given yet
        self.stalls: Stalls | None = None  # set while it is renewed
        # Tells the renewer that a notice may be due sooner than it has planned.
        self.wake_timer: Callable[[], None] | None = None
        self.is_revoked = False  # also if it had ended for another reason before
        self._events: LeaseEvents | None = None
        self._pid = os.getpid()
        self._end_reason: Promise[Loss] = Promise()
        # False after `ask_to_stop` alone, which ends the lease only for its holder.
        self._is_over = False

    def remaining(self, now: _clock.Instant) -> float:
        """Returns the seconds until the deadline: shortly before the expiry, or the maximum."""
        return min(self._until_expiry(now), self.limits.until_maximum(now))

    def time_left(self) -> float:
        """Like `remaining`, but reads the clock, and returns zero after the end."""
        remaining = self.remaining(_clock.now())
        return 0.0 if self.loss() else max(remaining, 0.0)

    def stalled_for(self, now: _clock.Instant) -> float:
        """Returns the seconds of this process's stalls since the last acknowledged request."""
        return self.stalls.since(self.sent, now) if self.stalls else 0

    def margin(self) -> float:
        """Returns how long before its expiry the lease counts as lost."""
        return min(self.ttl / 20, 0.1)

    def _until_expiry(self, now: _clock.Instant) -> float:
        return self.ttl - self.margin() - now.since(self.sent)

    def loss(self) -> LeaseLostError | None:
        """Reads the clock, and returns an error if the lease has ended."""
        if os.getpid() != self._pid:
            return FORKED.error(self.fence.resource)
        if not self._end_reason.is_done() and self.remaining(now := _clock.now()) <= 0:
            if self.limits.until_maximum(now) <= 0:
                self.end(self.limits.maximum_loss())
            elif self._until_expiry(now) <= 0:  # Another thread may have moved the maximum.
                self.end(not_renewed(self.failure, self.stalled_for(now), self.ttl))
        if self._end_reason.is_done():
            return self._end_reason.get().error(self.fence.resource)
        return None

    def is_renewable(self) -> bool:
        """Returns whether the lease is live, or is kept for work that was asked to stop."""
        if not self.loss():
            return True
        return not self._is_over and self.remaining(_clock.now()) > 0

    def protects_work(self) -> bool:
        """Like `is_renewable`, but a revoked lease also counts, until its deadline."""
        return self.is_renewable() or (self.is_revoked and self.remaining(_clock.now()) > 0)

    def unwanted_loss(self) -> LeaseLostError | None:
        """Like `loss`, but a lease that its holder has ended is not lost."""
        loss = self.loss()
        return None if loss and self.is_ended_by_holder() else loss

    def is_ended_by_holder(self) -> bool:
        return self._has_ended_as(RELEASED, DETACHED)

    def is_detached(self) -> bool:
        return self._has_ended_as(DETACHED)

    def _has_ended_as(self, *reasons: Loss) -> bool:
        return self._end_reason.is_done() and self._end_reason.get() in reasons

    def extend(self, sent: _clock.Instant, lease_ms: int) -> None:
        # After a stall, two threads renew, and the older response can come last.
        if self.is_renewable() and sent.monotonic >= self.sent.monotonic:
            if self._events:
                self._events.emit("renewed", self._until_expiry(_clock.now()))
            self.ttl, self.sent = lease_ms / 1000, sent
            self.failure, self.failing_since = None, math.inf

    def give_notices(self, remaining: float) -> float:
        """Gives the notices that are due, and returns the seconds until the next one."""
        delay = math.inf
        for notice in self.notices.copy():
            if remaining <= notice.seconds:
                notice.give(self)
            else:
                delay = min(delay, remaining - notice.seconds)
        return delay

    def record_failure(self, failure: RenewalFailure, began: _clock.Instant) -> None:
        """Records a failed attempt to renew."""
        left = self._until_expiry(_clock.now())
        # It explains no loss if it comes after the deadline, or another thread has renewed since.
        if left > 0 and began.monotonic >= self.sent.monotonic:
            self.failure = failure
            self.failing_since = min(self.failing_since, _clock.monotonic())
        if self._events:
            error = CallFailedError(failure.message, failure.code, False)
            self._events.emit("renewal_failed", left, error)

    def report_to(self, events: EventQueue, wait: float) -> None:
        """Emits "acquired", and from now on the other events of this lease."""
        self._events = LeaseEvents(events, self.fence, self.ttl)
        self._events.emit("acquired", wait)
        self._end_reason.listen(self.report_end)

    def report_end(self) -> None:
        if self._events and self.loss():
            self._events.end(self.unwanted_loss())

    def end(self, reason: Loss = RELEASED) -> None:
        """Ends the lease. The first reason is final."""
        if reason is REVOKED:
            self.is_revoked = True
        self._is_over = True
        self._announce(reason)

    def ask_to_stop(self) -> None:
        """Reports the lease as lost because the client closes. Its renewals continue."""
        self._announce(CLIENT_CLOSED)

    def _announce(self, reason: Loss) -> None:
        self._end_reason.set(reason)
        if self.notices:
            self.give_notices(0)

    def listen(self, listener: Callable[[LeaseLostError], None]) -> None:
        """Calls `listener`, which must not block, once the lease is lost."""

        def notify() -> None:
            if loss := self.unwanted_loss():
                listener(loss)

        if self.loss():
            notify()
        else:
            self._end_reason.listen(notify)


class _Hold(Protocol):
    def _detaching(self, keep: Duration) -> AbstractContextManager[Promise[str]]: ...


class Lease:
    """A lock that is held. Entering a `Hold` returns it; any thread may use it.

    A copy is the same lease. An unpickled one has the token and the headers, but fails its check.
    """

    def __init__(
        self, grant: Grant, loop: asyncio.AbstractEventLoop | None, hold: _Hold | None = None
    ) -> None:
        self._grant = grant
        self._loop = loop
        self._hold = hold  # until the release, because it keeps the client reachable

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write."""
        return self._grant.fence.token

    @property
    def resource(self) -> str:
        """The name of the locked resource."""
        return self._grant.fence.resource

    @property
    def issuer(self) -> str:
        """The name of the cluster's issuer. Only tokens of one issuer can be compared."""
        return self._grant.fence.issuer or ""

    @property
    def holder(self) -> str:
        """The name of this holder, without the caller's name that access control puts before it.

        After a resume, it is the name in the ticket, which may include that of the caller.
        """
        return self._grant.holder

    def headers(self) -> dict[str, str]:
        """Returns the headers for a request or a message; see `guard.Fence.headers`."""
        return self._grant.fence.headers()

    def check(self) -> None:
        """Raises `LeaseLostError` if the lease has ended. It does not contact the cluster.

        The process can be paused right after the check, so writes still need a guard.
        """
        if loss := self._grant.loss():
            raise loss

    def on_lost(self, callback: Callable[[LeaseLostError], object]) -> None:
        """Calls `callback` once if the lease is lost, or was lost already. A release is no loss.

        After `with`, it runs in a new thread. After `async with`, it runs in that event loop.
        """
        self._grant.listen(self._notifier(callback))

    def remaining(self) -> float:
        """Returns the seconds until the lease counts as lost, or reaches its maximum hold.

        It reads the clock, and returns zero once the lease has ended. Renewals raise the result.
        """
        return self._grant.time_left()

    def running_out(self, notice: Duration, callback: Callable[[], object]) -> Callable[[], None]:
        """Calls `callback` once when `remaining` falls below `notice`, or the lease is lost.

        This is no loss, and renewals continue. The callback runs where that of `on_lost` does.

        Args:
            notice: The seconds that your work needs to stop: a little less than the two thirds of
                the TTL that are left at each renewal, at most. Half of the TTL is always valid.

        Returns:
            A function that cancels the notice, unless it was given already. The end of the hold
            does so too, but a job that asks for a notice at each step should cancel it itself.
        """
        return self._running_out([self._grant], notice, callback)

    def _running_out(
        self, grants: list[Grant], notice: Duration, callback: Callable[[], object]
    ) -> Callable[[], None]:
        pending = Notice(grants, notice, self._notifier(callback))
        pending.start()
        return pending.cancel

    def _notifier[**P](self, callback: Callable[P, object]) -> Callable[P, None]:
        """Returns a function that starts `callback` in a new thread, or in the holder's loop."""
        _validate.callback(callback)
        # The client's thread keeps `notify`, which must not keep the client reachable.
        context, loop = copy_context(), self._loop

        def notify(*args: P.args, **kwargs: P.kwargs) -> None:
            call = partial(callback, *args, **kwargs)
            if loop is None:
                try:
                    require_real_threads()
                    threading.Thread(target=call, daemon=True).start()
                except RuntimeError, FencepostError:  # The holder must still stop.
                    defer(call)
            else:
                with suppress(RuntimeError):  # The loop is closed, so the block has stopped.
                    loop.call_soon_threadsafe(call, context=context)

        return notify

    def move_at_most(self, at_most: Duration) -> None:
        """Moves the maximum of the hold to this many seconds from now, also if it had none.

        Call it after each step of a job, so that a job that is stuck loses its lock. It does not
        contact the cluster. It raises `LeaseLostError` as `check` does.
        """
        self.check()
        self._grant.limits.move_maximum(at_most)
        if self._grant.wake_timer:
            self._grant.wake_timer()

    def mark_failed(self) -> None:
        """Reports that the work has failed, so that the end of the hold ignores `at_least`.

        Call it before `Hold.release`, or in a block that fails without an exception.
        """
        self._grant.limits.has_failed = True

    def detach(self, keep: Duration) -> str:
        """Ends this lease but keeps the lock, and returns a ticket for `Client.resume`.

        Stop writing before you call it. The end of the hold then releases nothing. If the call to
        the cluster fails or is cancelled, the lease has ended too, and the lock is released.

        Args:
            keep: The seconds until the lock expires, unless the ticket is resumed: 0.1 to 86,400.

        Raises:
            InvalidArgumentError: The lease is of `hold_all` or `hold_shared`, or within its
                minimum hold.
            LeaseLostError: The lease has ended.
            CallFailedError: The cluster has refused `keep`, or has not answered in time.
        """
        require_waiting()
        with self._detaching(keep) as ticket:
            ticket.wait()
            return ticket.get()

    async def adetach(self, keep: Duration) -> str:
        """`detach` for asyncio."""
        with self._detaching(keep) as ticket:
            await ticket.await_done()
            return ticket.get()

    def _detaching(self, keep: Duration) -> AbstractContextManager[Promise[str]]:
        hold = self._hold
        self.check()
        assert hold is not None  # A lease without one has ended.
        return hold._detaching(keep)

    def __repr__(self) -> str:
        return f"<Lease of {self.resource!r} with token {self.token}>"

    def __copy__(self) -> Lease:
        return self

    def __deepcopy__(self, _: object) -> Lease:
        return self

    def __reduce__(self) -> tuple[object, ...]:
        return _unpickle, (self._grant.fence, self.holder)


def _unpickle(fence: Fence, holder: str) -> Lease:
    grant = Grant(fence, holder, _clock.now(), _validate.SECONDS_MAX * 1000)
    grant.end(UNPICKLED)
    return Lease(grant, None)
