"""Congestion control for the attempts of one call: their lanes, permits and timeouts."""

import math
from functools import partial

from . import _clock
from ._attempt_error import AttemptError, Code
from ._budget import Budget
from ._node import Connection
from ._progress import SILENCE_SECONDS_MAX, URGENT_SILENCE_SECONDS_MAX, Extension, Latency
from ._window import Lane, Permit, Window

# Longer than the cluster keeps the position of a waiter without a call.
_POSITION_SECONDS = 5.0
# How long a candidate for leader stays in the window's queue without progress.
_CANDIDATE_SECONDS = 1.0


class Flow:
    """Each attempt needs `enter`, and the call needs `close`. Regular renewals have no lane."""

    def __init__(
        self,
        window: Window,
        latency: Latency,
        lane: Lane | None,
        budget: Budget,
        *,
        has_wait: bool,
        is_urgent: bool,
    ) -> None:
        # Renewals, claims and cleanup follow an Acquire of this client.
        self.follows_acquire = lane is None or lane >= Lane.CLEANUP
        self.latest = math.inf if self.follows_acquire else budget.latest
        self.has_wait = has_wait
        self._window = window
        self._latency = latency
        self._lane = lane
        self._budget = budget
        self._is_urgent = is_urgent or self.follows_acquire
        self._permit: Permit | None = None
        self._position_until = -math.inf

    def is_urgent(self) -> bool:
        """Returns whether a lease, a position in a queue or a cleanup needs the next attempt."""
        return self._is_urgent or self._may_have_position()

    async def enter(self) -> bool:
        """Returns False if the time has run out, or if a candidate must report an outage."""
        if (lane := self._lane) is None:
            return True
        budget = self._budget
        if self._may_have_position():  # Fairness outranks the window.
            lane = Lane.IMMEDIATE
        elif budget.has_begun and lane is Lane.NEW:
            lane = Lane.BEGUN
        patience = Budget(_CANDIDATE_SECONDS) if budget.outage else budget
        self._permit = await self._window.enter(lane, patience, self.latest)
        budget.has_begun |= self._permit is not None
        return self._permit is not None

    def has_queued(self) -> bool:
        """Returns whether the present attempt had to wait for its permit."""
        return self._permit is not None and self._permit.turn is not None

    def timing(
        self, connection: Connection, sent: float, least: float
    ) -> tuple[float, Extension | None]:
        """Returns the timeout of an attempt without a wait, and how completions extend it."""
        rest = self._budget.deadline - sent
        if not self._permit:
            return min(least, rest), None
        silence = URGENT_SILENCE_SECONDS_MAX if self._is_urgent else SILENCE_SECONDS_MAX
        timeout = min(max(least, min(self._latency.timeout(sent), silence)), rest)
        if self._lane is Lane.IMMEDIATE:
            limit = min(2 * least, rest)  # A claim needs time for another attempt.
        else:
            limit = min(rest / 2, SILENCE_SECONDS_MAX)
        # Only with a short deadline does a node report NO_LEADER before the timeout.
        if limit <= timeout or self._window.is_in_outage():
            return timeout, None
        remaining = partial(connection.progress.remaining, sent, timeout, self._is_urgent)
        return timeout, Extension(limit, remaining)

    def leave_when_accepted(self, connection: Connection, sent: float) -> None:
        """Lets a request that may get no response leave the window without one."""
        if self._permit:
            connection.acceptance.add(self._permit, sent)

    def record_cancellation(self, connection: Connection, sent: float) -> None:
        """The node still has the request. Callers with short deadlines must have a limit too."""
        if not self.has_wait:
            self.leave_when_accepted(connection, sent)
        self._permit = None

    def record_completion(self, connection: Connection, sent: float, is_congested: bool) -> None:
        now = _clock.monotonic()
        if not connection.is_extra:  # It shares `progress` with the main one, which may be dead.
            connection.progress.record_completion(sent, now)
        if not self.has_wait:
            self._latency.record(now - sent, now)
        if self._permit:
            self._permit.complete(now - sent, is_congested)
            self._permit = None

    def record_failure(self, error: AttemptError, began: float) -> None:
        now = _clock.monotonic()
        if self._permit and (error.is_overloaded or (error.is_outage() and not error.is_outdated)):
            self._permit.fail(now - began, error)
        self.close()
        if self.has_wait:
            is_refusal = error.is_from_node and error.code is Code.RESOURCE_EXHAUSTED
            # A watch is urgent, and has no effect. It reconnects like a waiter.
            if not is_refusal and (self._budget.can_have_had_effect or self._is_urgent):
                self._position_until = now + _POSITION_SECONDS

    def close(self) -> None:
        if self._permit:
            self._permit.free()
            self._permit = None

    def _may_have_position(self) -> bool:
        return self.has_wait and _clock.monotonic() < self._position_until
