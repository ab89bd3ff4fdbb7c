import os
import subprocess
import sys
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, fail, hang

from fencepost import CallFailedError, Client, _node
from fencepost._attempt_error import AttemptError, Code
from fencepost._backoff import Backoff
from fencepost._fork import gate


def rate_limit(call):
    call.abort(Code.RESOURCE_EXHAUSTED, "the limit of a proxy")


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
