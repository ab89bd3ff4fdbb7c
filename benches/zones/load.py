"""Runs holders, and computes the figures from their holds.

The programs in go/ and java/ only record times, so all systems get the same checks and arithmetic.
Such a program reads a request from each line, and answers with a list of `Hold`s. Each holder has
its own client, as separate workers have. When all have connected and taken one lock, the clock
starts. Each then pauses, acquires, works and releases, until the time is over.
"""

import json
import uuid
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from clusters import Cluster
from processes import InvalidError

# A median of fewer samples would mean little.
LEAST_SAMPLES = 5

SHARED, EXCLUSIVE = "shared", "exclusive"


@dataclass(frozen=True)
class Load:
    duration_ms: float
    # The figures leave out this start, in which the queues fill.
    lead_in_ms: float
    holders: int = 1
    resources: int = 1
    # The slots of each semaphore, or 0 for locks.
    slots: int = 0
    # How many locks each hold takes. Their names begin with the holder's resource.
    locks: int = 1
    # 0 is the client's default.
    ttl_ms: int = 0
    # Both are means. Each time differs by up to half, so that the holders do not fall into step.
    pause_ms: float = 0
    work_ms: float = 0
    # For shared locks: the sides that the holders of each resource take, in turn.
    sides: tuple[str, ...] = ()
    # Exclusive holders pause this much longer.
    exclusive_pause_ms: float = 0

    def side_of(self, holder: int) -> str:
        return self.sides[holder // self.resources % len(self.sides)] if self.sides else ""


@dataclass(frozen=True)
class Hold:
    """The times are in ms, on the clock of the one process that runs all holders."""

    resource: str
    requested: float
    granted: float
    # The work has ended, and the release begins.
    finished: float
    # Empty unless the lock is a shared lock.
    side: str = ""


class History:
    """The holds of one load. It exists only if no resource ever had too many holders."""

    def __init__(self, load: Load, holds: list[Hold]) -> None:
        self._load = load
        self._holds = holds
        # Each grant, with the time since which its lock or a slot has been free.
        self._successions: list[tuple[float, Hold]] = []
        by_resource = defaultdict(list)
        for hold in sorted(holds, key=lambda hold: hold.granted):
            by_resource[hold.resource].append(hold)
        limit = max(load.slots, 1)
        excess = "a holder beside an exclusive one" if load.sides else f"{limit + 1} holders"
        for resource, grants in by_resource.items():
            successions = _by_sides(grants) if load.sides else _by_slots(grants, limit)
            for freed, successor in successions:
                if successor.granted < freed:
                    raise InvalidError(
                        f"MUTUAL EXCLUSION FAILED: {resource} had {excess} "
                        f"from {successor.granted:.3f} to {freed:.3f} ms"
                    )
                self._successions.append((freed, successor))

    def hold_count(self) -> int:
        return len(self._holds)

    def acquire_times(self, side: str = "") -> list[float]:
        return enough("acquires", [hold.granted - hold.requested for hold in self._measured(side)])

    def hand_over_times(self, side: str = "") -> list[float]:
        """From the start of a release to the grant of a holder that was already waiting."""
        times = [
            successor.granted - freed
            for freed, successor in self._successions
            if self._is_measured(freed) and successor.requested < freed and successor.side == side
        ]
        return enough("hand-overs", times)

    def jobs_per_second(self) -> float:
        ends = [hold.finished for hold in self._holds if self._is_measured(hold.finished)]
        return len(enough("jobs", ends)) / (self._load.duration_ms - self._load.lead_in_ms) * 1000

    def _measured(self, side: str) -> list[Hold]:
        return [it for it in self._holds if it.side == side and self._is_measured(it.requested)]

    def _is_measured(self, time: float) -> bool:
        return self._load.lead_in_ms <= time < self._load.duration_ms


def _by_slots(grants: list[Hold], slots: int) -> Iterator[tuple[float, Hold]]:
    """Pairs each grant with the end that left a slot for it."""
    return zip(sorted(hold.finished for hold in grants), grants[slots:], strict=False)


def _by_sides(grants: list[Hold]) -> Iterator[tuple[float, Hold]]:
    """Pairs each grant with the last end among the earlier holds that conflict with it."""
    last_ends: dict[str, float] = {}
    for hold in grants:
        if ends := [end for side, end in last_ends.items() if EXCLUSIVE in (side, hold.side)]:
            yield max(ends), hold
        last_ends[hold.side] = max(hold.finished, last_ends.get(hold.side, 0))


def run(cluster: Cluster, zone: int, load: Load) -> History:
    """Runs the holders in a zone, on new resources."""
    prefix = uuid.uuid4().hex[:8]
    request = {
        "resources": [f"{prefix}-{holder % load.resources}" for holder in range(load.holders)],
        "sides": [load.side_of(holder) for holder in range(load.holders)],
        "slots": load.slots,
        "locks": load.locks,
        "ttl_ms": load.ttl_ms,
        "pause_ms": load.pause_ms,
        "exclusive_pause_ms": load.exclusive_pause_ms,
        "work_ms": load.work_ms,
        "duration_ms": load.duration_ms,
    }
    answer = cluster.load_program(zone).ask(request, seconds=load.duration_ms / 1000)
    return History(load, [Hold(**fields) for fields in json.loads(answer)])


def enough(what: str, samples: list[float]) -> list[float]:
    """Returns the samples, unless they are too few for a figure."""
    if len(samples) < LEAST_SAMPLES:
        raise InvalidError(f"the case had {len(samples)} {what}, and needs {LEAST_SAMPLES}")
    return samples
