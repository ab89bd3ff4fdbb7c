import os
import subprocess
import sys
import threading
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, TOKEN, FakeCluster, FakeNode, eventually, fail, hang

from fencepost import CallFailedError, Client, LeaseLostError, _call, _node, _router
from fencepost._attempt_error import AttemptError, Code
from fencepost._backoff import Backoff
from fencepost._fork import gate
from fencepost.v1.cluster_pb2 import StatusRequest


def test_exhaustion_is_retried_only_after_the_time_that_the_node_names(cluster, client):
    code = "RESOURCE_EXHAUSTED"
    cluster.script("Inspect", fail(code, retry_after_ms="200"), fail(code))
    with pytest.raises(CallFailedError) as raised:
        client.inspect("r")
    first, second = cluster.calls["Inspect"]
    assert second.time - first.time >= 0.2
    assert raised.value.code == 8


def rate_limit(call):
    call.abort(Code.RESOURCE_EXHAUSTED, "the limit of a proxy")


def test_exhaustion_of_a_proxy_is_retried_also_in_the_cleanup(cluster, client):
    cluster.script("Acquire", rate_limit)
    cluster.script("Release", rate_limit)
    with client.hold("r"):
        pass
    assert [request.attempt for request in cluster.requests("Acquire")] == [1, 2]
    assert len(cluster.calls["Release"]) == 2


def test_refused_probes_cancel_no_open_call(cluster, client, background, monkeypatch):
    monkeypatch.setattr(_node, "PROBE_SECONDS", 0.02)
    cluster.script("Acquire", hang)
    cluster.script("Watch", hang)
    background(client.elect("r").acquire)
    with client.holders("r") as holders:
        next(holders)
        cluster.await_calls("Acquire")
        cluster.await_calls("Watch")
        refusals = [rate_limit, fail("RESOURCE_EXHAUSTED"), fail("UNAUTHENTICATED")]
        cluster.script("Status", *refusals, None)
        eventually(lambda: not cluster.steps["Status"])
    assert len(cluster.calls["Acquire"]) == len(cluster.calls["Watch"]) == 1


def test_channel_whose_thread_cannot_start_blocks_neither_calls_nor_the_exit(cluster):
    code = f"""
import gc, threading, fencepost
start = threading.Thread.start

def fail_once(thread):
    if thread.name.startswith("fencepost"):
        return start(thread)
    threading.Thread.start = start
    raise RuntimeError("can't start new thread")

threading.Thread.start = fail_once
with fencepost.Client({cluster.endpoints[:1]}, timeout={PATIENCE}) as client:
    client.inspect("r")
assert threading.Thread.start is start
del client
gc.collect()
"""
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", code], env=variables, check=True, timeout=PATIENCE)


def test_internal_error_is_retried_only_if_it_comes_from_the_transport(cluster, client):
    cluster.script("Inspect", lambda call: call.abort(Code.INTERNAL, "reset"), fail("INTERNAL"))
    with pytest.raises(CallFailedError, match="scripted"):
        client.inspect("r")


@pytest.mark.parametrize(("code", "scale"), [(Code.UNAVAILABLE, 1), (Code.DEADLINE_EXCEEDED, 16)])
def test_pauses_and_timeouts_double_after_each_round(code, scale):
    backoff = Backoff()
    for limit in [0.03, 0.06, 0.12, 0.24, 0.48, 0.5, 0.5]:
        for node in "ab":
            assert 0.75 * limit <= backoff.record([node], AttemptError("", code), "ab") <= limit
    assert backoff.timeout_scale == scale


def test_call_ends_at_its_timeout(cluster):
    for node in cluster.nodes:
        node.frozen = True
    client = Client(cluster.endpoints, timeout=0.1)
    with client, pytest.raises(CallFailedError, match=r"FENCEPOST_ENDPOINTS.* TLS"):
        client.inspect("r")


def test_long_wait_warns_that_the_cluster_is_down(cluster, client, background, caplog, monkeypatch):
    monkeypatch.setattr(_call, "_WARNING_DELAY", 0.1)
    for node in cluster.nodes:
        node.server.stop(None).wait()
    entered = background(client.hold("r", wait=3600).acquire)
    eventually(lambda: "FENCEPOST_ENDPOINTS" in caplog.text)
    assert not entered.done()


def test_other_server_at_an_address_is_skipped(cluster, client):
    cluster.script("Inspect", lambda call: call.abort(Code.UNIMPLEMENTED, "no such service"))
    client.inspect("r")
    assert len({call.node for call in cluster.calls["Inspect"]}) == 2


def test_leader_is_preferred_unless_it_has_just_failed(cluster, client, monkeypatch):
    monkeypatch.setattr(_router, "_AVOID_SECONDS", PATIENCE)
    cluster.leader = cluster.endpoints[2]
    cluster.script("Inspect", None, fail("UNAVAILABLE"))
    for _ in range(3):
        client.inspect("r")
    assert [cluster.nodes.index(call.node) for call in cluster.calls["Inspect"]] == [2, 2, 0, 0]


def test_fork_moves_a_wait_from_a_retired_connection_to_the_same_node(cluster, client, background):
    cluster.script("Acquire", hang)
    entered = background(client.elect("r").acquire)
    cluster.await_calls("Acquire")
    (worker,) = client._runtime._workers.values()
    old = [node.connections[-1] for node in worker.services.calls._router.all]
    for connection in old:
        worker.call(connection.retire)  # as after a change of the TLS files
    eventually(lambda: all(connection.is_retired for connection in old))
    gate.close()
    gate.open()
    entered.result(PATIENCE)
    first, second = cluster.calls["Acquire"]
    assert second.node is first.node


