"""A holder knows how much time it has, and hears when its lease runs out."""

import asyncio
import math
import pickle
import threading
from datetime import timedelta
from queue import Queue

import pytest
from helpers import PATIENCE

from fencepost import InvalidArgumentError


def notices_of(held, notice):
    """Returns a queue that gets the remaining time at each notice."""
    notices = Queue()
    held.running_out(notice, lambda: notices.put(held.remaining()))
    return notices


def await_callbacks(client):
    """Waits until a callback has run that became due after all earlier ones."""
    notices_of(client.hold("tick", at_most=0.3).acquire(), 0).get(timeout=PATIENCE)


def test_remaining_follows_the_deadline_and_the_maximum(client):
    with client.hold("r", ttl=600) as lease:
        assert 590 < lease.remaining() <= 599.9
        lease.move_at_most(70)
        assert 60 < lease.remaining() <= 70
    assert lease.remaining() == 0


def test_notice_in_an_outage_is_no_loss(memory, client):
    with client.hold("r", ttl=8) as lease:
        notices = notices_of(lease, 4)
        memory.set_available(False)
        assert 0 < notices.get(timeout=PATIENCE) <= 4
        memory.set_available(True)


def test_notice_comes_at_once_if_it_is_due_or_the_lease_is_lost(memory, client):
    lease = client.hold("r", ttl=3000, at_most=600).acquire()
    assert notices_of(lease, 900).get(timeout=PATIENCE) > 0
    notices = notices_of(lease, 0)
    memory.revoke("r")
    assert notices.get(timeout=PATIENCE) == 0
    for ended in (lease, pickle.loads(pickle.dumps(lease))):
        assert notices_of(ended, 1).get(timeout=PATIENCE) == 0


def test_group_has_one_maximum_and_gives_one_notice(client):
    with client.hold_all(["a", "b", "c"], ttl=600) as group:
        notices = notices_of(group, 200)
        await_callbacks(client)
        assert notices.empty()
        group["b"].move_at_most(100)
        assert all(lease.remaining() <= 100 for lease in group.values())
        notices.get(timeout=PATIENCE)
    assert notices.empty()


@pytest.mark.parametrize("end", ["release", "detach", "cancel"])
def test_no_notice_follows_the_end(client, end):
    hold, noticed = client.hold("r"), threading.Event()
    lease = hold.acquire()
    cancel = lease.running_out(10, noticed.set)
    if end == "cancel":
        cancel()
        lease.move_at_most(0)
    else:
        hold.release() if end == "release" else lease.detach(keep=60)
        lease.running_out(10, noticed.set)
    await_callbacks(client)
    assert not noticed.is_set()


def test_async_block_gets_the_notice_in_its_loop(client):
    async def work():
        noticed = asyncio.Future()
        async with client.hold("r", ttl=600, at_most=100) as lease:
            lease.running_out(
                timedelta(seconds=200), lambda: noticed.set_result(threading.current_thread())
            )
            assert await asyncio.wait_for(noticed, PATIENCE) is threading.current_thread()

    asyncio.run(work())


@pytest.mark.parametrize(("ttl", "most"), [(6, 3.4), (30, 18.9)])
def test_notice_that_a_healthy_lease_would_give_is_refused(client, ttl, most):
    with client.hold("r", ttl=ttl) as lease:
        lease.running_out(most, lambda: None)
        for notice in [most + 0.01, -1, math.nan, "1", None]:
            with pytest.raises(InvalidArgumentError, match=f"TTL allows up to {most} s") as caught:
                lease.running_out(notice, lambda: None)
            assert caught.value.field == "notice"
        with pytest.raises(InvalidArgumentError, match="callback"):
            lease.running_out(0, asyncio.Event().wait)
