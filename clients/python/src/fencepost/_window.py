"""A congestion window, as in TCP.

It keeps the calls that a cluster cannot serve yet in the client, where they cost the nodes nothing,
cannot time out, and delay no renewal. Without it, the retries of those calls would keep the cluster
overloaded after the cause has gone.
"""

import asyncio
import math
from collections import OrderedDict
from collections.abc import Callable
from enum import IntEnum

from . import _clock
from ._attempt_error import AttemptError
from ._budget import Budget
from ._loop import complete

# The most attempts of new work in progress at a cluster within `_NEAR_LATENCY`, and the most of
# cleanup. The client's thread handles so many responses in a few milliseconds.
NEAR_LIMIT = 32
_NEAR_LATENCY = 0.01
# The most at any distance.
FAR_LIMIT = 1024
_SIZE_MIN = 4
_OPEN = math.inf
# How much longer than the fastest one a call may take at a congested node.
_QUEUEING_SECONDS_MAX = 0.5
# Slow disks suffice for a shorter timeout.
_COLLAPSE_SECONDS = 1.0
# How long a failed attempt keeps its room, so that quick failures cause few retries.
_FAILURE_PAUSE = 0.1
# How long a client without calls keeps a small window.
_FAILURE_MEMORY_SECONDS = 10.0
_PERSIST_SECONDS = 1.0


class Lane(IntEnum):
    """Of two attempts that wait, the one in the higher lane goes first."""

    NEW = 0  # the first call of an operation, or a poll
    BEGUN = 1  # retries and further calls of new work, so that work that has begun also ends
    CLEANUP = 2  # takes room from new work, but never waits behind it
    IMMEDIATE = 3  # takes room too, but never waits, because a grant or a position is at stake


class Permit:
    """The right to one attempt, which ends with `complete`, `fail` or `free`.

    Only the first of these counts, so the result of a waiter that was accepted changes nothing.
    """

    __slots__ = ("generation", "has_left", "lane", "turn", "window")

    def __init__(self, window: Window, lane: Lane) -> None:
        self.window = window
        self.lane = lane
        self.generation = -1  # until it is admitted
        self.has_left = False
        self.turn: asyncio.Future[None] | None = None  # set if it had to wait

    def complete(self, took: float, is_congested: bool) -> None:
        """Ends an attempt that the node has completed or accepted."""
        if not self.has_left:
            self.has_left = True
            self.window._record_completion(self, took, is_congested)
            self.window._vacate(self)

    def fail(self, took: float, error: AttemptError) -> None:
        """Ends an attempt that was refused for overload, or whose node is unavailable."""
        if not self.has_left:
            asyncio.get_running_loop().call_later(_FAILURE_PAUSE, self.window._vacate, self)
            self.has_left = True
            self.window._record_failure(self, took, error)

    def free(self) -> None:
        """Ends an attempt that says nothing about the cluster."""
        if not self.has_left:
            self.has_left = True
            self.window._vacate(self)


