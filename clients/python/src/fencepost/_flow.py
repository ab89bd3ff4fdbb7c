"""Congestion control for the attempts of one call: their lanes, permits and timeouts."""

import math
from functools import partial

from . import _clock
from ._acceptance import Acceptance
from ._budget import Budget
from ._feedback import judge_duration, judge_failure
from ._node import AttemptError, Code, Connection, Node
from ._progress import SILENCE_SECONDS_MAX, URGENT_SILENCE_SECONDS_MAX, Extension
from ._window import Lane, Permit, Window

# Longer than the cluster keeps the position of a waiter without a call.
_POSITION_SECONDS = 5.0
# How long a candidate for leader stays in the window's queue without progress.
_CANDIDATE_SECONDS = 1.0
# The next attempts get this multiple of the last call's duration, for so long.
_LATENCY_FACTOR = 1.5
_LATENCY_MEMORY_SECONDS = 10.0


class Congestion:
    """What the calls of one client share."""

    def __init__(self) -> None:
        self.window = Window()
        self.acceptance = Acceptance(self.window)
        # Of the last completed call without a wait. Slow commits make every node slow.
        self.latency, self.latency_at = 0.0, -math.inf


class Flow:
    """Each attempt needs `enter`, and the call needs `close`. Regular renewals have no lane."""

    def __init__(
        self,
        congestion: Congestion,
        lane: Lane | None,
        budget: Budget,
        *,
        has_wait: bool,
        is_urgent: bool,
    ) -> None:
        self.has_wait = has_wait
        # Renewals, claims and cleanup follow an Acquire of this client.
        self.follows_acquire = lane is None or lane >= Lane.CLEANUP
        self._congestion = congestion
        self._window = congestion.window
        self._lane = lane
        self._budget = budget
        self._is_urgent = is_urgent or self.follows_acquire
        self._permit: Permit | None = None
        self._is_scout = False
        self._position_until = -math.inf

    def is_urgent(self) -> bool:
        """Returns whether a lease, a position in a queue or a cleanup needs the next attempt."""
        return self._is_urgent or self._may_have_position()

    async def enter(self) -> bool:
        """Returns False if the time has run out, or if a candidate must report an outage."""
        if (lane := self._lane) is None:
            return True
        budget = self._budget
        if self._is_scout or self._may_have_position():  # Fairness outranks the window.
            lane = Lane.IMMEDIATE
        elif budget.has_begun and lane is Lane.NEW:
            lane = Lane.BEGUN
        patience = Budget(_CANDIDATE_SECONDS) if budget.outage else budget
        self._permit = await self._window.enter(lane, patience)
        budget.has_begun |= self._permit is not None
        return self._permit is not None

    def timing(
        self, node: Node, connection: Connection, sent: float, least: float
    ) -> tuple[float, Extension | None]:
        """Returns the timeout of an attempt without a wait, and how completions extend it."""
        rest, congestion = self._budget.deadline - sent, self._congestion
        if not self._permit:
            return min(least, rest), None
        is_recent = sent < congestion.latency_at + _LATENCY_MEMORY_SECONDS
        slow = _LATENCY_FACTOR * congestion.latency if is_recent else 0
        if self._lane is Lane.IMMEDIATE:
            # A claim needs time for another attempt, also if a congested node then dies.
            limit = 2 * least
        else:
            slow, limit = max(slow, node.delay.timeout()), min(rest / 2, SILENCE_SECONDS_MAX)
        silence = URGENT_SILENCE_SECONDS_MAX if self._is_urgent else SILENCE_SECONDS_MAX
        timeout, limit = min(max(least, min(slow, silence)), rest), min(limit, rest)
        # Only with a short deadline does a node report NO_LEADER before the timeout.
        if limit <= timeout or self._permit.is_in_outage:
            return timeout, None
        remaining = partial(connection.progress.remaining, sent, timeout, self._is_urgent)
        return timeout, Extension(limit, remaining)

    def leave_when_accepted(self, node: Node, connection: Connection, sent: float) -> None:
        """Lets a request that may get no response leave the window without one."""
        if self._permit:
            self._congestion.acceptance.add(self._permit, node, connection, sent)

    def record_cancellation(self, node: Node, connection: Connection, sent: float) -> None:
        """The node still has the request. Callers with short deadlines must have a limit too."""
        if not self.has_wait:
            self.leave_when_accepted(node, connection, sent)
        self._permit = None

    def record_completion(
        self, node: Node, connection: Connection, sent: float, was_urgent: bool
    ) -> None:
        now = _clock.monotonic()
        connection.progress.record_completion(sent, now, self.has_wait, was_urgent)
        node.delay.record_call(sent, now)
        if not self.has_wait:
            self._congestion.latency, self._congestion.latency_at = now - sent, now
        if (permit := self._permit) and not permit.has_left:
            self._window.leave(permit, judge_duration(self._window, node, connection, sent))
            if self.has_wait:
                self._congestion.acceptance.discard(permit)
        self._permit = None

    def record_failure(self, error: AttemptError, began: float) -> None:
        now, window = _clock.monotonic(), self._window
        if self._permit:
            window.leave(self._permit, judge_failure(error, now - began), error)
            self._permit = None
        if self.has_wait:
            is_refusal = error.is_from_node and error.code is Code.RESOURCE_EXHAUSTED
            # A watch is urgent, and has no effect. It reconnects like a waiter.
            if not is_refusal and (self._budget.can_have_had_effect or self._is_urgent):
                self._position_until = now + _POSITION_SECONDS
        elif error.timed_out and not self.follows_acquire and not window.has_scout:
            self._is_scout = window.has_scout = True

    def close(self) -> None:
        if self._is_scout:
            self._window.has_scout = False
        if self._permit:
            self._window.leave(self._permit)

    def _may_have_position(self) -> bool:
        return self.has_wait and _clock.monotonic() < self._position_until
