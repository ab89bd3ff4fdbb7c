"""Runs holders, and computes the figures from their holds.

The programs in go/ and java/ only record times, so all systems get the same checks and arithmetic.
Such a program reads a request from each line, and answers with a list of `Hold`s. Each holder has
its own client, as separate workers have. When all have connected and taken one lock, the clock
starts. Each then pauses, acquires, works and releases, until the time is over.
"""

import json
import uuid
from collections import defaultdict
from dataclasses import dataclass

from clusters import Cluster
from processes import InvalidError

# A median of fewer samples would mean little.
LEAST_SAMPLES = 5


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


@dataclass(frozen=True)
class Hold:
    """The times are in ms, on the clock of the one process that runs all holders."""

    resource: str
    requested: float
    granted: float
    # The work has ended, and the release begins.
    finished: float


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
        for resource, grants in by_resource.items():
            ends = sorted(hold.finished for hold in grants)
            for freed, successor in zip(ends, grants[limit:], strict=False):
                if successor.granted < freed:
                    raise InvalidError(
                        f"MUTUAL EXCLUSION FAILED: {resource} had {limit + 1} holders "
                        f"from {successor.granted:.3f} to {freed:.3f} ms"
                    )
                self._successions.append((freed, successor))

    def acquire_times(self) -> list[float]:
        holds = (hold for hold in self._holds if self._is_measured(hold.requested))
        return _enough("acquires", [hold.granted - hold.requested for hold in holds])

    def hand_over_times(self) -> list[float]:
        """From the start of a release to the grant of a holder that was already waiting."""
        times = [
            successor.granted - freed
            for freed, successor in self._successions
            if self._is_measured(freed) and successor.requested < freed
        ]
        return _enough("hand-overs", times)

    def jobs_per_second(self) -> float:
        ends = [hold.finished for hold in self._holds if self._is_measured(hold.finished)]
        return len(_enough("jobs", ends)) / (self._load.duration_ms - self._load.lead_in_ms) * 1000

    def _is_measured(self, time: float) -> bool:
        return self._load.lead_in_ms <= time < self._load.duration_ms


def run(cluster: Cluster, zone: int, load: Load) -> History:
    """Runs the holders in a zone, on new resources."""
    prefix = uuid.uuid4().hex[:8]
    request = {
        "resources": [f"{prefix}-{holder % load.resources}" for holder in range(load.holders)],
        "slots": load.slots,
        "locks": load.locks,
        "ttl_ms": load.ttl_ms,
        "pause_ms": load.pause_ms,
        "work_ms": load.work_ms,
        "duration_ms": load.duration_ms,
    }
    answer = cluster.load_program(zone).ask(request, seconds=load.duration_ms / 1000)
    return History(load, [Hold(**fields) for fields in json.loads(answer)])


def _enough(what: str, samples: list[float]) -> list[float]:
    if len(samples) < LEAST_SAMPLES:
        raise InvalidError(f"the case had {len(samples)} {what}, and needs {LEAST_SAMPLES}")
    return samples
