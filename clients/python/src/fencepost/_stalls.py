"""Records when this process has not run the client's thread."""

from bisect import bisect_left
from collections import deque
from typing import NamedTuple

from . import _clock

# A timer that is less late than this shows only ordinary load.
_LATE_SECONDS_MIN = 0.25
# Bounds the memory. So many stalls take a third of any TTL up to two hours.
_STALLS_MAX = 10_000


class _Stall(NamedTuple):
    ended: _clock.Instant
    total_before: float


class Stalls:
    """Adds up the lateness of a timer that ticks at least once in each `interval`."""

    def __init__(self, interval: float) -> None:
        self._interval = interval
        self._stalls: deque[_Stall] = deque(maxlen=_STALLS_MAX)
        # The last tick, and the total until then. Other threads read both in one step.
        self._last = _clock.now(), 0.0

    def restart(self, now: _clock.Instant) -> None:
        """Records the start of the timer. The time in which it was off is no stall."""
        self._last = now, self._last[1]

    def excuse(self, seconds: float) -> None:
        """Records that the next tick is meant to come so much later."""
        (monotonic, wall), total = self._last
        self._last = _clock.Instant(monotonic + seconds, wall + seconds), total

    def record_tick(self, now: _clock.Instant) -> bool:
        """Returns whether a stall has just ended."""
        ticked, total = self._last
        if late := self._lateness(ticked, now):
            self._stalls.append(_Stall(now, total))
        self._last = now, total + late
        return late > 0

    def since(self, start: _clock.Instant, now: _clock.Instant) -> float:
        """Returns the seconds of all stalls after `start`. Any thread may call it.

        This includes the present lateness, because any thread can run first after a pause.
        """
        ticked, total = self._last
        first = bisect_left(self._stalls, True, key=lambda stall: stall.ended.since(start) > 0)
        past = total - self._stalls[first].total_before if first < len(self._stalls) else 0
        return min(past + self._lateness(ticked, now), now.since(start))

    def _lateness(self, ticked: _clock.Instant, now: _clock.Instant) -> float:
        late = now.since(ticked) - self._interval
        return late if late >= _LATE_SECONDS_MIN else 0
