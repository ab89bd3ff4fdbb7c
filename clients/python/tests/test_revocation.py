"""What a holder sends, so that a revocation can end its grant."""

from typing import Any

import pytest
from fake_cluster import REVOKED_RENEWAL, TOKEN, FakeCluster, eventually, granted_from_queue

from fencepost import CallFailedError, Client, LeaseLostError


def test_revocation_ends_the_minimum(cluster: FakeCluster, client: Client, clock: Any) -> None:
    hold = client.hold("r", at_least=30, keep_after_failure=True)
    lease = hold.acquire()
    cluster.script("Renew", REVOKED_RENEWAL)
    clock.advance(11)
    eventually(lambda: lease.remaining() == 0)
    assert not cluster.calls["Release"]
    with pytest.raises(LeaseLostError, match="revoked"):
        hold.release()
    assert cluster.resources("Release") == ["r"]


def test_grant_that_is_revoked_before_its_claim_is_released(
    cluster: FakeCluster, client: Client
) -> None:
    cluster.script("Acquire", granted_from_queue())
    cluster.script("Renew", REVOKED_RENEWAL)
    with pytest.raises(CallFailedError, match="revoked"):
        client.hold("r", wait=60).acquire()
    client.close()
    assert [release.token for release in cluster.requests("Release")] == [TOKEN]


def test_last_renewal_is_finished_only_after_the_work(cluster: FakeCluster, client: Client) -> None:
    with client.hold("returned", at_least=30):
        pass
    client.hold("hung", at_least=30, keep_after_failure=True).acquire().move_at_most(0)
    cluster.await_calls("Renew", 2)
    sent = {item.resource: item.finished for r in cluster.requests("Renew") for item in r.items}
    assert sent == {"returned": True, "hung": False}
