"""A node that is slow or recalls a waiter is not dead. Scripted failures stand for timeouts."""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any
from unittest.mock import Mock

import pytest
from fake_cluster import PATIENCE, FakeCluster, eventually, fail

from fencepost import (
    CallFailedError,
    Client,
    _budget,
    _call,
    _clock,
    _members,
    _node,
    _progress,
    _router,
    _slow_node,
    _window,
)
from fencepost._backoff import Backoff
from fencepost._node import AttemptError, Code

Background = Callable[..., Future[Any]]
Step = Callable[[Any], None]

RECALL = fail("UNAVAILABLE", "UNKNOWN_OUTCOME", effect="unknown", retry_after_ms="0")
OVERLOADED = fail("RESOURCE_EXHAUSTED", "OVERLOADED", effect="none", retry_after_ms="50")


def time_out(call: Any) -> None:
    """Has no error details, so the connection stays silent."""
    call.abort(Code.DEADLINE_EXCEEDED, "scripted timeout")


def time_out_while_busy(client: Client) -> Step:
    def step(call: Any) -> None:
        client.inspect("other")
        time_out(call)

    return step


@pytest.fixture(autouse=True)
def _patient_client(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps a stall of this process from changing what the client decides."""
    monkeypatch.setattr(_progress, "_COMPLETING_SECONDS", PATIENCE)
    monkeypatch.setattr(_router, "_AVOID_SECONDS", PATIENCE)
    monkeypatch.setattr(_call, "_FREE_RETRY_SECONDS", PATIENCE)


@pytest.fixture
def client(cluster: FakeCluster) -> Iterator[Client]:
    """Calls the first node, which leads."""
    cluster.leader = cluster.endpoints[0]
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield client


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The monotonic clock, for tests without a client."""
    now = [0.0]
    monkeypatch.setattr(_clock, "monotonic", lambda: now[0])
    return now


@pytest.fixture
def _no_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_slow_node, "_RETRIES_MAX", 0)


def route(cluster: FakeCluster, method: str) -> list[int]:
    return [cluster.nodes.index(call.node) for call in cluster.calls[method]]


def calls_of(client: Client) -> _call.Calls:
    (worker,) = client._runtime._workers.values()
    return worker.services.calls


def hold(client: Client, wait: float = 0) -> None:
    with client.hold("r", wait=wait):
        pass


@pytest.mark.usefixtures("_no_retries")
def test_recall_is_repeated_at_once_and_moves_no_call(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_router, "_RECALL_SECONDS_MIN", 0)
    monkeypatch.setattr(Backoff, "_fail", lambda *_: 2 * PATIENCE)
    cluster.script("Acquire", RECALL, RECALL)
    hold(client, wait=1)
    assert route(cluster, "Acquire") + route(cluster, "Release") == [0] * 4
    assert [request.attempt for request in cluster.requests("Acquire")] == [1, 2, 3]


def test_recalled_waiter_stays_at_its_node_after_other_calls_have_moved(
    cluster: FakeCluster, client: Client
) -> None:
    def move_and_recall(call: Any) -> None:
        cluster.leader = cluster.endpoints[1]
        client.inspect("other")
        RECALL(call)

    cluster.script("Acquire", move_and_recall)
    hold(client, wait=PATIENCE)
    assert route(cluster, "Acquire") == [0, 0]


def test_early_recalls_do_not_spin(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_router, "_RECALL_SECONDS_MIN", PATIENCE)
    cluster.script("Acquire", *[RECALL] * 5)
    hold(client, wait=PATIENCE)
    assert route(cluster, "Acquire") == [0] * 6
    assert cluster.calls["Acquire"][5].time - cluster.calls["Acquire"][0].time >= 0.15


