"""The native module under long load, with a real node."""

import sys

import pytest


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_memory_is_flat_over_a_million_locks(start):
    code = """
import asyncio, os, fencepost
from concurrent.futures import ThreadPoolExecutor

def resident_mib():
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20

def in_thread(name):
    for n in range(500):
        with client.hold(f"{name}/{n}", wait=60) as lease:
            lease.on_lost(print)

async def in_task(name):
    for n in range(164):
        async with client.hold(f"{name}/{n}", wait=60) as lease:
            lease.running_out(1, print)

async def take_100_000(round):
    threads = pool.map(in_thread, [f"thread/{round}/{n}" for n in range(32)])
    await asyncio.gather(*(in_task(f"task/{round}/{n}") for n in range(513)))
    list(threads)
    return resident_mib()

with fencepost.Client(listener=lambda event: None) as client, ThreadPoolExecutor(32) as pool:
    sizes = [asyncio.run(take_100_000(round)) for round in range(10)]
print("MiB after each 100,000 locks:", *(f"{size:.1f}" for size in sizes))
# A leak of 20 bytes for each lock would exceed this.
assert max(sizes[-3:]) < max(sizes[:3]) + 12
"""
    assert start("-c", code).wait(3600) == 0
