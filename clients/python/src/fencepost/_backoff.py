"""The pauses and timeouts of one call. A round is one attempt at each node."""

import math
from collections.abc import Iterable

from . import _clock
from ._attempt_error import AttemptError
from ._jitter import uniform
from ._node import Node

_PAUSE_FIRST = 0.03
_PAUSE_MAX = 0.5
# After a long outage, a frozen node must not keep an attempt for minutes.
_SCALE_MAX = 16


class Backoff:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.tried: set[Node] = set()
        self.failed_rounds = 0
        self.timeout_scale = 1
        self.failing_since = math.inf
        self.attempt_ended_at = -math.inf
        # The node for the next attempt, if the last failure has chosen one.
        self.next_node: Node | None = None
        self._pause = _PAUSE_FIRST
        self._timed_out = False

    def record(self, failed: Iterable[Node], error: AttemptError, nodes: Iterable[Node]) -> float:
        """Records a failure at some of the nodes, and returns the pause before the next attempt."""
        pause, self.next_node = self._fail(error), None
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
        return pause

    def stay(self, node: Node, error: AttemptError, round_length: int) -> float:
        """Like `record`, but keeps the node. The pauses grow as fast as they do over rounds."""
        pause, self.next_node = self._fail(error), node
        self._pause = min(2 ** (1 / max(round_length, 1)) * self._pause, _PAUSE_MAX)
        return pause

    def repeat(self, node: Node) -> None:
        """Keeps the node after an attempt that has ended without a failure."""
        self.next_node, self.attempt_ended_at = node, _clock.monotonic()

    def follow_others(self) -> None:
        """Sends the next attempt to the node that other calls have found."""
        self.next_node = None
        self.tried.clear()

    def _fail(self, error: AttemptError) -> float:
        self.attempt_ended_at = _clock.monotonic()
        self.failing_since = min(self.failing_since, self.attempt_ended_at)
        return max(self._pause * uniform(0.75, 1), error.least_pause())
