"""An unavailable cluster in memory, and how a listener tells an outage from a busy lock."""

import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from queue import Queue
from typing import Any

import pytest
from fake_cluster import PATIENCE, FakeCluster, eventually, fail

from fencepost import (
    CallFailedError,
    Client,
    Event,
    LeaseLostError,
    NotAcquiredError,
    _cleanup,
    _clock,
)
from fencepost._wait import Wait
from fencepost.guard import Fence
from fencepost.testing import MemoryCluster
from fencepost.v1 import issuer_pb2 as pb

Background = Callable[..., Future[Any]]


@pytest.fixture
def memory(monkeypatch: pytest.MonkeyPatch) -> MemoryCluster:
    monkeypatch.setattr(_cleanup, "_CLOSE_SECONDS_MIN", 0)
    return MemoryCluster.isolated()


def test_calls_fail_until_the_outage_ends(memory: MemoryCluster) -> None:
    events: Queue[Event] = Queue()
    memory.occupy("r")
    memory.set_available(False)
    with memory.client(timeout=0.05, listener=events.put) as client:
        calls: list[Callable[[], object]] = [
            client.hold("r").__enter__,
            client.hold_slot("r", 1, wait=0.01).__enter__,
            client.locked("r", skip_if_busy=True)(print),
            lambda: client.inspect("r"),
            lambda: client.admit(Fence(token=1, resource="r", issuer="memory")),
        ]
        for call in calls:
            with pytest.raises(CallFailedError) as caught:
                call()
            assert not caught.value.can_have_had_effect
    assert [events.get(timeout=PATIENCE).reason for _ in range(3)] == ["unavailable"] * 3
    memory.set_available(True)
    with memory.client() as client:
        assert client.inspect("r").token


@pytest.mark.parametrize(
    ("code", "reason"), [("UNAVAILABLE", "unavailable"), ("RESOURCE_EXHAUSTED", "other")]
)
def test_reason_of_a_failed_wait(cluster: FakeCluster, code: str, reason: str) -> None:
    events: Queue[Event] = Queue()
    # The pause is longer than the rest of the wait.
    cluster.script("Acquire", fail(code, retry_after_ms="999000"))
    client = Client(cluster.endpoints[0], timeout=PATIENCE, listener=events.put)
    with client, pytest.raises(CallFailedError), client.hold("r", wait=1):
        pass
    assert events.get(timeout=PATIENCE).reason == reason


def test_outage_ends_leases_and_the_wait_of_their_group(
    memory: MemoryCluster, clock: Any, background: Background
) -> None:
    events: list[Event] = []
    memory.occupy("b")
    with memory.client(listener=events.append) as client:
        entered = background(client.hold_all(["a", "b"], wait=PATIENCE).acquire)
        eventually(lambda: client.inspect("b").waiters)
        memory.set_available(False)
        clock.advance(10)
        eventually(lambda: "renewal_failed" in [event.kind for event in events])
        clock.advance(20)
        eventually(lambda: events[-1].reason == "unavailable")
        memory.set_available(True)
        assert isinstance(entered.exception(PATIENCE), CallFailedError)
    assert isinstance(events[-2].error, LeaseLostError)


def test_holder_waiter_and_watch_outlast_a_short_outage(
    memory: MemoryCluster, clock: Any, background: Background
) -> None:
    events: list[Event] = []
    with memory.client(listener=events.append) as client, client.holders("r") as holders:
        with client.hold("r"):
            next(holders)
            entered = background((term := client.elect("r")).acquire)
            eventually(lambda: client.inspect("r").waiters)
            memory.set_available(False)
            clock.advance(10)
            eventually(lambda: events and events[-1].kind == "renewal_failed")
            memory.set_available(True)
            eventually(lambda: events[-1].kind == "renewed" and client.inspect("r").waiters == 1)
        holder = next(holders)
        assert holder
        assert holder.token == entered.result(PATIENCE).token
        term.release()


