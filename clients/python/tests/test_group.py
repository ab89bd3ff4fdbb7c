import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, granted, hang

from fencepost import (
    Client,
    ClientClosedError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _clock,
)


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
