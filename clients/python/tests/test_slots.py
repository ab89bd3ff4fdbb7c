import asyncio
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext
from typing import Any

import grpc
import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, fail, hang

from fencepost import (
    CallFailedError,
    Client,
    ClientClosedError,
    HoldCancelledError,
    InvalidArgumentError,
    NotAcquiredError,
    _prefix,
    _slot_watch,
    _slots,
)
from fencepost.testing import MemoryCluster

QUEUE = "s/slots/queue"
FULL = ["s/slots/0", "s/slots/1"]


def page(*suffixes: str, token: str = "") -> dict[str, Any]:
    grants = [{"resource": f"s/slots/{suffix}"} for suffix in suffixes]
    return {"grants": grants, "next_page_token": token}


@pytest.mark.parametrize(
    ("field", "value"),
    [("resource", "x" * 149), *[("slots", slots) for slots in [0, 65, 1.0, True, "2"]]],
)
def test_invalid_semaphore_names_the_field(field: str, value: object) -> None:
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold_slot(**{"resource": "x" * 148, "slots": 64, field: value})
    assert raised.value.field == field


def test_lowest_free_slot_of_all_pages_is_taken(cluster: FakeCluster, client: Client) -> None:
    cluster.script("List", page("0", "01", token="next"), page("2", "3/x"))
    cluster.script("Acquire", {"held": {"holder": "other"}})
    with client.hold_slot("s", 5) as lease:
        assert lease.resource == "s/slots/3"
    assert cluster.requests("List")[1].page_token == "next"
    assert cluster.resources("Acquire") == ["s/slots/1", "s/slots/3"]
    assert cluster.resources("Release") == ["s/slots/3"]


def test_newcomer_does_not_pass_the_queue(cluster: FakeCluster, client: Client) -> None:
    cluster.listed = [QUEUE]
    with pytest.raises(NotAcquiredError, match="s has no free slot"), client.hold_slot("s", 2):
        pass
    assert cluster.resources("Acquire") == []


