"""Runs callers that read the state of one lock, and checks their answers.

The program in go/ takes a lock, and holds it for the whole case. Each caller has its own client.
When all have connected and read once, the clock starts. Each then pauses and reads, until the time
is over. The program answers with the token of the lock, and with a list of `Read`s.
"""

import json
import uuid
from dataclasses import dataclass

from clusters import Cluster
from load import enough
from processes import InvalidError


@dataclass(frozen=True)
class ReadLoad:
    duration_ms: float
    callers: int
    # The mean. Each pause differs from it by up to half.
    pause_ms: float


@dataclass(frozen=True)
class Read:
    """The times are in ms."""

    requested: float
    answered: float
    # The token of the lock's holder, or 0 for a free lock. In etcd, it is a revision.
    token: int


def checked_times(token: int, reads: list[Read], round_trip_ms: float) -> list[float]:
    """Returns how long each read took, if all saw `token` and had time to ask a majority.

    The lock does not change, so a read of the leader's own state would see the right token too.
    Only its time shows that it is not linearizable.
    """
    if token == 0:
        raise InvalidError("the holder of the lock has no token")
    for read in reads:
        if read.token != token:
            raise InvalidError(f"WRONG READ: it returned token {read.token} instead of {token}")
    times = enough("reads", [read.answered - read.requested for read in reads])
    if min(times) < round_trip_ms:
        raise InvalidError(
            f"a read took {min(times):.2f} ms, but a majority needs {round_trip_ms:g} ms to "
            "answer: the delays have no effect, or the read does not wait for a majority"
        )
    return times


def run(cluster: Cluster, zone: int, load: ReadLoad, round_trip_ms: float) -> list[float]:
    """Runs the callers in a zone, on a new lock. Returns how long each read took."""
    request = {
        "resources": [uuid.uuid4().hex[:8]],
        "readers": load.callers,
        "pause_ms": load.pause_ms,
        "duration_ms": load.duration_ms,
    }
    answer = json.loads(cluster.load_program(zone).ask(request, seconds=load.duration_ms / 1000))
    reads = [Read(**fields) for fields in answer["reads"]]
    return checked_times(answer["token"], reads, round_trip_ms)