def test_candidate_reports_each_timeout_and_logs_each_outage(
    memory: MemoryCluster, background: Background, caplog: pytest.LogCaptureFixture
) -> None:
    events: list[Event] = []

    def cause_outage(number: int) -> None:
        eventually(lambda: client.inspect("leader").waiters)
        assert hold._acquisition
        watch = hold._acquisition._parts[0].budget.outage
        eventually(lambda: watch and watch.began is None)
        count = len(events)
        memory.set_available(False)
        eventually(lambda: len(events) >= count + 3)
        eventually(lambda: caplog.text.count("cluster is unavailable") == number)
        memory.set_available(True)

    memory.occupy("leader")
    with memory.client(listener=events.append) as client:
        term = background((hold := client.elect("leader", timeout=0.05)).acquire)
        cause_outage(1)
        cause_outage(2)
        assert {(e.kind, e.reason) for e in events} == {("not_acquired", "unavailable")}
        memory.revoke("leader")
        term.result(PATIENCE).check()
        hold.release()


def wait_for_each_kind(
    memory: MemoryCluster, client: Client, background: Background, seconds: float
) -> list[Future[Any]]:
    for blocker in ("r", "s/slots/0", "c", "shared/exclusive", "exclusive/shared/7"):
        memory.occupy(blocker)
    holds: list[Any] = [
        client.hold("r", wait=seconds),
        client.hold_slot("s", 1, wait=seconds),
        client.hold_all(["a", "b", "c"], wait=seconds),
        client.hold_shared("shared", wait=seconds),
        client.hold_exclusive("exclusive", wait=seconds),
    ]
    return [background(hold.acquire) for hold in holds]


@pytest.mark.parametrize("begins_first", [False, True])
def test_wait_that_ends_in_an_outage_is_not_busy(
    memory: MemoryCluster, background: Background, begins_first: bool
) -> None:
    events: list[Event] = []
    memory.set_available(not begins_first)
    with memory.client(timeout=PATIENCE, listener=events.append) as client:
        holds = wait_for_each_kind(memory, client, background, 3)
        assert not wait(holds, 0.2).done
        memory.set_available(False)
        wait(holds, 4)
        memory.set_available(True)
        for hold in holds:
            with pytest.raises(CallFailedError, match="ended in an outage") as caught:
                hold.result(PATIENCE)
            assert caught.value.is_temporary
    assert [e.reason for e in events if e.kind == "not_acquired"] == ["unavailable"] * len(holds)


@pytest.mark.parametrize("seconds", [0, 4])
def test_lock_is_busy_after_a_short_outage(
    memory: MemoryCluster, background: Background, seconds: float
) -> None:
    memory.set_available(False)
    with memory.client(timeout=PATIENCE) as client:
        holds = wait_for_each_kind(memory, client, background, seconds)
        assert not wait(holds, 0.1).done
        memory.set_available(True)
        for hold in holds:
            assert isinstance(hold.exception(PATIENCE), NotAcquiredError)


@pytest.mark.parametrize(
    "outcome", [{"left": {"how": pb.LEFT_HOW_DETACHED}}, {"ended": {"how": pb.ENDED_HOW_EXPIRED}}]
)
def test_refusal_after_a_missed_turn_is_not_skipped(
    cluster: FakeCluster, client: Client, outcome: dict[str, Any]
) -> None:
    def outlast_the_wait(_: object) -> dict[str, Any]:
        time.sleep(0.02)
        return outcome

    cluster.script("Acquire", outlast_the_wait, {"held": {"holder": "b"}})
    with pytest.raises(CallFailedError, match="ended in an outage"):
        client.locked("r", wait=0.01, skip_if_busy=True)(print)()


def test_lock_is_busy_after_an_overload_that_outlasts_the_wait(
    cluster: FakeCluster, client: Client
) -> None:
    overload = fail("RESOURCE_EXHAUSTED", "OVERLOADED", effect="none", retry_after_ms="50")
    cluster.script("Acquire", overload, {"left": {"how": pb.LEFT_HOW_WAITED_OUT}})
    with pytest.raises(NotAcquiredError):
        client.hold("r", wait=0.01).acquire()


@pytest.mark.parametrize(
    ("seconds", "error"), [(599.9, NotAcquiredError), (600.1, CallFailedError)]
)
def test_outage_counts_only_if_it_lasts_until_the_end_of_the_wait(
    monkeypatch: pytest.MonkeyPatch, seconds: float, error: type[Exception]
) -> None:
    monkeypatch.setattr(_clock, "monotonic", lambda: 0)
    record = Wait(600)
    record.record_failure("no leader")
    record.record_answer(sent=seconds)
    assert isinstance(record.explain(NotAcquiredError("r", None)), error)
