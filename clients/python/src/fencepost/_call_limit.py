"""Limits the calls in progress, so that a burst delays no renewal."""

import asyncio
import math
from collections import deque

from . import _clock
from ._outage import OutageWatch

# The client's thread handles so many responses in a few milliseconds.
CALLS_MAX = 32


class Budget:
    """The time that consecutive calls may take, and what their attempts may have done."""

    def __init__(self, seconds: float) -> None:
        self.deadline = _clock.monotonic() + seconds
        self.can_have_had_effect = False
        self.outage: OutageWatch | None = None

    def remaining(self) -> float:
        return self.deadline - _clock.monotonic()


class CallLimit:
    """Admits calls in order. Their time stands still while the calls ahead of them are answered."""

    def __init__(self) -> None:
        self._free = CALLS_MAX
        self._queue: deque[asyncio.Future[None]] = deque()
        self._answered_at = -math.inf

    async def enter(self, budget: Budget, *, is_retry: bool = False) -> bool:
        """Returns False if the time has run out. Otherwise, the caller must `leave`."""
        if self._free:
            self._free -= 1
            return True
        turn: asyncio.Future[None] = asyncio.Future()
        if is_retry:  # It has already waited for the calls ahead of it.
            self._queue.appendleft(turn)
        else:
            self._queue.append(turn)
        counted_from, is_admitted = _clock.monotonic(), False
        try:
            while not turn.done() and budget.remaining() > 0:
                await asyncio.wait([turn], timeout=budget.remaining())
                if self._answered_at > counted_from:
                    budget.deadline += self._answered_at - counted_from
                    counted_from = self._answered_at
            is_admitted = budget.remaining() > 0
            return is_admitted
        finally:
            if not is_admitted and not turn.cancel():
                self.leave(was_answered=False)

    def leave(self, was_answered: bool) -> None:
        if was_answered:
            self._answered_at = _clock.monotonic()
        while self._queue:
            if not (turn := self._queue.popleft()).done():
                turn.set_result(None)
                return
        self._free += 1


class Permit:
    """Counts one call as in progress. With `seconds`, it leaves that long after it has entered."""

    def __init__(self, limit: CallLimit, budget: Budget, seconds: float | None) -> None:
        self.was_answered = False
        self._limit = limit
        self._budget = budget
        self._seconds = seconds
        self._has_entered = False
        self._timer: asyncio.TimerHandle | None = None

    async def enter(self, *, is_retry: bool = False) -> bool:
        """Returns False if the time has run out."""
        if not self._has_entered:
            self._has_entered = await self._limit.enter(self._budget, is_retry=is_retry)
            if self._has_entered and self._seconds is not None:
                self._timer = asyncio.get_running_loop().call_later(self._seconds, self.leave)
        return self._has_entered

    def leave(self) -> None:
        if self._has_entered:
            self._has_entered = False
            self._limit.leave(self.was_answered)
            if self._timer:
                self._timer.cancel()
