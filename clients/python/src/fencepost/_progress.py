"""Tells a slow node from a dead one: a timeout detects a dead node, not a long queue.

A node makes progress while it completes calls, that is, returns responses that need the leader.
Probes and watches prove nothing, because a node that is cut off from its cluster answers them too.
"""

import math
from collections.abc import Callable
from typing import NamedTuple

from . import _clock

# The longest silence that a slow node gets, and that for an urgent call, on which others depend.
SILENCE_SECONDS_MAX = 5.0
URGENT_SILENCE_SECONDS_MAX = 2.0
# A node that has completed a call so recently is slow, not dead.
_COMPLETING_SECONDS = 0.5
# A connection counts as one to a load balancer for so long after another node has answered on it.
_BALANCED_SECONDS = 60.0
# The next attempts get this multiple of the last call's duration, for so long.
_LATENCY_FACTOR = 2
_LATENCY_MEMORY_SECONDS = 10.0


class Extension(NamedTuple):
    """Lets an attempt outlast its timeout, because a copy would only join the same queue."""

    limit: float  # the longest duration of the attempt, which the node gets as its deadline
    remaining: Callable[[], float]  # how long to wait before asking again, or at most 0 to give up


class Latency:
    """The duration of a client's last call without a wait. Slow commits make every node slow."""

    def __init__(self) -> None:
        self._took, self._ended = 0.0, -math.inf

    def record(self, took: float, now: float) -> None:
        self._took, self._ended = took, now

    def timeout(self, now: float) -> float:
        """Returns the least that the next attempt should get."""
        return _LATENCY_FACTOR * self._took if now < self._ended + _LATENCY_MEMORY_SECONDS else 0


class Progress:
    """Records the calls that one connection has completed."""

    def __init__(self) -> None:
        self._completed_at = -math.inf
        self._newest = -math.inf  # when the newest completed call was sent
        self._node_id = 0
        self._node_changed_at = -math.inf

    def record_completion(self, sent: float, now: float) -> None:
        self._completed_at, self._newest = now, max(self._newest, sent)

    def record_responder(self, node_id: int) -> None:
        if self._node_id not in (0, node_id):
            self._node_changed_at = _clock.monotonic()
        self._node_id = node_id

    def is_balanced(self) -> bool:
        """Behind a load balancer, the calls that one node completes say nothing about another."""
        return _clock.monotonic() < self._node_changed_at + _BALANCED_SECONDS

    def is_completing(self, since: float = -math.inf) -> bool:
        """Returns whether the node has just completed a call, and after `since`."""
        return self._completed_at > max(since, _clock.monotonic() - _COMPLETING_SECONDS)

    def remaining(self, sent: float, timeout: float, is_urgent: bool) -> float:
        """Extends an attempt. Each completion restarts its timer, as an ACK does in TCP."""
        # Calls that were sent much later have passed it, which TCP's RACK takes for a loss. Its
        # node may be dead behind a load balancer, and an urgent call cannot wait to find that out.
        is_stuck = self._newest > sent + timeout / 2
        if is_stuck and (is_urgent or self.is_balanced()):
            return 0
        # It can get stuck meanwhile.
        return min(max(sent, self._completed_at) + timeout - _clock.monotonic(), timeout / 2)

    def remaining_for_probe(self, sent: float) -> float:
        """Extends a probe only briefly, because waiters must reach another node in time."""
        if self._completed_at <= sent or self.is_balanced():
            return 0
        return self._completed_at + _COMPLETING_SECONDS - _clock.monotonic()
