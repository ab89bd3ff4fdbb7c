"""A node that is slow or recalls a waiter is not dead. Scripted failures stand for timeouts."""

from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import Mock

import pytest
from fake_cluster import PATIENCE, FakeCluster, fail

from fencepost import (
    Client,
    _members,
    _node,
    _progress,
    _router,
)
from fencepost._attempt_error import AttemptError, Code
from fencepost._backoff import Backoff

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


@pytest.fixture
def client(cluster: FakeCluster) -> Iterator[Client]:
    """Calls the first node, which leads."""
    cluster.leader = cluster.endpoints[0]
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield client


def route(cluster: FakeCluster, method: str) -> list[int]:
    return [cluster.nodes.index(call.node) for call in cluster.calls[method]]


def hold(client: Client, wait: float = 0) -> None:
    with client.hold("r", wait=wait):
        pass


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


@pytest.mark.parametrize(("method", "connections"), [("Acquire", 2), ("Release", 4)])
def test_only_urgent_calls_replace_a_connection_during_its_handshake(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, method: str, connections: int
) -> None:
    def record(call: Any) -> None:
        peers.add(call.peer())
        time_out(call)

    peers: set[str] = set()
    monkeypatch.setattr(_node, "_HANDSHAKE_SECONDS", PATIENCE)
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
