import asyncio
import threading
from contextlib import closing, suppress
from functools import partial

import pytest
from fake_cluster import PATIENCE, TOKEN, eventually, fail

from fencepost import (
    Client,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _events,
    _slots,
    _threads,
)
from fencepost.guard import Fence
from fencepost.testing import MemoryCluster


@pytest.fixture
def heard(monkeypatch):
    """The events, which are complete when the client has closed."""
    monkeypatch.setattr(_threads, "_FLUSH_SECONDS", PATIENCE)
    return []


@pytest.fixture
def client(cluster, heard):
    with Client(cluster.endpoints[:1], timeout=PATIENCE, listener=heard.append) as client:
        yield client


@pytest.fixture
def memory(clock):
    return MemoryCluster.isolated()


def summary(events):
    return [f"{event.kind} {event.resource}" for event in events]


@pytest.mark.parametrize("limits", [{}, {"at_least": 20}, {"ttl": 30, "at_most": 13}])
def test_life_of_a_lease(cluster, client, clock, heard, limits):
    cluster.script("Renew", fail("UNAVAILABLE"), lambda _: clock.advance(2))
    with client, client.hold("r", **limits):
        clock.advance(10)
        eventually(lambda: len(heard) == 3)
    assert [event.kind for event in heard] == ["acquired", "renewal_failed", "renewed", "released"]
    assert [event.duration for event in heard[1:]] == pytest.approx([19.9, 17.9, 12])
    assert [event.error and event.error.code for event in heard] == [None, 14, None, None]
    assert {(event.resource, event.token, event.ttl) for event in heard} == {("r", TOKEN, 30)}


@pytest.mark.parametrize("cause", ["revoked", "maximum", "in time", "closed"])
def test_loss_is_the_only_end(memory, clock, heard, cause):
    client = memory.client(listener=heard.append)
    with client, suppress(LeaseLostError), client.elect("r", at_most=60):
        actions = {
            "revoked": partial(memory.revoke, "r"),
            "maximum": partial(clock.advance, 60),
            "in time": partial(clock.advance, 30),
            "closed": client.close,
        }
        actions[cause]()
        eventually(lambda: len(heard) == 2)
    assert summary(heard) == ["acquired r", "lost r"]
    assert cause in str(heard[1].error)


def test_cancelled_task_has_not_acquired(memory, heard):
    async def main():
        async with memory.client(listener=heard.append) as client:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.elect("r").__aenter__(), 0.05)

    memory.occupy("r")
    asyncio.run(main())
    assert summary(heard) == ["not_acquired r"]
    assert isinstance(heard[0].error, HoldCancelledError)


def test_hold_that_was_cancelled_before_its_start_has_not_acquired(cluster, client, heard):
    hold = client.hold("r")
    hold.cancel()
    with client, pytest.raises(HoldCancelledError), hold:
        pass
    assert summary(heard) == ["not_acquired r"]
    assert isinstance(heard[0].error, HoldCancelledError)
    assert not cluster.calls


def test_slot_that_is_lost_before_its_block_was_not_acquired(
    cluster, client, clock, heard, monkeypatch
):
    clean_up = _slots.Acquisition.clean_up

    def clean_up_after_a_suspend(part):
        clock.advance(60)
        return clean_up(part)

    monkeypatch.setattr(_slots.Acquisition, "clean_up", clean_up_after_a_suspend)
    cluster.listed = ["s/slots/queue"]
    with client, pytest.raises(NotAcquiredError), client.hold_slot("s", 1, wait=PATIENCE):
        pass
    assert summary(heard) == ["not_acquired s"]
    assert heard[0].error.resource == "s"


def test_events_that_race_with_the_end_are_not_delivered(heard):
    with closing(_events.EventQueue(heard.append)) as events:
        lease = _events.LeaseEvents(events, Fence(token=1, resource="r"), 30)
        for kind in ("released", "renewed", "released"):
            lease.emit(kind, 1)
    assert summary(heard) == ["released r"]


def test_bad_listener_delays_neither_renewals_nor_closing(cluster, clock, caplog, monkeypatch):
    monkeypatch.setattr(_events, "_QUEUE_MAX", 3)
    monkeypatch.setattr(_threads, "_FLUSH_SECONDS", 0.01)
    heard, proceed = [], threading.Event()

    def listener(event):
        heard.append(event)
        proceed.wait()
        raise SystemExit

    with Client(cluster.endpoints, timeout=PATIENCE, listener=listener) as client, client.hold("r"):
        eventually(lambda: heard)
        with client.hold_all(list("abcde")):
            clock.advance(10)
            cluster.await_calls("Renew")
    assert client._runtime.close().is_done()
    proceed.set()
    eventually(lambda: "fencepost-events" not in {t.name for t in threading.enumerate()})
    eventually(lambda: "dropped" in caplog.text)
    assert summary(heard) == [f"acquired {name}" for name in "rabc"]
    assert sorted(caplog.messages) == [
        "the listener has failed",
        "the listener is too slow; events are dropped",
    ]


def test_listener_can_use_and_close_the_client(memory, monkeypatch):
    monkeypatch.setattr(_threads, "_FLUSH_SECONDS", 0.01)
    seen = []

    def listener(event):
        if event.kind == "acquired":
            seen.append(client.inspect("r").token)
            client.close()
        seen.append(event.kind)

    client = memory.client(timeout=2 * PATIENCE, listener=listener)
    with pytest.raises(LeaseLostError, match="closed"), client.hold("r") as lease:
        eventually(lambda: lease.remaining() == 0)
    eventually(lambda: seen == [lease.token, "acquired", "lost"])


class AsyncListener:
    async def __call__(self, event):
        raise AssertionError(event)


@pytest.mark.parametrize("listener", [AsyncListener(), partial(asyncio.sleep), asyncio.sleep, 1])
def test_unusable_listener_is_refused(memory, listener):
    with pytest.raises(InvalidArgumentError, match="invalid listener"):
        memory.client(listener=listener)


def test_listener_that_returns_a_coroutine_is_logged(memory, caplog):
    with memory.client(listener=lambda event: AsyncListener()(event)) as client, client.hold("r"):
        eventually(lambda: "invalid listener: must not be async" in caplog.text)
