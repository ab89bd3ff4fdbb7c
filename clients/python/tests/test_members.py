"""Following the members of the cluster."""

import time
from collections.abc import Iterator
from typing import Any

import grpc
import pytest
from fake_cluster import PATIENCE, FakeCluster, FakeNode, eventually, fail, hang

from fencepost import Client, InvalidArgumentError, _fork, _members, _router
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


@pytest.fixture
def moved(cluster: FakeCluster) -> Iterator[Client]:
    """Has three endpoints, which two other members have replaced."""
    advertise(cluster, *cluster.nodes)
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        client.inspect("r")
        cluster.nodes += [FakeNode(cluster), FakeNode(cluster)]
        advertise(cluster, *cluster.nodes[3:])
        cluster.leader = cluster.nodes[3].address
        client.inspect("r")
        await_nodes(client, *cluster.nodes)
        cluster.calls["Inspect"].clear()
        yield client


def test_hanging_former_members_get_one_attempt_after_several_rounds(
    cluster: FakeCluster, moved: Client
) -> None:
    former = cluster.nodes[:3]
    for node in former:
        node.frozen = True
    cluster.script("Inspect", *[fail("UNAVAILABLE")] * 10)
    moved.inspect("r")
    is_former = [call.node in former for call in cluster.calls["Inspect"]]
    assert (is_former.index(True), is_former.count(True)) == (8, 1)


@pytest.mark.parametrize("answer", [None, fail("PERMISSION_DENIED")])
def test_former_member_in_another_cluster_is_only_avoided(
    cluster: FakeCluster, moved: Client, answer: object
) -> None:
    cluster.nodes[0].cluster_id = "b" * 32
    cluster.script("Inspect", *[fail("UNAVAILABLE")] * 8, answer)
    moved.inspect("r")
    assert cluster.calls["Inspect"][8].node is cluster.nodes[0]
    with moved.hold("r"):
        pass


def test_proxy_whose_member_leaves_is_not_outdated(cluster: FakeCluster) -> None:
    first, proxy, third = cluster.nodes
    cluster.members = {first.node_id: first.address, proxy.node_id: ""}
    with Client(cluster.endpoints[:2], timeout=PATIENCE) as client:
        client.inspect("r")
        calls = calls_of(client)
        eventually(lambda: proxy.address in calls._members._answered_as)
        assert not calls._router.outdated
        proxy.node_id = third.node_id
        advertise(cluster, first, third)
        cluster.leader = third.address
        client.inspect("r")
        await_nodes(client, *cluster.nodes)
        assert not calls._router.outdated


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


@pytest.mark.parametrize("case", ["proxy", "other member's port", "option", "0", "False"])
def test_nothing_is_followed(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    first, second, _ = cluster.nodes
    advertise(cluster, *cluster.nodes)
    if case == "proxy":
        cluster.members[first.node_id] = second.address
    elif case == "other member's port":
        first.node_id = second.node_id
    monkeypatch.setenv("FENCEPOST_FOLLOW_MEMBERS", case if case in ("0", "False") else "TRUE")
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
    # These calls have started checks. While one runs, the client starts no other at its address.
    await_nodes(client, first)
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


def test_frozen_member_delays_nothing(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_members, "_STATUS_SECONDS", 5 * PATIENCE)
    monkeypatch.setattr(_fork, "_FINISH_SECONDS", PATIENCE)
    began = time.monotonic()
    cluster.nodes[1].frozen = cluster.nodes[2].frozen = True
    with client.hold("r"):
        cluster.await_calls("Status", 3)
        _fork.gate.close()
        _fork.gate.open()
        cluster.await_calls("Status", 5)
    client.close()
    assert cluster.resources("Release") == ["r"]
    assert time.monotonic() < began + PATIENCE


def test_closing_during_a_check_leaves_no_channel(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    def remove_late(on_end: Any, call: Any) -> None:
        if call.cancelled():
            time.sleep(0.2)  # As on a busy machine. A close that does not wait ends meanwhile.
        remove(on_end, call)

    remove, before = _fork.gate._remove, _fork.never_finalized.copy()
    monkeypatch.setattr(_fork.gate, "_remove", remove_late)
    monkeypatch.setattr(_members, "_STATUS_SECONDS", PATIENCE)
    monkeypatch.setattr(_router, "_CLOSE_SECONDS", PATIENCE)
    cluster.script("Status", None, hang, hang)
    client.inspect("r")
    cluster.await_calls("Status", 3)
    client.close()
    assert not any(isinstance(each, grpc.Channel) for each in _fork.never_finalized - before)
