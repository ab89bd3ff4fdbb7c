"""Following the members of the cluster."""

from collections.abc import Iterator

import pytest
from fake_cluster import PATIENCE, FakeCluster, FakeNode, eventually, fail, hang

from fencepost import Client, InvalidArgumentError, _members, _router
from fencepost._call import Calls


@pytest.fixture(autouse=True)
def _short_intervals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_members, "_ASK_INTERVAL_MIN", 0)
    monkeypatch.setattr(_members, "_CHECK_INTERVAL_MIN", 0)
    monkeypatch.setattr(_members, "_WARNING_DELAY", 0)


@pytest.fixture
def client(cluster: FakeCluster) -> Iterator[Client]:
    """Has only the first member as its endpoint."""
    advertise(cluster, *cluster.nodes)
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        yield client


def advertise(cluster: FakeCluster, *nodes: FakeNode) -> None:
    cluster.members = {node.node_id: node.address for node in nodes}
    cluster.applied_index += 1


def calls_of(client: Client) -> Calls:
    (worker,) = client._runtime._workers.values()
    return worker.services.calls


def await_nodes(client: Client, *nodes: FakeNode) -> None:
    """Waits until the background work is done, and has left exactly these nodes."""
    calls, expected = calls_of(client), {node.address for node in nodes}
    eventually(
        lambda: not calls._members._tasks and {n.address for n in calls._router.all} == expected
    )


def test_client_outlives_its_endpoint_and_warns_once(
    cluster: FakeCluster, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    first, second, third = cluster.nodes
    with client.hold("r"):
        await_nodes(client, *cluster.nodes)
        assert not caplog.text
        advertise(cluster, third)
        first.server.stop(None).wait()
        client.inspect("r")
        await_nodes(client, first, third)
        eventually(lambda: f"outdated: {first.address} is no longer" in caplog.text)
        advertise(cluster, second, third)
        cluster.leader = second.address
        client.inspect("r")
        await_nodes(client, *cluster.nodes)
    assert caplog.text.count("outdated") == 1


def test_idle_holder_reads_the_members(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_members, "_ASK_INTERVAL", 0.05)
    advertise(cluster, cluster.nodes[0])
    with client.hold("r"):
        cluster.await_calls("Status", 3)
        advertise(cluster, *cluster.nodes)
        await_nodes(client, *cluster.nodes)


def test_waiter_takes_the_members_from_its_probes(cluster: FakeCluster, client: Client) -> None:
    def change_and_wait(_: object) -> None:
        advertise(cluster, *cluster.nodes)
        await_nodes(client, *cluster.nodes)

    advertise(cluster, cluster.nodes[0])
    cluster.script("Acquire", change_and_wait)
    with client.hold("r", wait=PATIENCE):
        assert len(cluster.calls["Acquire"]) == 1


@pytest.mark.parametrize("case", ["proxy", "other member's port", "option", "variable"])
def test_nothing_is_followed(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    first, second, _ = cluster.nodes
    advertise(cluster, *cluster.nodes)
    if case == "proxy":
        cluster.members[first.node_id] = second.address
    elif case == "other member's port":
        first.node_id = second.node_id
    monkeypatch.setenv("FENCEPOST_FOLLOW_MEMBERS", "0" if case == "variable" else "true")
    cluster.leader = second.address
    cluster.script("Inspect", fail("UNAVAILABLE"))
    with Client(first.address, follow_members=False if case == "option" else None) as client:
        client.inspect("r")
        await_nodes(client, first)
    assert [call.node for call in cluster.calls["Status"]] == [first]


def test_invalid_switch_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FENCEPOST_FOLLOW_MEMBERS", "off")
    with pytest.raises(InvalidArgumentError, match="FENCEPOST_FOLLOW_MEMBERS must be"):
        Client()


def test_address_of_another_cluster_is_only_dropped(cluster: FakeCluster, client: Client) -> None:
    first, second, third = cluster.nodes
    third.cluster_id = "b" * 32
    cluster.leader = second.address
    client.inspect("r")
    await_nodes(client, first, second)
    client.inspect("r")
    second.cluster_id = "b" * 32
    client.inspect("r")
    assert [call.node for call in cluster.calls["Inspect"][-2:]] == [second, first]
    await_nodes(client, first)
    with client.hold("r"):
        pass
    # A failed check is repeated.
    third.cluster_id, cluster.leader = first.cluster_id, third.address
    client.inspect("r")
    await_nodes(client, first, third)


@pytest.mark.parametrize("case", ["older", "no part"])
def test_unreliable_list_is_ignored(cluster: FakeCluster, client: Client, case: str) -> None:
    client.inspect("r")
    await_nodes(client, *cluster.nodes)
    advertise(cluster, cluster.nodes[0])
    if case == "older":
        cluster.applied_index = 1
    else:
        cluster.why_no_part = "it was removed"
    count = len(cluster.calls["Status"])
    cluster.script("Inspect", fail("UNAVAILABLE"))
    client.inspect("r")
    cluster.await_calls("Status", count + 3)
    await_nodes(client, *cluster.nodes)


def test_learned_name_follows_its_address(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def resolve(_: str) -> list[str]:
        return [target.address]

    first, target, moved = cluster.nodes
    monkeypatch.setattr(_router, "_resolve", resolve)
    cluster.leader = "member.test:1"
    cluster.members = {first.node_id: first.address, target.node_id: cluster.leader}
    client.inspect("r")
    await_nodes(client, first, target)
    client.inspect("r")
    old, target = target, moved
    old.server.stop(None).wait()
    cluster.script("Inspect", fail("UNAVAILABLE"))
    client.inspect("r")
    await_nodes(client, first, moved)


def test_frozen_member_delays_nothing(cluster: FakeCluster, client: Client) -> None:
    cluster.script("Status", None, hang, hang)
    with client.hold("r"):
        cluster.await_calls("Status", 3)
    client.close()
    assert cluster.resources("Release") == ["r"]
