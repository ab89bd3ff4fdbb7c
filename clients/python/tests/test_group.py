import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, fail, granted, hang

from fencepost import (
    CallFailedError,
    Client,
    ClientClosedError,
    Event,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _clock,
    _group,
)
from fencepost.testing import MemoryCluster
from fencepost.v1 import issuer_pb2 as pb


@pytest.mark.parametrize(
    ("field", "resources"),
    [
        *[("resources", value) for value in ["ab", b"ab", None, [], list(map(str, range(65)))]],
        ("resource", ["a", "b "]),
        ("resource", [["a"]]),
    ],
)
def test_invalid_group_names_the_field(field: str, resources: Any) -> None:
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold_all(resources)
    assert raised.value.field == field


def test_group_is_sorted_by_bytes_and_shares_one_wait(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", lambda _: time.sleep(0.2))
    with client.hold_all(["🔒", "\uff5e", "a"] * 30, wait=0.2) as group:
        assert list(group) == cluster.resources("Acquire") == ["a", "\uff5e", "🔒"]
        assert group["a"].resource == "a"
        group.check()
    assert [request.wait_ms for request in cluster.requests("Acquire")[1:]] == [0, 0]
    assert sorted(cluster.resources("Release")) == list(group)
    with pytest.raises(LeaseLostError):
        group.check()


@pytest.mark.parametrize(
    ("outcome", "error"),
    [({"held": {"holder": "x"}}, NotAcquiredError), (fail("PERMISSION_DENIED"), CallFailedError)],
)
def test_failed_group_has_released_everything(
    cluster: FakeCluster, client: Client, outcome: object, error: type[Exception]
) -> None:
    cluster.script("Acquire", None, outcome)
    with pytest.raises(error), client.hold_all(["a", "b", "c"]):
        pass
    assert cluster.resources("Release") == ["a"]


@pytest.mark.parametrize("error", [HoldCancelledError, ClientClosedError, NotAcquiredError])
def test_cancellation_closing_and_an_earlier_loss_end_the_wait(
    cluster: FakeCluster,
    client: Client,
    clock: Clock,
    background: Callable[..., Future[object]],
    error: type[Exception],
) -> None:
    cluster.script("Acquire", None, hang)
    hold = client.hold_all(["a", "b"], wait=3600)
    entered = background(hold.acquire)
    cluster.await_calls("Acquire", 2)
    causes = {HoldCancelledError: hold.cancel, ClientClosedError: client.close}
    causes.get(error, lambda: clock.advance(60))()
    assert isinstance(entered.exception(PATIENCE), error)
    assert (cluster.resources("Withdraw"), cluster.resources("Release")) == (["b"], ["a"])


def test_cancelled_task_has_released_everything(cluster: FakeCluster, client: Client) -> None:
    async def cancel() -> None:
        task = asyncio.create_task(client.hold_all(["a", "b"], wait=3600).__aenter__())
        await asyncio.to_thread(cluster.await_calls, "Acquire", 2)
        task.cancel()
        await task

    cluster.script("Acquire", None, hang)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(cancel())
    assert (cluster.resources("Withdraw"), cluster.resources("Release")) == (["b"], ["a"])


def test_lost_group_notifies_once_and_renews_its_other_leases(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    losses: list[LeaseLostError] = []

    async def hold() -> None:
        async with client.hold_all(["a", "b", "c"]) as group:
            group.on_lost(losses.append)
            clock.advance(15)
            await asyncio.to_thread(eventually, lambda: group["c"]._grant.sent == _clock.now())
            with pytest.raises(LeaseLostError):
                group.check()
            group["c"].check()
            assert cluster.resources("Release") == []

    cluster.script("Acquire", granted(lease_ms=1000), granted(lease_ms=1000))
    with pytest.raises(LeaseLostError):
        asyncio.run(hold())
    assert len(losses) == 1
    assert len(cluster.resources("Release")) == 3


def test_revocation_at_the_release_is_a_loss(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Release", None, {"ended": {"how": pb.ENDED_HOW_REVOKED}})
    with pytest.raises(LeaseLostError, match="revoked"), client.hold_all(["a", "b"]):
        pass


def test_others_are_tried_at_once_and_withdrawn_after_a_cancellation(
    cluster: FakeCluster, client: Client, background: Callable[..., Future[object]]
) -> None:
    cluster.script("Acquire", None, hang, hang)
    hold = client.hold_all(["a", "b", "c"], wait=3600)
    entered = background(hold.acquire)
    cluster.await_calls("Acquire", 3)
    hold.cancel()
    assert isinstance(entered.exception(PATIENCE), HoldCancelledError)
    assert [request.wait_ms > 0 for request in cluster.requests("Acquire")] == [True, False, False]
    assert sorted(cluster.resources("Withdraw")) == ["b", "c"]
    assert cluster.resources("Release") == ["a"]


def test_waiter_gives_back_later_resources_without_events_or_a_minimum_hold(
    background: Callable[..., Future[Any]],
) -> None:
    memory = MemoryCluster.isolated()
    events: list[Event] = []
    occupied = memory.occupy("c")
    with memory.client(listener=events.append) as client:
        hold = client.hold_all(list("abcd"), wait=3600, at_least=600, keep_after_failure=True)
        entered = background(hold.acquire)
        eventually(lambda: client.inspect("c").waiters)
        assert [name for name in "abd" if client.inspect(name).token] == ["a", "b"]
        memory.revoke("c")
        group = entered.result(PATIENCE)
        # The third token went to the try of "d".
        assert [lease.token - occupied for lease in group.values()] == [1, 2, 4, 5]
        eventually(lambda: len(events) >= 4)
        assert [(e.kind, e.resource) for e in events] == [("acquired", name) for name in "abcd"]
        hold.release()


def test_tries_beyond_a_quota_are_repeated_in_order(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", None, *[fail("RESOURCE_EXHAUSTED", "LIMIT", effect="none")] * 2)
    with client.hold_all(["a", "b", "c"], wait=PATIENCE):
        assert cluster.resources("Acquire")[3:] == ["b", "c"]


def test_try_outlasts_the_timeout_during_a_wait(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", None, fail("UNAVAILABLE", retry_after_ms="200"))
    with client.hold_all(["a", "b", "c"], wait=PATIENCE, timeout=0.1):
        assert [request.wait_ms for request in cluster.requests("Acquire")[1:]] == [0, 0, 0]


def test_hold_fails_if_it_cannot_give_a_resource_back(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    try_resource = _group._GroupHolding._try

    # The tries reach the node in any order, so its script cannot refuse a certain one.
    async def refuse_b(holding: Any, part: Any) -> object:
        return None if part.resource == "b" else await try_resource(holding, part)

    monkeypatch.setattr(_group._GroupHolding, "_try", refuse_b)
    cluster.script("Release", fail("PERMISSION_DENIED"))
    with pytest.raises(CallFailedError, match="the release of c"):
        client.hold_all(["a", "b", "c"], wait=PATIENCE).acquire()
    assert cluster.resources("Acquire") == ["a", "c"]
    eventually(lambda: "a" in cluster.resources("Release"))