class Window:
    """Is open until a node fails or reports congestion, so it costs a healthy cluster nothing.

    Then it can double or halve in one round trip, and it opens again once no call waits for it.
    """

    def __init__(self) -> None:
        self.size = _OPEN
        # It grows with the distance, because most attempts of a distant client are on their way.
        self.limit = NEAR_LIMIT
        # The error of the last attempt that has failed, if none has completed since.
        self.failure: AttemptError | None = None
        self.completed_at = -math.inf
        # Each is called once, when the next call begins to wait.
        self.on_next_queue: set[Callable[[], None]] = set()
        self._fastest = math.inf  # of the attempts that were completed without congestion
        # How many permits of this generation each lane has. A collapse begins the next one.
        self._permits = [0] * len(Lane)
        self._generation = 0
        # In the order of admission.
        self._queues: dict[Lane, OrderedDict[Permit, None]] = {
            lane: OrderedDict() for lane in (Lane.CLEANUP, Lane.BEGUN, Lane.NEW)
        }
        self._admitted_at = -math.inf
        self._persist_timer: asyncio.TimerHandle | None = None

    def has_queue(self) -> bool:
        return any(self._queues.values())

    def is_in_outage(self) -> bool:
        return self.failure is not None and not self.failure.is_overloaded

    async def enter(self, lane: Lane, budget: Budget, latest: float = math.inf) -> Permit | None:
        """Returns a permit, or None if the budget ends or the time `latest` comes first.

        The budget stands still for as long as the attempts ahead make progress.
        """
        permit, counted_until = Permit(self, lane), _clock.monotonic()
        if self.size < _OPEN and counted_until >= self._admitted_at + _FAILURE_MEMORY_SECONDS:
            self.failure = None
            self.open()
        if self._has_room(lane):  # Then no call waits in this lane.
            self._admit(permit, counted_until)
            return permit
        try:
            self._queues[lane][permit] = None
            self._start_persist_timer()
            while self.on_next_queue and self.has_queue():
                self.on_next_queue.pop()()
            while (end := min(budget.deadline, latest)) > _clock.monotonic():
                if permit.generation >= 0:
                    return permit
                await _await_turn(permit, end)
                if self.completed_at > counted_until:
                    budget.deadline += self.completed_at - counted_until
                    counted_until = self.completed_at
        except BaseException:
            self._withdraw(permit)
            raise
        self._withdraw(permit)
        return None

    def open(self) -> None:
        """Leaves only the limits of the lanes."""
        self.size = _OPEN
        self._admit_queued()

    def _record_completion(self, permit: Permit, took: float, is_congested: bool) -> None:
        self.failure, self.completed_at = None, _clock.monotonic()
        if took < self._fastest and not is_congested:
            self._fastest = took
            self.limit = min(NEAR_LIMIT * max(int(took / _NEAR_LATENCY), 1), FAR_LIMIT)
        if permit.generation != self._generation:
            return
        # Before the first completion without congestion, the whole duration counts as a delay.
        fastest = self._fastest if self._fastest < math.inf else 0
        if is_congested and took > fastest + _QUEUEING_SECONDS_MAX:
            self._shrink()
        elif is_congested and permit.lane >= Lane.CLEANUP and any(self._permits[: Lane.CLEANUP]):
            pass  # It has passed the node's queue of new work.
        elif self.size < _OPEN:
            self.size = self.size + 1 if self.has_queue() else _OPEN

    def _record_failure(self, permit: Permit, took: float, error: AttemptError) -> None:
        self.failure = error
        if permit.generation != self._generation:
            return
        if error.timed_out and took >= _COLLAPSE_SECONDS and self.size > _SIZE_MIN:
            # The other attempts count as lost. At a dead node, they would delay the failover.
            self.size, self._permits = _SIZE_MIN, [0] * len(Lane)
            self._generation += 1
            self._admit_queued()
        else:
            self._shrink()

    def _shrink(self) -> None:
        """Starts from the part that is in use, because only that has caused the queue."""
        self.size = max(min(self.size, 2 * sum(self._permits)) - 0.5, _SIZE_MIN)

    def _vacate(self, permit: Permit) -> None:
        if permit.generation == self._generation:
            self._permits[permit.lane] -= 1
        self._admit_queued()

    def _withdraw(self, permit: Permit) -> None:
        self._queues[permit.lane].pop(permit, None)
        permit.free()

    def _has_room(self, lane: Lane) -> bool:
        new, begun, cleanup, immediate = self._permits
        if lane < Lane.CLEANUP:
            return new + begun < self.limit and new + begun + cleanup + immediate + 1 <= self.size
        return lane is Lane.IMMEDIATE or cleanup + 1 <= min(self.size, self.limit)

    def _admit(self, permit: Permit, now: float) -> None:
        permit.generation = self._generation
        self._permits[permit.lane] += 1
        if permit.lane is not Lane.IMMEDIATE:
            self._admitted_at = now

    def _admit_first(self, lane: Lane) -> None:
        permit, _ = self._queues[lane].popitem(last=False)
        self._admit(permit, _clock.monotonic())
        if permit.turn:
            complete(permit.turn)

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


async def _await_turn(permit: Permit, until: float) -> None:
    loop = asyncio.get_running_loop()
    permit.turn = loop.create_future()
    timer = loop.call_at(until, complete, permit.turn)
    try:
        await permit.turn
    finally:
        timer.cancel()
