"""Measures kazoo's Lock. All holders share one client, and each has a thread.

A free lock takes four calls: it looks for an earlier node, creates one, lists all, and deletes it.
"""

import time
from concurrent.futures import ThreadPoolExecutor

from cycles import Cycle, serve, server
from kazoo.client import KazooClient  # type: ignore[import-not-found]


def main() -> None:
    client = KazooClient(hosts=server())
    client.start(timeout=60)
    threads = ThreadPoolExecutor(1024)
    locks = {}

    def hold(holder: int, cycle: Cycle) -> int:
        resource = cycle.resources[holder]
        if (holder, resource) not in locks:
            locks[holder, resource] = client.Lock(f"/{resource}")
        lock, count = locks[holder, resource], 0
        while time.monotonic() < cycle.end:
            if not lock.acquire(timeout=cycle.wait_ms / 1000):
                raise RuntimeError(f"{resource} was not granted")
            if not lock.release():
                raise RuntimeError(f"{resource} was not released")
            count += 1
        return count

    def run(cycle: Cycle) -> int:
        return sum(threads.map(lambda holder: hold(holder, cycle), range(len(cycle.resources))))

    serve(run)


if __name__ == "__main__":
    main()
