"""The pauses and timeouts of one call. A round is one attempt at each node."""

import math
import random
from collections.abc import Iterable

from . import _clock
from ._node import AttemptError, Node

_PAUSE_FIRST = 0.03
_PAUSE_MAX = 0.5
# After a long outage, a frozen node must not keep an attempt for minutes.
_SCALE_MAX = 16

# Leaves the sequence of the application's `random` unchanged.
_random = random.SystemRandom()


class Backoff:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.tried: set[Node] = set()
        self.failed_rounds = 0
        self.timeout_scale = 1
        self.failing_since = math.inf
        self._pause = _PAUSE_FIRST
        self._timed_out = False

    def record(self, failed: Iterable[Node], error: AttemptError, nodes: Iterable[Node]) -> float:
        """Records a failure at some of the nodes, and returns the pause before the next attempt."""
        pause = self._pause * _random.uniform(0.75, 1)
        self.failing_since = min(self.failing_since, _clock.monotonic())
        self.tried.update(failed)
        self._timed_out |= error.timed_out
        if self.tried.issuperset(nodes):
            self._pause = min(2 * self._pause, _PAUSE_MAX)
            # One timeout is enough: the other nodes may be down while this one is only slow.
            if self._timed_out:
                self.timeout_scale = min(2 * self.timeout_scale, _SCALE_MAX)
            self.failed_rounds += 1
            self.tried.clear()
            self._timed_out = False
        return max(pause, error.retry_after)
