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


def test_idle_holder_reads_the_members(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_members, "_ASK_INTERVAL", 0.05)
    advertise(cluster, cluster.nodes[0])
    with client.hold("r"):
        cluster.await_calls("Status", 3)
        advertise(cluster, *cluster.nodes)
        await_nodes(client, *cluster.nodes)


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