def test_first_waiter_polls_and_survives_the_loss_of_the_queue_lock(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    def suspend(_: grpc.ServicerContext) -> dict[str, Any]:
        clock.advance(6)
        return page("0", "1")

    async def hold() -> None:
        async with client.hold_slot("s", 2, wait=PATIENCE) as lease:
            assert lease.resource == "s/slots/1"

    cluster.script("List", page("0", "1"), suspend, page("0", "queue"))
    asyncio.run(hold())
    queue, slot = cluster.requests("Acquire")
    assert (queue.resource, queue.ttl_ms, slot.ttl_ms, slot.wait_ms) == (QUEUE, 5000, 30_000, 0)
    assert queue.holder == slot.holder
    assert sorted(cluster.resources("Release")) == ["s/slots/1", QUEUE]


def test_wait_ends_with_one_warning_about_a_slot_beyond(
    cluster: FakeCluster, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.listed = [*FULL, "s/slots/02", "s/slots/2", "s/slots/64"]
    with pytest.raises(NotAcquiredError), client.hold_slot("s", 2, wait=0.001):
        pass
    assert len(cluster.requests("List")) >= 2
    client.close()
    assert [message.split()[0] for message in caplog.messages] == ["s/slots/2"]
    eventually(lambda: cluster.resources("Release") == [QUEUE])


@pytest.mark.parametrize("error", [HoldCancelledError, ClientClosedError])
def test_stopped_waiter_releases_the_queue_lock(
    cluster: FakeCluster,
    client: Client,
    background: Callable[..., Future[object]],
    error: type[Exception],
) -> None:
    cluster.listed = FULL
    hold = client.hold_slot("s", 2, wait=3600)
    entered = background(hold.acquire)
    cluster.await_calls("List", 2)
    (hold.cancel if error is HoldCancelledError else client.close)()
    assert isinstance(entered.exception(PATIENCE), error)
    assert cluster.resources("Release") == [QUEUE]


def test_failed_acquire_of_a_slot_ends_the_hold(cluster: FakeCluster, client: Client) -> None:
    cluster.script("List", page("queue", "0"))
    cluster.script("Acquire", None, fail("PERMISSION_DENIED"))
    with pytest.raises(CallFailedError), client.hold_slot("s", 2, wait=PATIENCE):
        pass
    client.close()
    assert cluster.resources("Withdraw") == ["s/slots/0"]
    assert cluster.resources("Release") == [QUEUE]


def test_slow_release_of_the_queue_lock_does_not_hold_back_the_slot(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_slots, "_QUEUE_RELEASE_SECONDS", 2 * PATIENCE)
    proceed = threading.Event()

    def release_slowly(_: grpc.ServicerContext) -> None:
        proceed.wait(2 * PATIENCE)

    cluster.script("List", page("queue", "0"))
    cluster.script("Release", release_slowly)
    started = time.monotonic()
    with client.hold_slot("s", 2, wait=PATIENCE):
        proceed.set()
    assert time.monotonic() - started < PATIENCE
    client.close()
    assert set(cluster.resources("Release")) == {"s/slots/0", QUEUE}


@pytest.mark.parametrize("is_async", [False, True])
def test_end_of_the_hold_waits_briefly_for_the_release_of_the_queue_lock(
    cluster: FakeCluster, client: Client, is_async: bool
) -> None:
    proceed = threading.Event()

    def release_slowly(_: grpc.ServicerContext) -> None:
        proceed.wait(PATIENCE)

    def work() -> float:
        cluster.await_calls("Release")
        return time.monotonic()

    async def hold_async() -> float:
        async with hold:
            return work()

    cluster.script("List", page("queue", "0"))
    cluster.script("Release", release_slowly)
    hold = client.hold_slot("s", 2, wait=PATIENCE)
    if is_async:
        work_ended = asyncio.run(hold_async())
    else:
        with hold:
            work_ended = work()
    waited = time.monotonic() - work_ended
    proceed.set()
    assert 0.9 < waited < PATIENCE / 2


@pytest.mark.parametrize(
    ("reason", "effect", "is_acquired"),
    [("LIMIT", "none", True), ("LIMIT", "unknown", False), ("DISK_FULL", "none", False)],
)
def test_waiter_behind_others_outlasts_only_a_limit_without_effect(
    cluster: FakeCluster, client: Client, reason: str, effect: str, is_acquired: bool
) -> None:
    def look_once_queued(_: grpc.ServicerContext) -> None:
        cluster.await_calls("Acquire")

    cluster.script("List", page("queue", "0"), look_once_queued)
    cluster.script("Acquire", hang, fail("RESOURCE_EXHAUSTED", reason, effect=effect))
    outcome = nullcontext() if is_acquired else pytest.raises(CallFailedError, match="EXHAUSTED")
    with outcome, client.hold_slot("s", 2, wait=PATIENCE):
        assert cluster.resources("Acquire") == [QUEUE, "s/slots/0", "s/slots/0"]


def test_caller_that_keeps_losing_races_queues(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", *[{"held": {"holder": "other"}}] * 4)
    with client.hold_slot("s", 64, wait=PATIENCE):
        tried = cluster.resources("Acquire")
    assert (tried[0], tried[4:]) == ("s/slots/0", [QUEUE, "s/slots/0"])
    # Three random slots are all the lowest one in 1 of 262,144 runs.
    assert tried[1:4] != ["s/slots/0"] * 3


def test_list_outlasts_the_timeout_during_a_wait(cluster: FakeCluster) -> None:
    cluster.script("List", fail("RESOURCE_EXHAUSTED", retry_after_ms="2100"))
    with Client(cluster.endpoints, timeout=2) as client, client.hold_slot("s", 2, wait=PATIENCE):
        assert len(cluster.requests("List")) == 2


@pytest.fixture
def _no_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_slot_watch, "POLL_INTERVAL", 3600)
    monkeypatch.setattr(_slot_watch, "_WATCHED_POLL_INTERVAL", 3600)


@pytest.mark.usefixtures("_no_polling")
@pytest.mark.parametrize("loses_race", [False, True])
def test_first_waiter_tries_a_freed_slot_without_a_list(
    cluster: FakeCluster, client: Client, loses_race: bool
) -> None:
    changes = [("SUPERSEDED", 0), ("GRANTED", 0), ("RELEASED", 2), ("EXPIRED", 1)]
    events = [{"kind": f"WATCH_EVENT_KIND_{k}", "resource": f"s/slots/{n}"} for k, n in changes]
    ended = threading.Event()
    cluster.after_watch = hang

    def report(context: grpc.ServicerContext) -> dict[str, Any]:
        context.add_callback(ended.set)
        return {"events": events}

    cluster.script("Watch", report)
    cluster.script("List", page("0", "1"), page("0", "1", "queue"))
    cluster.script("Inspect", *[{"position": 2}] * 100)
    cluster.script("Acquire", None, {"held": {"holder": "other"}} if loses_race else None)
    with client.hold_slot("s", 2, wait=PATIENCE):
        assert ended.wait(PATIENCE)
    assert cluster.resources("Acquire") == [QUEUE, "s/slots/1"] + ["s/slots/0"] * loses_race
    assert len(cluster.requests("List")) == 2 + loses_race
    (watch,) = cluster.requests("Watch")
    assert (watch.prefix, watch.after.index) == ("s/slots/", cluster.applied_index)


@pytest.mark.parametrize("step", [fail("PERMISSION_DENIED"), fail("UNAVAILABLE"), hang, None])
def test_waiter_polls_quietly_without_a_working_watch(
    cluster: FakeCluster,
    client: Client,
    background: Callable[..., Future[object]],
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    step: object,
) -> None:
    monkeypatch.setattr(_slot_watch, "_WATCHED_POLL_INTERVAL", 3600)
    cluster.listed = FULL
    cluster.script("Watch", step)
    entered = background(client.hold_slot("s", 2, wait=3600).acquire)
    cluster.await_calls("Watch")
    cluster.await_calls("List", 4)
    cluster.listed = []
    entered.result(PATIENCE)
    (watch,) = cluster.calls["Watch"]
    assert cluster.calls["List"][-1].node is watch.node
    assert not caplog.messages


@pytest.mark.usefixtures("_no_polling")
def test_watch_in_memory_reports_an_expiry(background: Callable[..., Future[object]]) -> None:
    with MemoryCluster.isolated().client() as client:
        client.hold_slot("s", 1).acquire().detach(keep=0.3)
        hold = client.hold_slot("s", 1, wait=3600)
        assert background(hold.acquire).result(PATIENCE)
        hold.release()


@pytest.mark.usefixtures("_no_polling")
def test_waiter_behind_enough_callers_of_its_client_only_queues(
    cluster: FakeCluster, client: Client, background: Callable[..., Future[object]]
) -> None:
    def wait_out(_: grpc.ServicerContext) -> dict[str, Any]:
        time.sleep(0.3)  # Three of the shortest pauses.
        return {"left": {"how": "LEFT_HOW_WAITED_OUT"}}

    cluster.listed = ["s/slots/0"]
    cluster.script("Acquire", None, wait_out)
    first = client.hold_slot("s", 1, wait=3600)
    entered = background(first.acquire)
    cluster.await_calls("Watch")
    cluster.calls.clear()
    with pytest.raises(NotAcquiredError):
        client.hold_slot("s", 1, wait=PATIENCE).acquire()
    assert cluster.requests("List") == cluster.requests("Inspect") == []

    # Callers that have left no longer count.
    first.cancel()
    assert isinstance(entered.exception(PATIENCE), HoldCancelledError)
    cluster.listed = []
    with client.hold_slot("s", 1, wait=PATIENCE):
        assert cluster.resources("Acquire") == [QUEUE, "s/slots/0"]
    assert not cluster.requests("Watch")


def test_pause_grows_with_the_callers_ahead(
    cluster: FakeCluster, client: Client, background: Callable[..., Future[object]]
) -> None:
    cluster.listed = [*FULL, QUEUE]
    cluster.script("Acquire", hang)
    cluster.script("Inspect", {"position": 10})
    background(client.hold_slot("s", 2, wait=3600).acquire)
    cluster.await_calls("Inspect", 2)
    first, second, *_ = cluster.calls["Inspect"]
    assert second.time - first.time >= 0.49


def test_caller_in_a_burst_queues_after_one_lost_race(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_slots, "_BURST_PER_SLOT", 0)
    cluster.script("Acquire", {"held": {"holder": "other"}})
    with client.hold_slot("s", 1, wait=PATIENCE):
        assert cluster.resources("Acquire") == ["s/slots/0", QUEUE, "s/slots/0"]


def test_waiter_beyond_the_limit_of_watches_polls(
    cluster: FakeCluster,
    client: Client,
    background: Callable[..., Future[object]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_prefix, "_WATCHES_MAX", 1)
    cluster.listed = [f"{name}/slots/0" for name in "stu"]
    cluster.script("Watch", hang)
    first = client.hold_slot("s", 1, wait=3600)
    entered = background(first.acquire)
    cluster.await_calls("Watch")
    background(client.hold_slot("t", 1, wait=3600).acquire)
    eventually(lambda: sum(each.prefix == "t/slots/" for each in cluster.requests("List")) >= 4)

    first.cancel()
    assert isinstance(entered.exception(PATIENCE), HoldCancelledError)
    background(client.hold_slot("u", 1, wait=3600).acquire)
    cluster.await_calls("Watch", 2)
    assert [watch.prefix for watch in cluster.requests("Watch")] == ["s/slots/", "u/slots/"]
