import asyncio
import copy
import pickle
import sqlite3
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing, nullcontext
from typing import Any, NamedTuple

import pytest
from fake_cluster import PATIENCE, TOKEN, FakeCluster, eventually, fail, granted, hang

from fencepost import (
    CallFailedError,
    Client,
    ClientClosedError,
    Event,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _earlier_grants,
)
from fencepost.guard import GuardedTable
from fencepost.testing import MemoryCluster

Background = Callable[..., Future[Any]]

EARLIER = TOKEN - 1
HELD = {"held": {"holder": "other"}}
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


@both_sides
def test_long_name_and_owner_are_refused(side: Side, client: Client) -> None:
    with pytest.raises(InvalidArgumentError, match=r"invalid resource: .*149"):
        side.hold(client, "x" * 150)
    with pytest.raises(InvalidArgumentError, match=r"invalid owner: .*order"):
        side.hold(client, "x" * 149, owner="job")


def test_shared_hold_has_no_minimum_and_no_ticket(client: Client) -> None:
    with pytest.raises(InvalidArgumentError, match=r"invalid at_least: .*shared"):
        client.hold_shared("s", at_least=1)  # type: ignore[arg-type]
    with client.hold_shared("s") as lease:
        with pytest.raises(InvalidArgumentError, match=r"invalid lease: .*order"):
            lease.detach(60)
        lease.check()


