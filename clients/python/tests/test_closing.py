"""What `close` does to work that is still running."""

import asyncio
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

import pytest
from helpers import PATIENCE, eventually, is_held, run_program

from fencepost import Client, ClientClosedError, LeaseLostError, NotAcquiredError
from fencepost.testing import MemoryCluster

Background = Callable[..., Future[Any]]

# A `close` that waits for this timeout outlasts the bounds of the tests.
LONG = 2 * PATIENCE


def release_on_loss(hold: Any) -> None:
    def stop(_: LeaseLostError) -> None:
        with suppress(LeaseLostError):
            hold.release()

    hold.acquire().on_lost(stop)


class Work:
    """A block in another thread, which runs until `end` is set."""

    def __init__(self, background: Background, hold: Any) -> None:
        self.end, self.was_asked, started = threading.Event(), threading.Event(), threading.Event()

        def run() -> str:
            with pytest.raises(LeaseLostError) as caught, hold as lease:  # noqa: PT012
                lease.on_lost(lambda _: self.was_asked.set())
                started.set()
                assert self.end.wait(LONG)
            return caught.value.cause

        self.cause = background(run)
        assert started.wait(PATIENCE)


def test_running_work_keeps_its_lock_beyond_the_ttl(
    memory: MemoryCluster, observer: Client, background: Background
) -> None:
    client = memory.client(timeout=LONG)
    work = Work(background, client.hold_all(["a", "r"], ttl=2))
    (acquired := client.hold("acquired", ttl=2)).acquire()
    closed = background(client.close)
    assert work.was_asked.wait(PATIENCE)
    with pytest.raises(NotAcquiredError):
        observer.hold("r", wait=3).acquire()
    work.end.set()
    assert work.cause.result(PATIENCE) == "closed"
    assert not is_held(observer)
    assert is_held(observer, "acquired")
    assert not closed.done()
    with pytest.raises(LeaseLostError, match="closed"):
        acquired.release()
    closed.result(PATIENCE)
    assert not is_held(observer, "acquired")


@pytest.mark.parametrize("ttl", [2, 600])
def test_work_that_outlasts_the_timeout_keeps_its_lock_until_it_ends_or_expires(
    memory: MemoryCluster,
    observer: Client,
    background: Background,
    caplog: pytest.LogCaptureFixture,
    ttl: float,
) -> None:
    client = memory.client(timeout=0.1)
    work = Work(background, client.hold("r", ttl=ttl))
    client.close()
    assert is_held(observer)
    if ttl < PATIENCE:
        eventually(lambda: not is_held(observer))
    work.end.set()
    work.cause.result(PATIENCE)
    assert not is_held(observer)
    assert caplog.text.count("work still runs under this lock") == 1
    assert "resource: r" in caplog.text


@pytest.mark.parametrize("way", ["call", "signal", "loop"])
def test_block_that_closes_keeps_its_lock_until_its_end(
    memory: MemoryCluster, observer: Client, background: Background, way: str
) -> None:
    client = memory.client(timeout=LONG)
    background(release_on_loss, client.hold("acquired")).result(PATIENCE)
    before = signal.signal(signal.SIGUSR1, lambda *_: client.close())
    with suppress(LeaseLostError), client.hold("r", ttl=600) as lease:
        if way == "call":
            client.close()
            client.close()
        elif way == "signal":
            signal.raise_signal(signal.SIGUSR1)
        else:
            asyncio.run(client.aclose())
        assert lease.remaining() == 0
        assert is_held(observer)
        assert not is_held(observer, "acquired")
    signal.signal(signal.SIGUSR1, before)
    assert not is_held(observer)


@pytest.mark.parametrize("way", ["task", "thread"])
def test_block_can_close_through_another_task_or_thread(
    memory: MemoryCluster, observer: Client, way: str
) -> None:
    async def run() -> None:
        async with client.hold("r", ttl=600):
            closing = client.aclose() if way == "task" else asyncio.to_thread(client.close)
            await asyncio.wait_for(asyncio.ensure_future(closing), PATIENCE)
            assert is_held(observer)

    client = memory.client(timeout=LONG)
    with pytest.raises(LeaseLostError):
        asyncio.run(run())
    assert not is_held(observer)


