"""A client with a required cluster id works again when no endpoint answers for another cluster."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

import pytest
from fake_cluster import PATIENCE, FakeCluster, FakeNode, eventually, fail, hang

from fencepost import CallFailedError, Client, _call, _discovery

Background = Callable[..., Future[Any]]

OWN, OTHER = "a" * 32, "b" * 32


@pytest.fixture
def client(cluster: FakeCluster) -> Iterator[Client]:
    with Client(cluster.endpoints, cluster_id=OWN, timeout=PATIENCE) as client:
        yield client


@pytest.fixture
def _always_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each call finds a conflict as old as it is after an idle minute."""
    monkeypatch.setattr(_discovery, "_CONFLICT_SECONDS", 0)


def is_refused(client: Client) -> bool:
    try:
        client.inspect("r")
    except CallFailedError as error:
        if f"only cluster {OWN} may answer" in str(error):
            return True
        raise
    return False


def answer_as(cluster_id: str, nodes: list[FakeNode]) -> None:
    for node in nodes:
        node.cluster_id = cluster_id


def meet_other_cluster(cluster: FakeCluster, client: Client) -> FakeNode:
    """Returns the only foreign node, which has just answered a call."""
    client.inspect("r")
    cluster.await_calls("Status", len(cluster.nodes))
    node: FakeNode = cluster.calls["Inspect"][-1].node
    node.cluster_id = OTHER
    assert is_refused(client)
    return node


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("is_first_call", [False, True])
def test_client_recovers_from_each_conflict(
    cluster: FakeCluster, client: Client, count: int, is_first_call: bool
) -> None:
    if not is_first_call:
        client.inspect("r")
    for _ in range(2):
        if cluster.calls["Inspect"]:
            cluster.nodes.sort(key=lambda node: node is not cluster.calls["Inspect"][-1].node)
        answer_as(OTHER, cluster.nodes[:count])
        eventually(lambda: is_refused(client))
        answer_as(OWN, cluster.nodes)
        eventually(lambda: not is_refused(client))


@pytest.mark.usefixtures("_always_check")
@pytest.mark.parametrize("state", ["returned", "without a cluster", "off", "frozen"])
def test_first_call_after_the_conflict_works(
    cluster: FakeCluster, client: Client, state: str
) -> None:
    node = meet_other_cluster(cluster, client)
    assert is_refused(client)
    if state == "off":
        node.server.stop(None).wait()
    elif state == "frozen":
        node.frozen = True
    else:
        node.cluster_id = OWN if state == "returned" else ""

    async def hold() -> None:
        async with client.hold("r") as lease:
            lease.check()

    asyncio.run(hold())
    assert [call.node.cluster_id for call in cluster.calls["Acquire"]] == [OWN]


@pytest.mark.usefixtures("_always_check")
def test_conflict_that_only_a_release_has_seen_refuses_no_later_call(
    cluster: FakeCluster, client: Client
) -> None:
    with client.hold("r"):
        (node := cluster.calls["Acquire"][0].node).cluster_id = OTHER
    node.cluster_id = OWN
    assert not is_refused(client)


@pytest.mark.usefixtures("_always_check")
def test_error_names_only_the_nodes_that_are_still_foreign(
    cluster: FakeCluster, client: Client
) -> None:
    def message() -> str:
        with pytest.raises(CallFailedError, match="only cluster") as caught:
            client.inspect("r")
        return str(caught.value)

    returned = cluster.nodes[0]
    answer_as(OTHER, cluster.nodes)
    assert f"{returned.address} is in {OTHER}" in message()
    returned.cluster_id = OWN
    eventually(lambda: f"{returned.address} is in {OTHER}" not in message())


def test_recent_conflict_refuses_work_without_a_call(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_discovery, "_CONFLICT_SECONDS", 10 * PATIENCE)
    answer_as(OTHER, cluster.nodes)
    assert all(is_refused(client) for _ in range(10))
    assert {method: len(calls) for method, calls in cluster.calls.items()} == {"Status": 3}


@pytest.mark.usefixtures("_always_check")
def test_callers_share_one_check_which_delays_no_renewal_and_no_release(
    cluster: FakeCluster, client: Client, clock: Any, background: Background
) -> None:
    with client.hold("held"):
        meet_other_cluster(cluster, client)
        asked = len(cluster.calls["Status"])
        cluster.script("Status", hang)
        waiting = background(client.inspect, "r")
        cluster.await_calls("Status", asked + 1)
        with pytest.raises(CallFailedError, match="no response"):
            client.hold("r", timeout=0.1).acquire()
        clock.advance(11)
        cluster.await_calls("Renew")
    assert cluster.calls["Release"]
    assert (len(cluster.calls["Status"]), waiting.done()) == (asked + 1, False)


@pytest.mark.usefixtures("_always_check")
@pytest.mark.parametrize("cluster_id", [OWN, OTHER])
def test_node_that_was_foreign_gets_new_work_only_after_its_status(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch, cluster_id: str
) -> None:
    monkeypatch.setattr(_call, "ATTEMPT_SECONDS", 0.1)
    node = meet_other_cluster(cluster, client)
    node.frozen = True
    assert not is_refused(client)
    node.frozen, node.cluster_id = False, cluster_id
    cluster.script("Acquire", *[fail("UNAVAILABLE", effect="none")] * 2)
    if cluster_id == OWN:
        client.hold("r").acquire()
    else:
        with pytest.raises(CallFailedError, match="only cluster"):
            client.hold("r").acquire()
    assert any(call.node is node for call in cluster.calls["Acquire"]) == (cluster_id == OWN)


@pytest.mark.usefixtures("_always_check")
def test_election_and_follower_work_again(cluster: FakeCluster, client: Client) -> None:
    answer_as(OTHER, cluster.nodes)
    with client.holders("r") as holders:
        for start in (client.elect("r").acquire, holders.__next__):
            with pytest.raises(CallFailedError, match="only cluster"):
                start()
        answer_as(OWN, cluster.nodes)
        assert next(holders) is None
        client.elect("r").acquire().check()


@pytest.mark.usefixtures("_always_check")
def test_client_without_a_required_cluster_keeps_its_conflict(cluster: FakeCluster) -> None:
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        for cluster_id in (OTHER, OWN):
            cluster.nodes[0].cluster_id = cluster_id
            with pytest.raises(CallFailedError, match="different clusters"):
                client.inspect("r")
