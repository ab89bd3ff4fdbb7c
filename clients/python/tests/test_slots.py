from collections.abc import Callable
from concurrent.futures import Future

import pytest
from fake_cluster import PATIENCE, FakeCluster, eventually, hang

from fencepost import (
    Client,
    HoldCancelledError,
    InvalidArgumentError,
    _prefix,
    _slot_watch,
)
from fencepost.testing import MemoryCluster


@pytest.mark.parametrize(
    ("field", "value"),
    [("resource", "x" * 149), *[("slots", slots) for slots in [0, 65, 1.0, True, "2"]]],
)
def test_invalid_semaphore_names_the_field(field: str, value: object) -> None:
    with pytest.raises(InvalidArgumentError) as raised:
        Client().hold_slot(**{"resource": "x" * 148, "slots": 64, field: value})
    assert raised.value.field == field


@pytest.fixture
def _no_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_slot_watch, "POLL_INTERVAL", 3600)
    monkeypatch.setattr(_slot_watch, "_WATCHED_POLL_INTERVAL", 3600)


@pytest.mark.usefixtures("_no_polling")
def test_watch_in_memory_reports_an_expiry(background: Callable[..., Future[object]]) -> None:
    with MemoryCluster.isolated().client() as client:
        client.hold_slot("s", 1).acquire().detach(keep=0.3)
        hold = client.hold_slot("s", 1, wait=3600)
        assert background(hold.acquire).result(PATIENCE)
        hold.release()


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
