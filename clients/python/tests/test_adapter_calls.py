"""Holds without a block, a maximum that moves, and the timeout of one hold."""

import asyncio
import gc
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest
from fake_cluster import PATIENCE, FakeCluster, eventually

from fencepost import CallFailedError, Client, InvalidArgumentError, LeaseLostError
from fencepost.testing import MemoryCluster

TICKET = '{"resource":"r","holder":"h","token":"1","issuer":"test"}'


def test_another_thread_releases_once(
    cluster: FakeCluster, client: Client, background: Callable[..., Future[Any]]
) -> None:
    hold = client.hold("r")
    hold.release()
    lease = hold.acquire()
    lease.check()
    background(hold.release).result(PATIENCE)
    assert cluster.resources("Release") == ["r"]
    hold.release()
    asyncio.run(hold.arelease())
    assert cluster.resources("Release") == ["r"]
    with pytest.raises(RuntimeError, match="only once"):
        hold.acquire()


def test_only_the_first_release_reports_a_loss(client: Client, clock: Any) -> None:
    async def main() -> None:
        hold = client.hold_all(["a", "b"])
        assert list(await hold.aacquire()) == ["a", "b"]
        clock.advance(60)
        with pytest.raises(LeaseLostError):
            await hold.arelease()
        await hold.arelease()

    asyncio.run(main())


@pytest.mark.parametrize("way", ["acquire", "__enter__"])
def test_lock_keeps_its_client_until_it_ends(clock: Any, way: str) -> None:
    client = MemoryCluster.isolated().client()
    token = getattr(client.hold("r", ttl=600, at_most=5), way)().token
    reference = weakref.ref(client)
    del client
    gc.collect()
    kept = reference()
    assert kept
    assert kept.inspect("r").token == token
    del kept
    clock.advance(5)
    eventually(lambda: gc.collect() >= 0 and not reference())


@pytest.mark.parametrize("at_most", [None, 2])
def test_maximum_moves_until_the_job_stops_moving_it(
    cluster: FakeCluster, client: Client, clock: Any, at_most: int | None
) -> None:
    group = client.hold_all(["a", "b"], ttl=600, at_most=at_most).acquire()
    for _ in range(4):
        group.move_at_most(2)
        clock.advance(1.5)
    group.check()
    assert not cluster.calls["Renew"]
    clock.advance(0.5)
    cluster.await_calls("Release", 2)
    with pytest.raises(LeaseLostError, match="maximum, 2 s after"):
        group["b"].move_at_most(600)


def test_moved_maximum_keeps_the_minimum_on_request(cluster: FakeCluster, client: Client) -> None:
    lease = client.hold("r", at_least=60, keep_after_failure=True).acquire()
    with pytest.raises(InvalidArgumentError, match="at_most"):
        lease.move_at_most(-1)
    lease.move_at_most(0)
    cluster.await_calls("Renew")
    assert cluster.requests("Renew")[0].items[0].ttl_ms == 60_000


@pytest.mark.parametrize("is_first_call", [True, False])
def test_timeout_of_a_hold_ends_its_calls(cluster: FakeCluster, is_first_call: bool) -> None:
    with Client(cluster.endpoints, timeout=86_400) as client:
        if not is_first_call:
            client.inspect("r")
        for node in cluster.nodes:
            node.frozen = True
        calls: list[Callable[[], object]] = [
            client.hold("r", wait=0.01, timeout=0.05).acquire,
            client.hold_slot("r", 2, wait=0.01, timeout=0.05).acquire,
            client.hold_all(["r"], timeout=0.05).acquire,
            client.resume(TICKET, timeout=0.05).acquire,
            client.locked("r", timeout=0.05)(print),
        ]
        for call in calls:
            with pytest.raises(CallFailedError):
                call()
        for node in cluster.nodes:
            node.frozen = False


def test_timeout_of_a_hold_ends_detach_and_release() -> None:
    memory = MemoryCluster.isolated()
    with memory.client(timeout=86_400) as client:
        holds = [client.hold(name, ttl=86_400, timeout=1) for name in "ab"]
        lease, _ = (hold.acquire() for hold in holds)
        memory.set_available(False)
        with pytest.raises(CallFailedError):
            lease.detach(1)
        holds[1].release()
        memory.set_available(True)
        eventually(lambda: not any(client.inspect(name).token for name in "ab"))


def test_timeout_of_a_hold_can_be_longer(cluster: FakeCluster) -> None:
    cluster.script("Acquire", lambda _: threading.Event().wait(0.1) or None)
    with Client(cluster.endpoints, timeout=0.01) as client, client.hold("r", timeout=PATIENCE):
        pass
    assert cluster.resources("Release") == ["r"]
