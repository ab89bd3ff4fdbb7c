import pytest
from conftest import Clock
from fake_cluster import FakeCluster, granted_from_queue, hang

from fencepost import Client, LeaseLostError, NotAcquiredError
from fencepost.v1 import issuer_pb2 as pb

WAITED_OUT = {"left": {"how": pb.LEFT_HOW_WAITED_OUT}}


def test_each_hold_has_a_new_holder_name(cluster):
    client = Client(cluster.endpoints, holder="w" * 80)
    with client, client.hold("r") as first, client.hold("r") as second:
        assert first.holder != second.holder
        assert len(first.holder) == 55


def test_grant_whose_response_follows_a_suspend_is_renewed_first(
    cluster: FakeCluster, client: Client, clock: Clock
) -> None:
    cluster.script("Acquire", lambda _: clock.advance(10))
    with client.hold("r"):
        assert len(cluster.calls["Renew"]) == 1


@pytest.mark.parametrize(
    ("outcome", "holder"), [({"held": {"holder": "b"}}, "b"), (WAITED_OUT, None)]
)
def test_refusal_raises(cluster, client, outcome, holder):
    cluster.script("Acquire", outcome)
    with pytest.raises(NotAcquiredError) as raised, client.hold("r", wait=1):
        pass
    assert raised.value.holder == holder


def test_claimed_lease_counts_from_the_sending_of_the_claim(cluster, client, clock):
    cluster.script("Acquire", granted_from_queue())
    cluster.script("Renew", lambda _: clock.advance(5), hang)
    lease = client.hold("r", ttl=30, wait=60).acquire()
    clock.advance(25)
    with pytest.raises(LeaseLostError):
        lease.check()
