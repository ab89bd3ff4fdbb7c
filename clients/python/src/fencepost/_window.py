"""A congestion window, as in TCP.

It keeps the calls that a cluster cannot serve yet in the client, where they cost the nodes nothing,
cannot time out, and delay no renewal. Without it, the retries of those calls would keep the cluster
overloaded after the cause has gone.
"""

import asyncio
import math
from collections import OrderedDict
from enum import IntEnum, auto

from . import _clock
from ._budget import Budget
from ._node import AttemptError

# The most attempts of new work in progress, and the most of cleanup. The client's thread handles
# so many responses in a few milliseconds.
CALLS_MAX = 32
_SIZE_MIN = 4
# How long the window stays small if the client has too few calls to grow it.
_MEMORY_SECONDS = 10.0
_PERSIST_SECONDS = 1.0


class Lane(IntEnum):
    """Of two attempts that wait, the one in the higher lane goes first."""

    NEW = 0  # the first call of an operation, or a poll
    BEGUN = 1  # retries and further calls of new work, so that work that has begun also ends
    CLEANUP = 2  # takes room from new work, but never waits behind it
    IMMEDIATE = 3  # takes room too, but never waits, because a grant or a position is at stake


class Feedback(IntEnum):
    """What the end of an attempt says about the cluster."""

    PROMPT = auto()  # completed without a long queue: the window grows
    DELAYED = auto()  # completed, but more calls might lengthen a queue
    LATE = auto()  # completed after a long queue: the window shrinks
    OVERLOADED = auto()  # refused: the window shrinks
    FAILURE = auto()  # the node is unavailable
    TIMEOUT = auto()  # the node has gone silent: the window collapses


class Permit:
    """The right to one attempt."""

    __slots__ = ("generation", "has_left", "is_in_outage", "lane")

    def __init__(self, lane: Lane, generation: int, is_in_outage: bool) -> None:
        self.lane = lane
        self.generation = generation
        # Whether the attempt begins after a failure, with no completion since.
        self.is_in_outage = is_in_outage
        self.has_left = False


