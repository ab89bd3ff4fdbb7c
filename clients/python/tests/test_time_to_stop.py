"""A holder knows how much time it has, and hears when its lease runs out."""

import asyncio
import math
import pickle
import threading
from datetime import timedelta
from queue import Queue
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, hang

from fencepost import (
    Client,
    InvalidArgumentError,
    Lease,
    LeaseGroup,
    LeaseLostError,
    _lease,
    _renewer,
)
from fencepost.testing import MemoryCluster


def notices_of(held: Lease | LeaseGroup, notice: float) -> Queue[float]:
    """Returns a queue that gets the remaining time at each notice."""
    notices: Queue[float] = Queue()
    held.running_out(notice, lambda: notices.put(held.remaining()))
    return notices


def await_tick(client: Client, clock: Clock) -> None:
    """Lets the client's timer see the present time, and a callback that it starts run."""
    lost = threading.Event()
    client.hold("tick", ttl=0.1).acquire().on_lost(lambda _: lost.set())
    clock.advance(0.1)
    assert lost.wait(PATIENCE)


def test_remaining_follows_the_deadline_and_the_maximum(client: Client, clock: Clock) -> None:
    with client.hold("r") as lease:
        clock.advance(5)
        assert lease.remaining() == pytest.approx(24.9)
        clock.advance(5)
        eventually(lambda: lease.remaining() == pytest.approx(29.9))
        lease.move_at_most(7)
        assert lease.remaining() == pytest.approx(7)
    assert lease.remaining() == 0


def test_group_has_the_time_of_its_shortest_lease(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    cluster.script("Acquire", lambda _: clock.advance(5))
    with client.hold_all(["a", "b"]) as group:
        assert group.remaining() == group["a"].remaining() == pytest.approx(24.9)
        assert group["b"].remaining() == pytest.approx(29.9)


def test_notice_comes_once_and_is_no_loss(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    proceed = threading.Event()
    cluster.script("Renew", lambda _: proceed.wait(PATIENCE) and None, hang)
    with client.hold("r") as lease:
        notices = notices_of(lease, 15)
        clock.advance(14)
        await_tick(client, clock)
        assert notices.empty()
        clock.advance(1)
        assert notices.get(timeout=PATIENCE) == pytest.approx(14.8)
        proceed.set()
        eventually(lambda: lease.remaining() > 20)
        clock.advance(20)
        await_tick(client, clock)
    assert notices.empty()


def test_notice_that_is_due_or_lost_needs_no_timer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_renewer.Renewer, "_tick", lambda _: None)
    cluster = MemoryCluster.isolated()
    with cluster.client() as client:
        lease = client.hold("r", ttl=3000, at_most=600).acquire()
        assert notices_of(lease, 900).get(timeout=PATIENCE) > 0
        notices = notices_of(lease, 0)
        cluster.revoke("r")
        assert notices.get(timeout=PATIENCE) == 0
        for ended in (lease, pickle.loads(pickle.dumps(lease))):
            assert notices_of(ended, 1).get(timeout=PATIENCE) == 0


def test_notice_moves_with_the_maximum(client: Client, clock: Clock) -> None:
    with client.hold("r", ttl=3000, at_most=100) as lease:
        notices = notices_of(lease, 50)
        lease.move_at_most(500)
        clock.advance(60)
        await_tick(client, clock)
        assert notices.empty()
        lease.move_at_most(40)
        assert notices.get(timeout=PATIENCE) == pytest.approx(40)


def test_group_gives_one_notice(client: Client, clock: Clock) -> None:
    with client.hold_all(["a", "b", "c"]) as group:
        notices = notices_of(group, 10)
        group.move_at_most(5)
        notices.get(timeout=PATIENCE)
        await_tick(client, clock)
    assert notices.empty()


@pytest.mark.parametrize("end", ["release", "detach", "cancel"])
def test_no_notice_follows_or_is_kept(client: Client, clock: Clock, end: str) -> None:
    hold, noticed = client.hold("r"), threading.Event()
    lease = hold.acquire()
    cancel = lease.running_out(10, noticed.set)
    if end == "cancel":
        cancel()
    else:
        hold.release() if end == "release" else lease.detach(keep=60)
        lease.running_out(10, noticed.set)
    assert not lease._grant.notices
    clock.advance(60)
    await_tick(client, clock)
    assert not noticed.is_set()


def test_blocked_callback_delays_no_renewal(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    entered, proceed = threading.Event(), threading.Event()

    def block() -> None:
        entered.set()
        proceed.wait(2 * PATIENCE)

    with client.hold("r", ttl=30, at_most=20) as lease:
        lease.running_out(15, block)
        clock.advance(6)
        assert entered.wait(PATIENCE)
        clock.advance(4)
        cluster.await_calls("Renew")
    proceed.set()


def test_notice_survives_a_memory_error(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_once() -> None:
        monkeypatch.setattr(_lease, "require_real_threads", lambda: None)
        raise MemoryError

    monkeypatch.setattr(_lease, "require_real_threads", fail_once)
    with client.hold("r") as lease:
        notices = notices_of(lease, 10)
        lease.move_at_most(5)
        assert notices.get(timeout=PATIENCE) == pytest.approx(5)


def test_async_block_gets_the_notice_in_its_loop(client: Client, clock: Clock) -> None:
    async def work() -> None:
        noticed: asyncio.Future[threading.Thread] = asyncio.Future()
        async with client.hold("r") as lease:
            lease.running_out(
                timedelta(seconds=5), lambda: noticed.set_result(threading.current_thread())
            )
            clock.advance(60)
            assert await asyncio.wait_for(noticed, PATIENCE) is threading.current_thread()

    with pytest.raises(LeaseLostError):
        asyncio.run(work())


@pytest.mark.parametrize(("ttl", "most"), [(0.3, 0.16), (6, 3.4), (30, 18.9)])
def test_notice_that_a_healthy_lease_would_give_is_refused(
    client: Client, ttl: float, most: float
) -> None:
    with client.hold("r", ttl=ttl) as lease:
        lease.running_out(most, lambda: None)
        invalid: list[Any] = [most + 0.01, -1, math.nan, "1", None]
        for notice in invalid:
            with pytest.raises(InvalidArgumentError, match=f"TTL of {ttl} s.* {most} s") as caught:
                lease.running_out(notice, lambda: None)
            assert caught.value.field == "notice"
        with pytest.raises(InvalidArgumentError, match="callback"):
            lease.running_out(0, asyncio.Event().wait)
