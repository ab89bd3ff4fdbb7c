"""The driver command `cycle`, for any kind of lock."""

import json
import os
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass


@dataclass
class Cycle:
    """Each holder locks its resource in a loop, until `time.monotonic()` reaches `end`."""

    resources: list[str]
    end: float
    wait_ms: int


def server() -> str:
    """Returns the address of the leader."""
    return os.environ["LOCK_SERVER"]


def serve(run: Callable[[Cycle], int]) -> None:
    """Runs commands until the input ends. `run` returns the number of locks."""
    print(json.dumps({"event": "ready"}), flush=True)
    for line in sys.stdin:
        command = json.loads(line)
        prefix, shared = command["prefix"], command["shared"]
        resources = [prefix if shared else f"{prefix}{n}" for n in range(command["holders"])]
        start = time.monotonic()
        count = run(Cycle(resources, start + command["duration_ms"] / 1000, command["wait_ms"]))
        elapsed_ms = round((time.monotonic() - start) * 1000)
        event = {"event": "cycled", "id": command["id"], "count": count, "elapsed_ms": elapsed_ms}
        print(json.dumps(event), flush=True)
