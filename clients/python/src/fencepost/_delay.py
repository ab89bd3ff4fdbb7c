"""Estimates the queueing delay of a node, as TCP Vegas does.

A call can be slow because it waits in a node's queue, or because disks or links are slow. The first
needs a smaller window, and the second a large one. `Status` tells them apart: it needs no disk, so
only a node that is short of CPU time answers it more slowly than its fastest call.
"""

import math
from typing import NamedTuple

from . import _clock
from ._progress import SILENCE_SECONDS_MAX, SLOW_FACTOR

# A node with a longer delay is congested. Less may be jitter.
_IDLE_SECONDS_MAX = 0.1
_VALID_SECONDS = 4.0
# Lets the client notice that a link has become slower.
_FASTEST_MEMORY_SECONDS = 60.0


class Sample(NamedTuple):
    """One `Status` that the node has answered."""

    sent: float
    ended: float
    delay: float
    is_congested: bool
    is_leader: bool


class DelayMeter:
    def __init__(self) -> None:
        self._fastest, self._fastest_at = math.inf, -math.inf
        self._latest: Sample | None = None

    def record_call(self, sent: float, now: float) -> None:
        if now - sent <= self._fastest or now >= self._fastest_at + _FASTEST_MEMORY_SECONDS:
            self._fastest, self._fastest_at = now - sent, now

    def record_status(self, sent: float, is_leader: bool) -> None:
        self.record_call(sent, now := _clock.monotonic())
        delay = now - sent - self._fastest
        # A long link also has more jitter.
        is_congested = delay > _IDLE_SECONDS_MAX + self._fastest / 4
        self._latest = Sample(sent, now, delay, is_congested, is_leader)

    def sample(self) -> Sample | None:
        """Returns the latest one, if it is still valid."""
        latest = self._latest
        return latest if latest and _clock.monotonic() < latest.ended + _VALID_SECONDS else None

    def timeout(self) -> float:
        """Returns the least that an attempt should get at a congested node, and otherwise 0."""
        if (sample := self.sample()) and sample.is_congested:
            return min(SLOW_FACTOR * sample.delay, SILENCE_SECONDS_MAX)
        return 0
