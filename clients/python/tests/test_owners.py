"""Owners, the renewal of tickets, and which errors are temporary."""

import asyncio
import json
import pickle
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from fake_cluster import TOKEN, FakeCluster, fail

import fencepost
from fencepost import Client, InvalidArgumentError, TicketRefusedError
from fencepost.testing import MemoryCluster

FIELDS = {"resource": "r", "holder": "sender", "token": str(TOKEN), "issuer": "test"}
TICKET = json.dumps(FIELDS)


@pytest.fixture
def local() -> Iterator[Client]:
    with MemoryCluster.isolated().client() as client:
        yield client


@pytest.mark.parametrize("owner", ["", "x" * 45, "a/b", " a", "a\n", 7])
def test_invalid_owner_is_refused_before_any_call(local: Client, owner: Any) -> None:
    local.close()
    calls: list[Callable[..., object]] = [local.hold, local.elect, local.locked, local.ticket_of]
    for call in calls:
        with pytest.raises(InvalidArgumentError, match="invalid owner"):
            call("r", owner=owner)


def test_each_kind_of_hold_is_found_by_its_owner(local: Client) -> None:
    owner = "a:" + "🔒" * 42
    with (
        local.hold("a", owner=owner),
        local.elect("b", owner=owner),
        local.hold_all(["c", "d", "e"], wait=60, owner=owner),
        local.hold_slot("f", 1, owner=owner),
    ):
        assert all(local.ticket_of(name, owner) for name in [*"abcde", "f/slots/0"])
        with pytest.raises(fencepost.NotAcquiredError):
            local.hold("a", owner=owner).acquire()
    assert local.ticket_of("a", owner) is None

    @local.locked("g", owner=lambda job: job)
    def find(job: str) -> str | None:
        return asyncio.run(local.aticket_of("g", job))

    assert find("job-1")


def test_renewal_is_refused_as_a_resume_is(local: Client) -> None:
    with local.hold("r", owner="job") as lease:
        first = lease.detach(600)
    local.renew_ticket(first)
    asyncio.run(local.arenew_ticket(first))
    with local.resume(first) as lease:
        second = lease.detach(600)
    assert local.ticket_of("r", "job") == second
    with pytest.raises(TicketRefusedError, match="unknown"):
        local.renew_ticket(second.replace("job", "other"))
    local.release_ticket(second)
    for ticket, reason in [(first, "used"), (second, "released")]:
        with pytest.raises(TicketRefusedError, match=reason):
            local.renew_ticket(ticket)


def test_failed_calls_say_whether_they_are_temporary(cluster: FakeCluster, client: Client) -> None:
    def is_temporary(*steps: object) -> bool:
        cluster.script("Resume", *steps)
        with pytest.raises(fencepost.FencepostError) as caught:
            client.resume(TICKET).acquire()
        return bool(pickle.loads(pickle.dumps(caught.value)).is_temporary)

    for code in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
        assert is_temporary(fail(code, retry_after_ms="999000"))
    assert is_temporary(fail("RESOURCE_EXHAUSTED", "LIMIT"))
    for code in ("INVALID_ARGUMENT", "PERMISSION_DENIED", "UNAUTHENTICATED"):
        assert not is_temporary(fail(code))
    assert not is_temporary({"refused": {}})


def test_busy_and_lost_locks_are_temporary_unless_the_client_is_closed() -> None:
    def is_temporary(call: Callable[[], object]) -> bool:
        with pytest.raises(fencepost.FencepostError) as caught:
            call()
        return caught.value.is_temporary

    memory = MemoryCluster.isolated()
    with memory.client() as client:
        lost, closed = client.hold("a").acquire(), client.hold("b").acquire()
        memory.occupy("a")
        assert is_temporary(lost.check)
        assert is_temporary(client.hold("a").acquire)
    assert not is_temporary(closed.check)
    assert not is_temporary(client.hold("c").acquire)
