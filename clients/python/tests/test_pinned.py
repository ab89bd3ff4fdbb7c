"""A client with a required cluster id works again when no endpoint answers for another cluster."""

from collections.abc import Iterator

import pytest
from fake_cluster import PATIENCE, FakeCluster, FakeNode, eventually, fail

from fencepost import CallFailedError, Client, _call, _discovery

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
