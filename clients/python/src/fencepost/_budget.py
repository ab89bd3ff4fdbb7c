"""What consecutive calls of one operation share."""

import math

from . import _clock
from ._outage import OutageWatch
from ._wait import Wait


class Budget:
    """The time that consecutive calls may take, and what their attempts may have done."""

    def __init__(self, seconds: float, *, wait: Wait | None = None) -> None:
        # The time in the queue of the congestion window postpones it.
        self.deadline = _clock.monotonic() + seconds
        # No attempt of new work begins after this time, which nothing postpones.
        self.latest = math.inf
        # Whether the operation has made an attempt. Its next ones then pass those of new ones.
        self.has_begun = False
        self.can_have_had_effect = False
        self.outage: OutageWatch | None = None
        self.wait = wait  # of the hold that the calls acquire

    def remaining(self) -> float:
        return self.deadline - _clock.monotonic()
