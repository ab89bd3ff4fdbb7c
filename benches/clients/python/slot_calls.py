"""Counts the calls that the tasks of one client make to share a semaphore.

It starts a node from $FENCEPOST_BINARY, and reads the counts from its metrics. To measure another
version of the client, put that on the PYTHONPATH.
"""

import argparse
import asyncio
import os
import re
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection

import fencepost

METRICS_PORT_OFFSET = 200


@contextmanager
def node(port: int) -> Iterator[None]:
    command = [os.environ["FENCEPOST_BINARY"], "dev", "--nodes=1", f"--port={port}"]
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen([*command, f"--dir={directory}/data"], stdout=subprocess.DEVNULL) as dev,
    ):
        try:
            yield
        finally:
            dev.terminate()


def count_calls(port: int) -> Counter[str]:
    connection = HTTPConnection("127.0.0.1", port + METRICS_PORT_OFFSET)
    connection.request("GET", "/metrics")
    metrics = connection.getresponse().read().decode()
    connection.close()
    rows = re.findall(r'^fencepost_calls_total\{method="(\w+)"\} (\d+)$', metrics, re.MULTILINE)
    return Counter({method: int(count) for method, count in rows})


async def run_tasks(client: fencepost.Client, options: argparse.Namespace) -> None:
    async def task(number: int) -> None:
        await asyncio.sleep(number * options.gap_ms / 1000)
        for _ in range(options.jobs):
            async with client.hold_slot("pool", options.slots, wait=600):
                await asyncio.sleep(options.job_ms / 1000)

    await asyncio.gather(*map(task, range(options.tasks)))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("--tasks", type=int, default=800, help="concurrent tasks")
    parser.add_argument("--slots", type=int, default=4, help="slots of the semaphore")
    parser.add_argument("--jobs", type=int, default=1, help="jobs of each task")
    parser.add_argument("--job-ms", type=float, default=20, help="duration of a job")
    parser.add_argument("--gap-ms", type=float, default=0, help="time between starts of tasks")
    parser.add_argument("--port", type=int, default=24_610, help="client port of the node")
    options = parser.parse_args()
    with node(options.port), fencepost.Client(f"127.0.0.1:{options.port}", timeout=60) as client:
        client.inspect("ready")
        before, began = count_calls(options.port), time.monotonic()
        asyncio.run(run_tasks(client, options))
        seconds, calls = time.monotonic() - began, count_calls(options.port) - before
    methods = ", ".join(f"{method} {count}" for method, count in sorted(calls.items()))
    print(f"{calls.total()} calls in {seconds:.1f} s: {methods}")


if __name__ == "__main__":
    main()