class Window:
    """Starts at its maximum, so that it costs a healthy cluster no round trip.

    While it is full, it can double or halve in one round trip.
    """

    def __init__(self) -> None:
        self._size_max = 2 * CALLS_MAX
        self.size: float = self._size_max
        # The error of the last attempt that has failed, if none has completed since.
        self.failure: AttemptError | None = None
        # Whether one call repeats its timeouts without waiting here. Its backoff finds the next
        # node, or the timeout that a slow cluster needs. Calls that take turns would be too slow.
        self.has_scout = False
        # How many permits of this generation each lane has. A collapse begins the next one.
        self._permits = [0] * len(Lane)
        self._generation = 0
        # In the order of admission.
        self._queues: dict[Lane, OrderedDict[asyncio.Future[Permit], None]] = {
            lane: OrderedDict() for lane in (Lane.CLEANUP, Lane.BEGUN, Lane.NEW)
        }
        self._completed_at = self._admitted_at = self._shrunk_at = -math.inf
        self._persist_timer: asyncio.TimerHandle | None = None

    def has_queue(self) -> bool:
        return any(self._queues.values())

    def is_in_use(self) -> bool:
        """Returns whether the client has more calls than the smallest window admits."""
        return sum(self._permits) > _SIZE_MIN or self.has_queue()

    async def enter(self, lane: Lane, budget: Budget) -> Permit | None:
        """Returns a permit that must `leave`, or None if the time has run out.

        That time stands still for as long as the attempts ahead make progress.
        """
        is_small = self.size < self._size_max and not self.has_queue()
        if is_small and _clock.monotonic() >= self._shrunk_at + _MEMORY_SECONDS:
            self.size = self._size_max
        if self._has_room(lane):  # Then no call waits in this lane.
            return self._admit(lane)
        turn: asyncio.Future[Permit] = asyncio.Future()
        counted_until, permit = _clock.monotonic(), None
        try:
            self._queues[lane][turn] = None
            self._start_persist_timer()
            while not turn.done() and budget.remaining() > 0:
                await asyncio.wait([turn], timeout=budget.remaining())
                if self._completed_at > counted_until:
                    budget.deadline += self._completed_at - counted_until
                    counted_until = self._completed_at
            if budget.remaining() > 0:
                permit = turn.result()
            return permit
        finally:
            self._queues[lane].pop(turn, None)
            if turn.done() and not permit:
                self.leave(turn.result())

    def leave(
        self, permit: Permit, feedback: Feedback | None = None, error: AttemptError | None = None
    ) -> None:
        """Frees the room of an attempt, and adjusts the size.

        A permit leaves only once, so the result of a waiter that was accepted changes nothing.
        """
        if permit.has_left:
            return
        permit.has_left = True
        if feedback and feedback <= Feedback.LATE:
            self.failure, self._completed_at = None, _clock.monotonic()
        elif feedback in (Feedback.FAILURE, Feedback.TIMEOUT):
            self.failure = error
        if permit.generation == self._generation:
            self._permits[permit.lane] -= 1
            self._adjust(permit.lane, feedback)
        self._admit_queued()

    def open(self) -> None:
        """Restores the largest size, for the last releases of a client."""
        self.size = self._size_max
        self._admit_queued()

    def _adjust(self, lane: Lane, feedback: Feedback | None) -> None:
        if feedback is Feedback.PROMPT:
            # Urgent calls pass the node's queue, so they say nothing about the new work in it.
            if self.size < self._size_max and (lane < Lane.CLEANUP or not self._new_work()):
                self.size = min(self.size + 1, self._size_max)
        elif feedback in (Feedback.LATE, Feedback.OVERLOADED):
            # Only the part that was in use, with this attempt, has caused the queue.
            in_use = sum(self._permits) + 1
            self.size = max(min(self.size, 2 * in_use) - 0.5, _SIZE_MIN)
            self._shrunk_at = _clock.monotonic()
        elif feedback is Feedback.TIMEOUT:
            self._shrunk_at = _clock.monotonic()
            if self.size > _SIZE_MIN:
                # The other attempts count as lost. At a dead node, they would delay the failover.
                self.size, self._permits = _SIZE_MIN, [0] * len(Lane)
                self._generation += 1

    def _new_work(self) -> int:
        return self._permits[Lane.NEW] + self._permits[Lane.BEGUN]

    def _has_room(self, lane: Lane) -> bool:
        if lane < Lane.CLEANUP:
            return sum(self._permits) < int(self.size) and self._new_work() < CALLS_MAX
        return lane is Lane.IMMEDIATE or self._permits[lane] < min(int(self.size), CALLS_MAX)

    def _admit(self, lane: Lane) -> Permit:
        permit = Permit(lane, self._generation, self.failure is not None)
        self._permits[lane] += 1
        if lane is not Lane.IMMEDIATE:
            self._admitted_at = _clock.monotonic()
        return permit

    def _admit_first(self, lane: Lane) -> None:
        permit = self._admit(lane)
        turn, _ = self._queues[lane].popitem(last=False)
        turn.set_result(permit)

    def _admit_queued(self) -> None:
        for lane, queue in self._queues.items():
            while queue and self._has_room(lane):
                self._admit_first(lane)

    def _start_persist_timer(self) -> None:
        if not self._persist_timer and self.has_queue():
            loop = asyncio.get_running_loop()
            self._persist_timer = loop.call_later(_PERSIST_SECONDS, self._persist)

    def _persist(self) -> None:
        """Admits one attempt of each lane after a second without any, like TCP's persist timer.

        Otherwise, a few long attempts at a dead node would hide that the cluster is back.
        """
        self._persist_timer = None
        self._start_persist_timer()
        if _clock.monotonic() >= self._admitted_at + _PERSIST_SECONDS:
            for lane, queue in self._queues.items():
                if queue:
                    self._admit_first(lane)
