"""Keeps a client from adding to the load of a slow node: with retries and connections.

These limits apply only to new work. Urgent calls are renewals, claims, cleanup, and the retries of
a waiter that may have a position in the queue. They must leave a dead node quickly.
"""

import math
import random

from . import _clock
from ._budget import Budget

_RECONNECT_PAUSE_FIRST = 1.0
_RECONNECT_PAUSE_MAX = 16.0
_RECONNECT_MEMORY_SECONDS = 60.0

_RETRIES_MAX = 100
# No call completes during an outage, so time must refill the budget too.
_RETRIES_PER_SECOND = 5
_RETRY_PAUSE_MIN = 0.25
_LAST_ATTEMPT_SECONDS = 1.0

# Leaves the sequence of the application's `random` unchanged.
uniform = random.SystemRandom().uniform


class ReconnectPause:
    """The growing pause between the connections to one node that replace silent ones."""

    def __init__(self) -> None:
        self.ends_at = -math.inf
        self._began_at = -math.inf
        self._seconds = _RECONNECT_PAUSE_FIRST

    def begin(self) -> None:
        now = _clock.monotonic()
        if now > self._began_at + _RECONNECT_MEMORY_SECONDS:
            self._seconds = _RECONNECT_PAUSE_FIRST
        self._began_at, self.ends_at = now, now + self._seconds * uniform(1, 2)
        self._seconds = min(2 * self._seconds, _RECONNECT_PAUSE_MAX)


class RetryBudget:
    """The retries that the calls of one client may make. Completed calls refill it."""

    def __init__(self) -> None:
        self._retries: float = _RETRIES_MAX
        self._counted_at = _clock.monotonic()

    def add(self) -> None:
        self._retries += 1  # `_try_take` applies the maximum.

    async def take(self, budget: Budget, last_sent: float) -> bool:
        """Waits until a call may retry. Returns False if its time has run out.

        A call gets one attempt in its last second even if the budget stays empty.
        """
        last_second = budget.deadline - _LAST_ATTEMPT_SECONDS
        until = last_second if last_sent < last_second else budget.deadline
        while not self._try_take() and (rest := until - _clock.monotonic()) > 0:
            await _clock.sleep(min(_RETRY_PAUSE_MIN * uniform(1, 2), rest))
        return budget.remaining() > 0

    def _try_take(self) -> bool:
        now = _clock.monotonic()
        earned = (now - self._counted_at) * _RETRIES_PER_SECOND
        self._retries, self._counted_at = min(self._retries + earned, _RETRIES_MAX), now
        if self._retries < 1:
            return False
        self._retries -= 1
        return True