def test_unknown_outcome_without_a_delay_is_a_failure(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", fail("UNAVAILABLE", "UNKNOWN_OUTCOME", effect="unknown"))
    hold(client, wait=PATIENCE)
    assert route(cluster, "Acquire") == [0, 1]


def test_excused_timeout_keeps_the_node_for_new_work(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Acquire", time_out_while_busy(client))
    hold(client)
    assert route(cluster, "Acquire") + route(cluster, "Release") == [0, 0, 0]


@pytest.mark.parametrize("case", ["completed before the attempt", "completed long ago"])
def test_timeout_is_not_excused(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    client.inspect("r")
    step = time_out_while_busy(client)
    if case == "completed before the attempt":
        step = time_out
    else:
        monkeypatch.setattr(_progress, "_COMPLETING_SECONDS", 0)
    cluster.script("Acquire", step)
    hold(client)
    assert route(cluster, "Acquire") == [0, 1]


@pytest.mark.parametrize(("seconds_later", "nodes"), [(1, [0, 0]), (5, [0, 1])])
def test_slow_completion_keeps_the_node_for_five_seconds(
    cluster: FakeCluster,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    seconds_later: float,
    nodes: list[int],
) -> None:
    def skip(seconds: float) -> None:
        monotonic = _clock.monotonic
        monkeypatch.setattr(_clock, "monotonic", lambda: monotonic() + seconds)

    client.inspect("r")
    monkeypatch.setattr(_progress, "SLOW_FACTOR", 4)
    monkeypatch.setattr(_progress, "_COMPLETING_SECONDS", 0.5)
    cluster.script("Inspect", lambda _: skip(2))
    client.inspect("r")
    skip(seconds_later)
    cluster.script("Acquire", time_out)
    hold(client)
    assert route(cluster, "Acquire") == nodes


def test_answered_probes_excuse_no_timeout(cluster: FakeCluster, client: Client) -> None:
    def time_out_after_probes(call: Any) -> None:
        cluster.await_calls("Status", len(cluster.calls["Status"]) + 2)
        time_out(call)

    cluster.script("Acquire", time_out_after_probes)
    hold(client, wait=PATIENCE)
    assert route(cluster, "Acquire") == [0, 1]


def test_renewal_tries_the_next_node_alone_after_an_excused_timeout(
    cluster: FakeCluster, client: Client, clock: Any
) -> None:
    cluster.script("Renew", time_out_while_busy(client))
    with client.hold("r"):
        clock.advance(10)
        cluster.await_calls("Renew", 2)
    assert route(cluster, "Renew") == [0, 1]
    assert route(cluster, "Release") == [0]


@pytest.mark.parametrize("sign", ["recall", "excused timeout", "refusal"])
def test_live_node_causes_no_lookup_and_no_request_for_members(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch, sign: str
) -> None:
    client.inspect("r")
    monkeypatch.setattr(_router.Router, "refresh", search := Mock())
    monkeypatch.setattr(_members.Members, "ask", search)
    steps = {"recall": RECALL, "refusal": OVERLOADED}
    cluster.script("Acquire", steps.get(sign, time_out_while_busy(client)))
    hold(client, wait=PATIENCE)
    search.assert_not_called()


@pytest.mark.parametrize("is_advertised", [True, False])
def test_overloaded_leader_keeps_new_work(
    cluster: FakeCluster, client: Client, is_advertised: bool
) -> None:
    client.inspect("r")
    if not is_advertised:
        cluster.leader, cluster.leader_id = "", cluster.nodes[0].node_id
        client.inspect("r")
    cluster.script("Acquire", *[OVERLOADED] * 3)
    hold(client)
    assert route(cluster, "Acquire") == [0] * 4


def test_pauses_after_overload_are_random_and_grow() -> None:
    info = {"reason": "OVERLOADED", "retry_after_ms": "50"}
    error, node = AttemptError("", Code.RESOURCE_EXHAUSTED, info), Mock()
    pauses = {Backoff().stay(node, error, 3) for _ in range(10)}
    assert len(pauses) > 1
    assert min(pauses) >= 0.05
    backoff = Backoff()
    assert 0.375 <= max(backoff.stay(node, error, 3) for _ in range(20)) <= 0.5


def test_overloaded_follower_sends_new_work_to_the_leader(
    cluster: FakeCluster, client: Client
) -> None:
    cluster.script("Inspect", fail("UNAVAILABLE"))
    client.inspect("r")
    cluster.script("Acquire", OVERLOADED)
    hold(client)
    assert route(cluster, "Acquire") == [1, 0]


def test_overloaded_node_is_left_if_no_leader_is_known(
    cluster: FakeCluster, client: Client
) -> None:
    cluster.leader = ""
    cluster.script("Acquire", OVERLOADED)
    hold(client)
    assert len(set(route(cluster, "Acquire"))) == 2


@pytest.mark.parametrize(("completing_seconds", "expected"), [(PATIENCE, [0, 0]), (0, [0, 1])])
def test_renewal_stays_at_an_overloaded_leader_only_if_it_completes_calls(
    cluster: FakeCluster,
    client: Client,
    clock: Any,
    monkeypatch: pytest.MonkeyPatch,
    completing_seconds: float,
    expected: list[int],
) -> None:
    monkeypatch.setattr(_progress, "_COMPLETING_SECONDS", completing_seconds)
    cluster.script("Renew", OVERLOADED)
    with client.hold("r"):
        clock.advance(10)
        cluster.await_calls("Renew", 2)
    assert route(cluster, "Renew") == expected


def test_cleanup_pauses_at_an_overloaded_leader(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Release", fail("RESOURCE_EXHAUSTED", "OVERLOADED", retry_after_ms="300"))
    hold(client)
    first, second = cluster.calls["Release"]
    assert second.node is first.node
    assert second.time - first.time >= 0.3


def test_retry_avoids_a_node_that_has_failed_during_its_pause(
    cluster: FakeCluster, client: Client, background: Background, monkeypatch: pytest.MonkeyPatch
) -> None:
    def take(_: object) -> bool:
        is_paused.set()
        return may_retry.is_set()

    is_paused, may_retry = threading.Event(), threading.Event()
    monkeypatch.setattr(_slow_node.RetryBudget, "_try_take", take)
    cluster.script("Acquire", OVERLOADED)
    held = background(hold, client)
    assert is_paused.wait(PATIENCE)
    cluster.script("Inspect", fail("UNAVAILABLE"))
    client.inspect("r")
    may_retry.set()
    held.result(PATIENCE)
    assert route(cluster, "Acquire") == [0, 1]


def test_completed_calls_and_time_refill_the_budget_up_to_its_maximum(now: list[float]) -> None:
    def drain() -> int:
        return sum(retries._try_take() for _ in range(1000))

    retries = _slow_node.RetryBudget()
    assert drain() == 100
    retries.add()
    now[0] += 2
    assert drain() == 11
    for _ in range(500):
        retries.add()
    assert drain() == 100


@pytest.mark.parametrize("cause", ["timeout", "refusal", "lasting failure", "refused waiter"])
def test_retry_waits_for_the_budget_outside_the_window(
    cluster: FakeCluster, background: Background, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    monkeypatch.setattr(_window, "CALLS_MAX", 1)
    monkeypatch.setattr(_slow_node, "_RETRIES_PER_SECOND", 0)
    if cause == "lasting failure":
        monkeypatch.setattr(_call, "_FREE_RETRY_SECONDS", 0)
    steps = {"timeout": time_out, "lasting failure": fail("UNAVAILABLE")}
    cluster.script("Acquire", steps.get(cause, OVERLOADED))
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        client.inspect("r")
        calls = calls_of(client)
        retries = calls._retry_budget
        retries._retries, counted_at = 0, retries._counted_at
        held = background(hold, client, PATIENCE if cause == "refused waiter" else 0)
        eventually(lambda: retries._counted_at > counted_at and not any(calls.window._permits))
        assert len(cluster.calls["Acquire"]) == 1
        client.inspect("r")
        held.result(PATIENCE / 2)
    assert not any(calls.window._permits)


@pytest.mark.usefixtures("_no_retries")
def test_empty_budget_allows_one_attempt_in_the_last_second(
    now: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def sleep(seconds: float) -> None:
        assert seconds <= 0.5
        now[0] += seconds

    monkeypatch.setattr(_clock, "sleep", sleep)
    retries, budget = _slow_node.RetryBudget(), _budget.Budget(10)
    assert (asyncio.run(retries.take(budget, 0)), now[0]) == (True, 9)
    assert (asyncio.run(retries.take(budget, 9)), now[0]) == (False, 10)


@pytest.mark.usefixtures("_no_retries")
def test_call_without_retries_fails_only_at_its_timeout(
    cluster: FakeCluster, client: Client
) -> None:
    client.inspect("r")
    cluster.script("Acquire", *[OVERLOADED] * 3)
    began = time.monotonic()
    with pytest.raises(CallFailedError), client.hold("r", timeout=1.5):
        pass
    assert time.monotonic() >= began + 1.4
    assert len(cluster.calls["Acquire"]) <= 2


@pytest.mark.parametrize("method", ["Inspect", "Acquire", "Renew", "Release"])
def test_failovers_waiters_claims_and_cleanup_need_no_budget(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    monkeypatch.setattr(_slow_node.RetryBudget, "_try_take", take := Mock(return_value=True))
    cluster.script(method, *[fail("UNAVAILABLE") if method == "Inspect" else time_out] * 3)
    cluster.script("Acquire", {"granted": {"token": {"value": 1}, "replayed": True}})
    client.inspect("r")
    hold(client, wait=PATIENCE)
    assert len(cluster.calls[method]) == 4
    take.assert_not_called()


@pytest.mark.parametrize("method", ["Acquire", "Renew", "Watch"])
def test_waiters_watches_and_renewals_of_tickets_need_no_budget_in_an_outage(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    monkeypatch.setattr(_call, "_FREE_RETRY_SECONDS", 0)
    monkeypatch.setattr(_slow_node.RetryBudget, "_try_take", take := Mock(return_value=True))
    with client.hold("r") as lease:
        ticket = lease.detach(600)
    before = len(cluster.calls[method])
    cluster.script(method, *[fail("UNAVAILABLE", effect="none")] * 2)
    hold(client, wait=PATIENCE)
    client.renew_ticket(ticket)
    with client.holders("r") as holders:
        next(holders)
        cluster.await_calls(method, before + 3)
    take.assert_not_called()


@pytest.mark.parametrize(("method", "connections"), [("Acquire", 2), ("Release", 4)])
def test_only_urgent_calls_replace_each_silent_connection(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, method: str, connections: int
) -> None:
    def record(call: Any) -> None:
        peers.add(call.peer())
        time_out(call)

    peers: set[str] = set()
    monkeypatch.setattr(_node, "_HANDSHAKE_SECONDS", 0)
    monkeypatch.setattr(_slow_node, "_RECONNECT_PAUSE_FIRST", PATIENCE)
    cluster.script(method, *[record] * 4)
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        hold(client)
    assert len(peers) == connections


@pytest.mark.parametrize(("handshake_seconds", "connections"), [(PATIENCE, 1), (0, 2)])
def test_first_contact_gives_a_handshake_time(
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    handshake_seconds: float,
    connections: int,
) -> None:
    def record(call: Any) -> None:
        peers.add(call.peer())
        time_out(call)

    peers: set[str] = set()
    monkeypatch.setattr(_node, "_HANDSHAKE_SECONDS", handshake_seconds)
    cluster.script("Status", record, record)
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        client.inspect("r")
    assert len(peers) == connections


def test_pause_between_connections_doubles_and_starts_again_after_a_minute(
    now: list[float],
) -> None:
    pause = _slow_node.ReconnectPause()
    for least, idle in [(1, 0), (2, 0), (4, 0), (8, 0), (16, 0), (16, 0), (1, 60)]:
        now[0] += idle
        pause.begin()
        assert least <= pause.ends_at - now[0] <= 2 * least
        now[0] = pause.ends_at
