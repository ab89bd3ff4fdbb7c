"""What `close` does to work that is still running."""

import asyncio
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

import pytest
from fake_cluster import PATIENCE, REVOKED_RENEWAL, FakeCluster, eventually

from fencepost import Client, LeaseLostError, NotAcquiredError
from fencepost.testing import MemoryCluster

Background = Callable[..., Future[Any]]

# A `close` that waits for this timeout outlasts the bounds of the tests.
LONG = 2 * PATIENCE


@pytest.fixture
def memory() -> MemoryCluster:
    return MemoryCluster.isolated()


@pytest.fixture
def observer(memory: MemoryCluster) -> Iterator[Client]:
    with memory.client() as client:
        yield client


def is_held(observer: Client, resource: str = "r") -> bool:
    return observer.inspect(resource).token is not None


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
def test_lock_of_work_that_outlasts_the_timeout_expires(
    memory: MemoryCluster,
    observer: Client,
    background: Background,
    caplog: pytest.LogCaptureFixture,
    ttl: float,
) -> None:
    client = memory.client(timeout=0.1)
    work = Work(background, client.hold("r", ttl=ttl))
    client.close()
    if ttl < PATIENCE:
        eventually(lambda: not is_held(observer))
    work.end.set()
    work.cause.result(PATIENCE)
    assert is_held(observer) == (ttl > PATIENCE)
    eventually(lambda: caplog.text.count("the work under r still runs") == 1)


def test_close_does_not_wait_for_revoked_work_after_its_deadline(
    memory: MemoryCluster, background: Background, clock: Any
) -> None:
    client = memory.client(timeout=LONG)
    work = Work(background, client.hold("r", ttl=30))
    memory.revoke("r")
    clock.advance(30)
    background(client.close).result(PATIENCE)
    work.end.set()
    assert work.cause.result(PATIENCE) == "revoked"


def revoked_work(cluster: FakeCluster, client: Client, clock: Any, background: Background) -> Work:
    work = Work(background, client.hold("r", ttl=30))
    cluster.script("Renew", REVOKED_RENEWAL)
    clock.advance(11)
    assert work.was_asked.wait(PATIENCE)
    return work


def test_close_releases_a_revoked_lock_only_after_its_work(
    cluster: FakeCluster, client: Client, clock: Any, background: Background
) -> None:
    work = revoked_work(cluster, client, clock, background)
    release_on_loss(client.hold("acquired"))
    closed = background(client.close)
    cluster.await_calls("Release")
    assert cluster.resources("Release") == ["acquired"]
    assert not closed.done()
    work.end.set()
    closed.result(PATIENCE)
    assert work.cause.result(PATIENCE) == "revoked"
    assert cluster.resources("Release") == ["acquired", "r"]


def test_revoked_work_that_outlasts_the_timeout_is_not_released(
    cluster: FakeCluster, client: Client, clock: Any, background: Background
) -> None:
    work = revoked_work(cluster, client, clock, background)
    for worker in client._runtime._workers.values():
        worker._timeout = 0.1
    client.close()
    work.end.set()
    assert work.cause.result(PATIENCE) == "revoked"
    assert not cluster.calls["Release"]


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


def test_block_that_closes_is_released_after_slow_releases(
    cluster: FakeCluster, background: Background
) -> None:
    def release_in_turn(_: object) -> None:
        with turn:
            time.sleep(0.1)

    turn = threading.Lock()
    client = Client(cluster.endpoints, timeout=2)
    for n in range(30):
        hold = client.hold(f"acquired/{n}", ttl=600, timeout=PATIENCE)
        background(release_on_loss, hold).result(PATIENCE)
    cluster.script("Release", *[release_in_turn] * 30)
    with suppress(LeaseLostError), client.hold("r", ttl=600, timeout=PATIENCE):
        client.close()
    assert "r" in cluster.resources("Release")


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
