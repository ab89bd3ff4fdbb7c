import time

from fake_cluster import PATIENCE, eventually, fail, hang

from fencepost import CurrentHolder
from fencepost.v1 import issuer_pb2 as pb


def granted(token, index):
    event = {"kind": pb.WATCH_EVENT_KIND_GRANTED, "holder": "h", "token": {"value": token}}
    return {"events": [event], "cursor": {"cluster_id": "a" * 32, "index": index}}


def test_watch_resumes_at_its_cursor_and_inspects_after_lost_history(cluster, client, background):
    cluster.script("Watch", granted(5, 8), fail("UNAVAILABLE"), fail("OUT_OF_RANGE"), hang)
    cluster.script("Inspect", None, {"grant": {"holder": "h", "token": {"value": 9}}})
    started = time.monotonic()
    with client.holders("r") as holders:
        last = CurrentHolder(holder="h", token=9)
        seen = background(list, iter(holders.__next__, last)).result(PATIENCE)
        assert time.monotonic() - started >= 0.25
        eventually(lambda: len(cluster.calls["Watch"]) == 4)
    assert set(seen) <= {None, CurrentHolder(holder="h", token=5)}
    assert [request.after.index for request in cluster.requests("Watch")] == [7, 8, 8, 7]
