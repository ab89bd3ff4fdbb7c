import asyncio
import copy
import pickle
import sqlite3
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from typing import Any, NamedTuple

import pytest
from fake_cluster import PATIENCE, TOKEN, FakeCluster, eventually, fail, granted

from fencepost import (
    CallFailedError,
    Client,
    Event,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _earlier_grants,
)
from fencepost.guard import GuardedTable
from fencepost.testing import MemoryCluster

Background = Callable[..., Future[Any]]

EARLIER = TOKEN - 1
THROTTLED = {"effect": "none", "retry_after_ms": "10"}


def grant(suffix: str, token: int) -> dict[str, Any]:
    return {"resource": f"s/{suffix}", "holder": f"holder-{token}", "token": {"value": token}}


def events(**tokens: int) -> dict[str, Any]:
    kinds = {f"WATCH_EVENT_KIND_{kind.upper()}": token for kind, token in tokens.items()}
    return {"events": [{"kind": kind, "token": {"value": token}} for kind, token in kinds.items()]}


class Side(NamedTuple):
    method: str
    read: str
    other: str  # a resource of the other side

    def hold(self, client: Client, resource: str = "s", **options: object) -> Any:
        return getattr(client, self.method)(resource, **options)

    def found(self, token: int = EARLIER) -> dict[str, Any]:
        """Returns a read in which the other side has this token."""
        other = grant(self.other, token)
        return {"grants": [other]} if self.read == "List" else {"grant": other}


SIDES = [Side("hold_shared", "Inspect", "exclusive"), Side("hold_exclusive", "List", "shared/255")]
both_sides = pytest.mark.parametrize("side", SIDES, ids=lambda side: side.method)


@pytest.fixture
def _no_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_earlier_grants, "_PAUSE_FIRST", 3600)
    monkeypatch.setattr(_earlier_grants, "_PAUSE_MAX", 3600)


def test_refusal_names_the_lowest_slot_holder_of_all_pages(
    cluster: FakeCluster, client: Client
) -> None:
    first = [grant("shared/01", 1), grant("shared/1", 4), grant("shared/256", 2)]
    cluster.script("List", {"grants": first, "next_page_token": "next"})
    cluster.script("List", {"grants": [grant("shared/9", 3)]})
    with pytest.raises(NotAcquiredError, match="holder-3") as refusal:
        client.hold_exclusive("s", at_least=60, keep_after_failure=True).acquire()
    assert (refusal.value.resource, refusal.value.holder) == ("s", "holder-3")
    assert cluster.resources("Release") == ["s/exclusive"]
    assert not cluster.calls["Watch"]


def test_last_short_attempt_does_not_hide_the_refusal(cluster: FakeCluster, client: Client) -> None:
    def time_out_late(call: object) -> None:
        time.sleep(1)
        fail("DEADLINE_EXCEEDED")(call)

    client.inspect("s")
    cluster.script("Acquire", fail("RESOURCE_EXHAUSTED", "LIMIT", **THROTTLED), time_out_late)
    with pytest.raises(CallFailedError, match="RESOURCE_EXHAUSTED") as caught:
        client.hold_exclusive("s", timeout=1).acquire()
    assert caught.value.is_temporary


@both_sides
@pytest.mark.usefixtures("_no_polling")
@pytest.mark.parametrize("is_reported", [False, True])
def test_expiry_starts_again_and_has_no_event(
    side: Side, cluster: FakeCluster, clock: Any, is_reported: bool
) -> None:
    heard: list[Event] = []
    cluster.script("Acquire", None, granted(token={"value": TOKEN + 2}))
    cluster.script(side.read, side.found())
    cluster.script("Watch", events(expired=TOKEN) if is_reported else lambda _: clock.advance(31))
    client = Client(cluster.endpoints, timeout=PATIENCE, listener=heard.append)
    with client, side.hold(client, wait=PATIENCE):
        assert [release.token for release in cluster.requests("Release")] == [TOKEN]
        assert len(cluster.calls[side.read]) == 2
    eventually(lambda: any(event.kind == "released" for event in heard))
    of_lock = [(event.kind, event.token) for event in heard if event.resource]
    assert of_lock == [("acquired", TOKEN + 2), ("released", TOKEN + 2)]


@both_sides
@pytest.mark.usefixtures("_no_polling")
def test_watch_in_memory_reports_an_end_that_a_grant_follows(
    side: Side, background: Background, monkeypatch: pytest.MonkeyPatch
) -> None:
    waiting = threading.Event()
    # The poll draws its first pause after the first read.
    monkeypatch.setattr(_earlier_grants, "uniform", lambda *_: waiting.set() or 1)  # type: ignore[func-returns-value]
    memory = MemoryCluster.isolated()
    memory.occupy(f"s/{side.other}")
    with memory.client() as client:
        entered = background((hold := side.hold(client, wait=3600)).acquire)
        assert waiting.wait(PATIENCE)
        memory.occupy(f"s/{side.other}")
        entered.result(PATIENCE).check()
        hold.release()


def test_exclusive_holder_is_alone_among_many_tasks() -> None:
    working: list[Side] = []

    async def work(client: Client, side: Side) -> None:
        async with side.hold(client, wait=PATIENCE):
            working.append(side)
            assert len(working) == 1 or SIDES[1] not in working
            await client.ainspect("s")  # The other tasks run meanwhile.
            working.remove(side)

    async def run() -> None:
        async with MemoryCluster.isolated().client() as client:
            await asyncio.gather(*(work(client, SIDES[n % 10 == 5]) for n in range(40)))

    asyncio.run(run())


def test_exclusive_lease_has_sorted_fences_and_can_be_copied(client: Client) -> None:
    with client.hold_exclusive("s") as lease:
        fences = lease.fences()
        copy.deepcopy(lease).check()
        assert pickle.loads(pickle.dumps(lease)).fences() == fences
    first = ["s/exclusive", "s/shared/0", "s/shared/1", "s/shared/10"]
    assert [fence.resource for fence in fences[:4]] == first
    assert [(fence.token, fence.issuer) for fence in fences] == [(TOKEN, "test")] * 257
    assert (lease.name, lease.remaining()) == ("s", 0)


def test_exclusive_lease_reports_its_maximum(client: Client) -> None:
    running_out, lost = threading.Event(), threading.Event()
    hold = client.hold_exclusive("s")
    lease = hold.acquire()
    lease.running_out(5, running_out.set)
    lease.on_lost(lambda _: lost.set())
    lease.move_at_most(4)
    assert running_out.wait(PATIENCE)
    lease.move_at_most(0)
    assert lost.wait(PATIENCE)
    with pytest.raises(LeaseLostError, match="maximum"):
        lease.check()


def test_exclusive_lease_gets_into_no_guard_with_one_mark(client: Client) -> None:
    table, advice = GuardedTable("t", dialect="sqlite"), "fenced transaction"
    with client.hold_exclusive("s") as lease, closing(sqlite3.connect(":memory:")) as db:
        for name in "token", "headers":
            with pytest.raises(AttributeError, match=advice):
                getattr(lease, name)
        with pytest.raises(InvalidArgumentError, match=advice):
            client.admit(lease)  # type: ignore[arg-type]
        with pytest.raises(InvalidArgumentError, match=advice):
            table.update(db.cursor(), key=1, token=lease, values={})  # type: ignore[arg-type]