@pytest.mark.parametrize("blocks_loop", [False, True])
def test_only_aclose_waits_for_a_task_of_its_loop(
    memory: MemoryCluster, observer: Client, blocks_loop: bool
) -> None:
    async def work(started: asyncio.Event) -> None:
        with suppress(LeaseLostError):
            async with client.hold("r", ttl=600) as lease:
                stop = asyncio.Event()
                lease.on_lost(lambda _: stop.set())
                started.set()
                await stop.wait()
                assert is_held(observer)

    async def run() -> None:
        task = asyncio.create_task(work(started := asyncio.Event()))
        await started.wait()
        if blocks_loop:
            client.close()
        else:
            await client.aclose()
        assert is_held(observer) == blocks_loop
        await task

    client = memory.client(timeout=LONG)
    asyncio.run(run())
    assert not is_held(observer)


def test_two_blocks_that_close_do_not_wait_for_each_other(
    memory: MemoryCluster, observer: Client, background: Background
) -> None:
    def work(resource: str) -> None:
        with suppress(LeaseLostError), client.hold(resource, ttl=600):
            both.wait(PATIENCE)
            client.close()

    client, both = memory.client(timeout=LONG), threading.Barrier(2)
    for each in [background(work, "a"), background(work, "b")]:
        each.result(PATIENCE)
    assert not is_held(observer, "a")
    assert not is_held(observer, "b")


def test_block_that_closes_has_its_own_timeout_after_other_work(memory, observer, background):
    client = memory.client(timeout=2)
    other = Work(background, client.hold("other", ttl=600))
    with suppress(LeaseLostError), client.hold("r", ttl=2):
        client.close()
        time.sleep(1)
        assert is_held(observer)
    assert not is_held(observer)
    assert is_held(observer, "other")
    other.end.set()


def test_close_withdraws_waiters_and_refuses_later_calls(memory, observer, client, background):
    memory.occupy("r")
    waiting = background(client.elect("r").acquire)
    eventually(lambda: observer.inspect("r").waiters == 1)
    client.close()
    assert observer.inspect("r").waiters == 0
    assert isinstance(waiting.exception(PATIENCE), ClientClosedError)
    ticket = observer.hold("t").acquire().detach(600)
    for call in client.hold("later").acquire, lambda: client.release_ticket(ticket):
        with pytest.raises(ClientClosedError) as caught:
            call()
        assert not caught.value.can_have_had_effect


def test_close_gives_back_a_grant_that_its_blocked_loop_has_not_collected(memory, observer):
    async def run():
        task = asyncio.create_task(client.hold("r", ttl=600).aacquire())
        await asyncio.sleep(0)
        eventually(lambda: is_held(observer))
        client.close()
        with pytest.raises(ClientClosedError):
            await task

    client = memory.client(timeout=LONG)
    started = time.monotonic()
    asyncio.run(run())
    assert time.monotonic() - started < PATIENCE
    assert not is_held(observer)


def test_exit_names_the_lock_that_a_closed_client_leaves_behind():
    assert "the work under r still runs" in run_program("""
        with client:
            client.hold("r").acquire()
    """)


def test_exit_names_the_lock_whose_release_has_failed():
    assert "exits before it has released r" in run_program("""
        with client.hold("r", timeout=0.1):
            memory.set_available(False)
    """)


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
@pytest.mark.parametrize("end", ["client.close()", "del client; gc.collect()"])
def test_threads_and_descriptors_end_with_their_client(end):
    run_program(f"""
        import gc

        def usage():
            return len(os.listdir("/proc/self/task")), len(os.listdir("/proc/self/fd"))

        client.inspect("r")  # This starts the thread for the log.
        first, before = client, usage()
        for _ in range(5):
            client = memory.client(listener=print)
            with client.hold("r") as lease:
                pass
            {end}
        eventually(lambda: usage() == before)
    """)
