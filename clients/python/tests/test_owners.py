"""Owners, the renewal of tickets, and which errors are temporary."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

import fencepost
from fencepost import Client, InvalidArgumentError, TicketRefusedError
from fencepost.testing import MemoryCluster


@pytest.mark.parametrize("owner", ["", "x" * 45, "a/b", " a", "a\n", 7])
def test_invalid_owner_is_refused_before_any_call(client: Client, owner: Any) -> None:
    client.close()
    calls: list[Callable[..., object]] = [
        client.hold,
        client.elect,
        client.locked,
        client.ticket_of,
    ]
    for call in calls:
        with pytest.raises(InvalidArgumentError, match="invalid owner"):
            call("r", owner=owner)


def test_each_kind_of_hold_is_found_by_its_owner(client: Client) -> None:
    owner = "a:" + "🔒" * 42
    with (
        client.hold("a", owner=owner),
        client.elect("b", owner=owner),
        client.hold_all(["c", "d", "e"], wait=60, owner=owner),
        client.hold_slot("f", 1, owner=owner),
    ):
        assert all(client.ticket_of(name, owner) for name in [*"abcde", "f/slots/0"])
        with pytest.raises(fencepost.NotAcquiredError):
            client.hold("a", owner=owner).acquire()
    assert client.ticket_of("a", owner) is None

    @client.locked("g", owner=lambda job: job)
    def find(job: str) -> str | None:
        return asyncio.run(client.aticket_of("g", job))

    assert find("job-1")


def test_renewal_is_refused_as_a_resume_is(client: Client) -> None:
    with client.hold("r", owner="job") as lease:
        first = lease.detach(600)
    client.renew_ticket(first)
    asyncio.run(client.arenew_ticket(first))
    with client.resume(first) as lease:
        second = lease.detach(600)
    assert client.ticket_of("r", "job") == second
    with pytest.raises(TicketRefusedError, match="unknown"):
        client.renew_ticket(second.replace("job", "other"))
    client.release_ticket(second)
    for ticket, reason in [(first, "used"), (second, "released")]:
        with pytest.raises(TicketRefusedError, match=reason):
            client.renew_ticket(ticket)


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