def test_nodes_without_a_cluster_are_skipped(cluster, client):
    cluster.nodes[0].cluster_id = cluster.nodes[1].cluster_id = ""
    client.inspect("r")
    assert [call.node for call in cluster.calls["Inspect"]] == [cluster.nodes[2]]


def test_endpoints_of_two_clusters_are_refused(cluster, client):
    cluster.nodes[1].cluster_id = "b" * 32
    with pytest.raises(CallFailedError, match="different clusters"), client.elect("r"):
        pass
    assert not cluster.calls["Acquire"]


def test_only_the_required_cluster_is_accepted(cluster):
    with Client(cluster.endpoints, cluster_id="A" * 32) as client:
        client.inspect("r")
    client = Client(cluster.endpoints, cluster_id="b" * 32)
    with client, pytest.raises(CallFailedError, match="only cluster"):
        client.inspect("r")


@pytest.mark.parametrize("pinned", ["c" * 32, ""])
def test_only_a_pinned_client_points_to_the_runbook(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, pinned: str
) -> None:
    advice = (
        'if the cluster was created again, see "Pinned applications" in docs/repairing-a-cluster.md'
    )
    monkeypatch.setenv("FENCEPOST_CLUSTER_ID", pinned)
    cluster.nodes[1].cluster_id = "b" * 32
    start = f"only cluster {pinned} may answer" if pinned else "different clusters"
    with Client(cluster.endpoints) as client:
        for _ in range(2):  # The client remembers the conflict.
            with pytest.raises(CallFailedError, match=f"{start}: .* is in {'a' * 32}") as caught:
                client.inspect("r")
            assert (advice in str(caught.value)) == bool(pinned)


def test_a_pinned_holder_points_to_the_runbook(cluster: FakeCluster, clock: Clock) -> None:
    events: list[Any] = []
    pinned = Client(cluster.endpoints, cluster_id="a" * 32, listener=events.append)
    with pinned, pinned.hold("r"):
        for node in cluster.nodes:
            node.cluster_id = "b" * 32
        clock.advance(10)
        eventually(lambda: any("Pinned applications" in str(event.error) for event in events))
        for node in cluster.nodes:
            node.cluster_id = "a" * 32


def delay_status(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Returns the event that lets the node answer `Status`."""
    proceed, answer = threading.Event(), node._answer

    def answer_late(request: Any, *arguments: Any, **fields: Any) -> Any:
        if isinstance(request, StatusRequest):
            proceed.wait(PATIENCE)
        return answer(request, *arguments, **fields)

    monkeypatch.setattr(node, "_answer", answer_late)
    return proceed


def test_required_cluster_calls_a_leader_whose_status_is_missing(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = cluster.nodes[2]
    cluster.leader, proceed = leader.address, delay_status(leader, monkeypatch)
    # The grace of these tests is longer than this timeout.
    with Client(cluster.endpoints, cluster_id="a" * 32, timeout=PATIENCE / 2) as client:
        client.inspect("r")
        proceed.set()
    assert cluster.calls["Inspect"][0].node is leader


def test_required_cluster_still_compares_a_late_status(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = cluster.nodes[2]
    other.cluster_id, proceed = "b" * 32, delay_status(other, monkeypatch)
    with Client(cluster.endpoints, cluster_id="a" * 32, timeout=PATIENCE / 2) as client:
        client.inspect("r")
        proceed.set()
        with pytest.raises(CallFailedError, match="only cluster"):
            eventually(lambda: not client.inspect("r"))


def test_required_cluster_renews_and_releases_despite_a_conflict(
    cluster: FakeCluster, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    own, other = cluster.nodes[:2]
    other.cluster_id, proceed = "b" * 32, delay_status(other, monkeypatch)
    cluster.script("Release", fail("UNAVAILABLE"), fail("PERMISSION_DENIED"))
    client = Client([own.address, other.address], cluster_id="a" * 32, timeout=PATIENCE / 2)
    with client, client.hold("r") as lease:
        proceed.set()
        with pytest.raises(CallFailedError, match="only cluster"):
            eventually(lambda: not client.inspect("r"))
        clock.advance(11)
        cluster.await_calls("Renew")
        lease.check()
    assert [call.node for call in cluster.calls["Release"]] == [own, other, own]


def form_anew(cluster, floor, issuer="test"):
    cluster.floor, cluster.issuer, cluster.applied_index = floor, issuer, 2
    for node in cluster.nodes:
        node.cluster_id = "b" * 32


def test_new_cluster_with_higher_tokens_is_followed(cluster, client):
    old = client.hold("old").acquire()
    form_anew(cluster, TOKEN + 1)
    cluster.script("Acquire", fail("ABORTED"))
    with client.hold("new"):
        asked_at = cluster.requests("Acquire")[-1].asked_at
    assert (asked_at.cluster_id, asked_at.applied_index) == ("b" * 32, 2)
    with pytest.raises(LeaseLostError, match="replaced"):
        old.check()


@pytest.mark.parametrize(("floor", "issuer"), [(TOKEN - 1, "test"), (TOKEN + 1, "other")])
def test_new_cluster_with_incomparable_tokens_is_refused(cluster, client, floor, issuer):
    with client.hold("old"):
        pass
    form_anew(cluster, floor, issuer)
    with pytest.raises(CallFailedError, match="another issuer, or lower tokens"):
        client.inspect("r")
