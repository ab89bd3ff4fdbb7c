"""The reason of a loss, and the losses that only the end of a hold finds."""

import asyncio
import copy
import pickle
from collections.abc import Callable, Iterator
from queue import Queue
from typing import Any

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, fail

from fencepost import CallFailedError, Client, Event, GroupHold, Hold, LeaseLostError
from fencepost.testing import MemoryCluster
from fencepost.v1 import issuer_pb2 as pb

HOLDS: dict[str, Callable[[Client], Hold | GroupHold]] = {
    "lock": lambda client: client.hold("r"),
    "slot": lambda client: client.hold_slot("r", 2),
    "group": lambda client: client.hold_all(["r", "s"]),
    "election": lambda client: client.elect("r"),
}


@pytest.fixture
def memory() -> MemoryCluster:
    return MemoryCluster.isolated()


@pytest.fixture
def other(memory: MemoryCluster) -> Iterator[Client]:
    with memory.client() as client:
        yield client


def ended(how: str) -> dict[str, Any]:
    return {"ended": {"how": pb.EndedHow.Value(f"ENDED_HOW_{how.upper()}")}}


def cause_of(function: Callable[[], object]) -> str:
    with pytest.raises(LeaseLostError) as caught:
        function()
    loss = caught.value
    for same in (pickle.loads(pickle.dumps(loss)), copy.copy(loss)):
        assert (str(same), vars(same)) == (str(loss), vars(loss))
    # Celery makes an error again from its `args`.
    assert loss.args == (loss.resource, loss.reason)
    assert str(loss).endswith(f" is lost: {loss.reason}")
    assert LeaseLostError(*loss.args).is_temporary == loss.is_temporary
    assert loss.is_temporary == (loss.cause != "closed")
    return loss.cause


@pytest.mark.parametrize("reason", ["expired", "revoked", "superseded", "released", "unknown"])
def test_loss_has_the_cause_of_the_cluster(cluster: FakeCluster, clock: Clock, reason: str) -> None:
    outcome = {"unknown": {}} if reason == "unknown" else ended(reason)
    cluster.script("Renew", {"outcomes": [outcome]})
    events: Queue[Event] = Queue()
    with Client(cluster.endpoints, timeout=PATIENCE, listener=events.put) as client:
        hold = client.hold("r")
        lease = hold.acquire()
        clock.advance(10)
        while (event := events.get(timeout=PATIENCE)).kind != "lost":
            pass
        assert isinstance(event.error, LeaseLostError)
        assert event.error.cause == cause_of(lease.check) == cause_of(hold.release) == reason


def test_loss_has_the_cause_of_the_client(client: Client, clock: Clock) -> None:
    with client.hold("released") as released, client.hold("detached") as detached:
        detached.detach(keep=60)
    assert cause_of(released.check) == cause_of(detached.check) == "released"

    short, limited, kept = (client.hold(f"r{ttl}", ttl=ttl).acquire() for ttl in (1, 600, 900))
    limited.move_at_most(2)
    clock.advance(2)
    assert cause_of(short.check) == "not_renewed"
    assert cause_of(limited.check) == "maximum_hold"
    assert cause_of(pickle.loads(pickle.dumps(kept)).check) == "failed"
    client.close()
    assert cause_of(kept.check) == "closed"


def test_error_that_is_made_from_a_text_has_an_unknown_cause() -> None:
    loss = LeaseLostError(resource="r", reason="it broke")
    assert (loss.cause, loss.reason) == ("unknown", "it broke")
    assert str(loss) == "the lease of r is lost: it broke"


@pytest.mark.parametrize("kind", HOLDS)
@pytest.mark.parametrize("reason", ["revoked", "superseded"])
def test_release_reports_an_eviction(
    cluster: FakeCluster, client: Client, kind: str, reason: str
) -> None:
    cluster.script("Release", ended(reason))
    hold = HOLDS[kind](client)
    hold.acquire()
    assert cause_of(hold.release) == reason


@pytest.mark.parametrize("how", ["expired", "unspecified"])
def test_release_reports_no_end_that_may_have_followed_the_work(
    cluster: FakeCluster, client: Client, how: str
) -> None:
    cluster.script("Release", ended(how))
    with client.hold("r"):
        pass


def test_last_renewal_of_a_minimum_hold_reports_an_eviction(
    cluster: FakeCluster, client: Client
) -> None:
    cluster.script("Renew", {"outcomes": [ended("superseded")]})
    hold = client.hold("r", at_least=600, release_on_mark_failed=True)
    hold.acquire()
    assert cause_of(hold.release) == "superseded"


@pytest.mark.parametrize("how", ["revoked", "superseded"])
def test_release_after_a_failed_detach_reports_no_loss(
    cluster: FakeCluster, client: Client, how: str
) -> None:
    cluster.script("Renew", fail("PERMISSION_DENIED"))
    cluster.script("Release", ended(how))
    with client.hold("r") as lease, pytest.raises(CallFailedError):
        lease.detach(keep=60)
    assert cluster.calls["Release"]


def test_job_whose_ticket_was_resumed_ends_with_a_loss(
    memory: MemoryCluster, other: Client
) -> None:
    async def job(client: Client) -> None:
        async with client.hold("r", owner="job", ttl=600):
            await other.resume(await other.aticket_of("r", "job") or "").aacquire()

    with memory.client() as client:
        assert cause_of(lambda: asyncio.run(job(client))) == "superseded"


@pytest.mark.parametrize("reason", ["superseded", "released", "revoked"])
def test_renewal_in_memory_finds_the_reason(
    memory: MemoryCluster, other: Client, clock: Clock, reason: str
) -> None:
    losses: Queue[LeaseLostError] = Queue()
    with memory.client() as client:
        client.hold("r", owner="job", ttl=600).acquire().on_lost(losses.put)
        ticket = other.ticket_of("r", "job") or ""
        if reason == "superseded":
            other.resume(ticket, ttl=600).acquire()
        elif reason == "released":
            other.release_ticket(ticket)
        else:
            memory.revoke("r")
        clock.advance(200)
        assert losses.get(timeout=PATIENCE).cause == reason