@both_sides
def test_hold_reads_once_after_its_grant_and_ignores_a_higher_token(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    cluster.script(side.read, side.found(TOKEN + 1))
    with side.hold(client, wait=PATIENCE):
        assert set(cluster.calls) == {"Status", "Acquire", side.read}
    (acquire,), (read,) = cluster.calls["Acquire"], cluster.calls[side.read]
    assert acquire.time < read.time


@both_sides
def test_only_the_first_read_and_its_retries_have_the_token_of_the_grant(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    cluster.script(side.read, fail("UNAVAILABLE"), side.found(), side.found())
    with side.hold(client, wait=PATIENCE):
        assert [read.after_token for read in cluster.requests(side.read)] == [TOKEN, TOKEN, 0, 0]


def test_each_page_of_the_first_read_has_the_token(cluster: FakeCluster, client: Client) -> None:
    cluster.script("List", {"next_page_token": "next"})
    with client.hold_exclusive("s"):
        assert [page.after_token for page in cluster.requests("List")] == [TOKEN, TOKEN]


def test_search_for_a_slot_has_no_token(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", HELD)
    with client.hold_shared("s"), client.hold_slot("t", 2):
        assert [read.after_token for read in cluster.requests("List")] == [0, 0]


def test_minimum_of_an_exclusive_hold_warns_once_for_each_client(
    caplog: pytest.LogCaptureFixture,
) -> None:
    for name in "s", "t":
        with MemoryCluster.isolated().client() as client:
            with pytest.raises(InvalidArgumentError):
                client.hold_exclusive("invalid", at_least=60, ttl=0)
            with (
                client.hold("plain", at_least=60),
                client.hold_exclusive("unlimited"),
                client.hold_exclusive(name, at_least=60),
                client.hold_exclusive("second", at_least=60) as lease,
            ):
                lease.check()
    assert caplog.messages == [
        f"the exclusive hold of {name} has a minimum hold, which blocks all shared holders for that"
        " time, even if this process dies while it waits: put the minimum hold on a separate plain"
        " lock, and take the exclusive side inside it"
        for name in ("s", "t")
    ]


@both_sides
def test_final_slash_warns_once(side: Side, caplog: pytest.LogCaptureFixture) -> None:
    async def hold_each(client: Client) -> None:
        for name in "a/b", "s/", "t/":
            async with side.hold(client, name) as lease:
                lease.check()

    with MemoryCluster.isolated().client() as client:
        with pytest.raises(InvalidArgumentError):
            side.hold(client, "invalid/", ttl=0)
        asyncio.run(hold_each(client))
    assert caplog.messages == [
        "the shared lock s/ ends with a slash, so it is a different lock from s: only access rules"
        " need the slash"
    ]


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


def test_caller_waits_for_a_free_slot_after_four_tries(
    cluster: FakeCluster, client: Client
) -> None:
    cluster.listed = [f"s/shared/{n}" for n in range(2, 256)]
    cluster.script("Acquire", *[HELD] * 4)
    with client.hold_shared("s", wait=PATIENCE):
        assert [r.wait_ms > 0 for r in cluster.requests("Acquire")] == [False] * 4 + [True]
        assert set(cluster.resources("Acquire")[1:]) == {"s/shared/0", "s/shared/1"}


def test_full_lock_is_busy_without_a_wait(cluster: FakeCluster, client: Client) -> None:
    cluster.listed = [f"s/shared/{n}" for n in range(256)]
    cluster.script("Acquire", HELD)
    with pytest.raises(NotAcquiredError, match=r"^s is busy: .* other"):
        client.hold_shared("s").acquire()


@both_sides
def test_event_ends_the_wait_during_a_read(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    def report(_: object) -> dict[str, Any]:
        cluster.await_calls(side.read, 2)
        return events(released=EARLIER)

    cluster.script(side.read, side.found(), hang)
    cluster.script("Watch", report)
    with side.hold(client, wait=PATIENCE):
        assert not cluster.calls["Renew"]
    (watch,) = cluster.requests("Watch")
    assert (watch.prefix, watch.after.index) == ("s/", cluster.applied_index)


@both_sides
def test_other_events_and_failed_reads_prove_nothing(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    cluster.script(side.read, side.found(), fail("UNAVAILABLE"), hang)
    cluster.script(
        "Watch", events(renewed=EARLIER, revocation_pending=EARLIER, released=EARLIER - 1)
    )
    # On a busy machine, the wait can end before the read fails.
    with pytest.raises((CallFailedError, NotAcquiredError), match=f"an outage|holder-{EARLIER}"):
        side.hold(client, wait=0.4).acquire()
    assert cluster.resources("Release") == cluster.resources("Acquire")


@both_sides
@pytest.mark.parametrize("is_revoked", [False, True])
def test_wait_that_a_read_ends_needs_a_renewal(
    side: Side, cluster: FakeCluster, client: Client, is_revoked: bool
) -> None:
    cluster.script(side.read, side.found(), side.found())
    cluster.script("Watch", fail("UNAVAILABLE"))
    if is_revoked:
        cluster.script("Renew", {"outcomes": [{"ended": {"how": "ENDED_HOW_REVOKED"}}]})
    with pytest.raises(LeaseLostError, match="revoked") if is_revoked else nullcontext():
        side.hold(client, wait=PATIENCE).acquire()
    assert (len(cluster.calls[side.read]), len(cluster.calls["Renew"])) == (3, 1)
    assert len(cluster.calls["Watch"]) <= 1


@both_sides
@pytest.mark.usefixtures("_no_polling")
def test_revocation_after_the_last_end_in_one_message_is_a_loss(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    cluster.script(side.read, side.found())
    cluster.script("Watch", events(released=EARLIER, revoked=TOKEN))
    with pytest.raises(LeaseLostError, match="revoked"):
        side.hold(client, wait=PATIENCE).acquire()


@both_sides
@pytest.mark.usefixtures("_no_polling")
def test_pending_revocation_of_the_own_grant_is_a_loss(
    side: Side, cluster: FakeCluster, client: Client
) -> None:
    cluster.script(side.read, side.found())
    cluster.script("Watch", events(released=EARLIER, revocation_pending=TOKEN))
    with pytest.raises(LeaseLostError, match="revoked"):
        side.hold(client, wait=PATIENCE).acquire()
    assert cluster.requests("Watch")[0].pending_revocations
    assert cluster.resources("Release") == cluster.resources("Acquire")


@pytest.mark.usefixtures("_no_polling")
def test_event_of_another_cluster_is_a_loss(cluster: FakeCluster, client: Client) -> None:
    def answer_as(cluster_id: str, fields: object) -> object:
        for node in cluster.nodes:
            node.cluster_id = cluster_id
        return fields

    cluster.script("Inspect", {"grant": grant("exclusive", EARLIER)})
    cluster.script("Watch", lambda _: answer_as("b" * 32, events(released=EARLIER)))
    cluster.script("Release", lambda _: answer_as("a" * 32, None))
    with pytest.raises(LeaseLostError, match="replaced"):
        client.hold_shared("s", wait=PATIENCE).acquire()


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
@pytest.mark.parametrize("good_reads", [0, 1])
def test_missing_right_names_the_rule(
    side: Side, cluster: FakeCluster, client: Client, good_reads: int
) -> None:
    cluster.script(side.read, *[side.found()] * good_reads, fail("PERMISSION_DENIED"))
    with pytest.raises(CallFailedError, match=r'read = \["s/"\]') as failure:
        side.hold(client, wait=PATIENCE).acquire()
    assert failure.value.code == 7
    assert cluster.resources("Release") == cluster.resources("Acquire")


@both_sides
@pytest.mark.usefixtures("_no_polling")
@pytest.mark.parametrize("error", [HoldCancelledError, ClientClosedError])
def test_stopped_waiter_leaves_no_grant_and_no_watch(
    side: Side, cluster: FakeCluster, client: Client, background: Background, error: type[Exception]
) -> None:
    ended = threading.Event()
    cluster.script(side.read, side.found())

    def watch(context: object) -> None:
        hang(context)
        ended.set()

    cluster.script("Watch", watch)
    hold = side.hold(client, wait=3600)
    entered = background(hold.acquire)
    cluster.await_calls("Watch")
    (hold.cancel if error is HoldCancelledError else client.close)()
    assert isinstance(entered.exception(PATIENCE), error)
    assert cluster.resources("Release") == cluster.resources("Acquire")
    assert ended.wait(PATIENCE)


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
