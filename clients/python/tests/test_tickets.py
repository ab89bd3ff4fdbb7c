"""Detach, resume and the release of a ticket."""

import asyncio
import json
import pickle
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest
from helpers import PATIENCE, eventually, is_held

from fencepost import (
    Client,
    Event,
    InvalidArgumentError,
    LeaseLostError,
    TicketRefusedError,
)
from fencepost.testing import MemoryCluster

FIELDS = {"resource": "r", "holder": "sender", "token": "7", "issuer": "test"}
TICKET = json.dumps(FIELDS)
Background = Callable[..., Future[Any]]


def refusal(client: Client, ticket: str) -> str:
    with pytest.raises(TicketRefusedError, match="not mean that its work is done") as caught:
        client.resume(ticket).acquire()
    return str(pickle.loads(pickle.dumps(caught.value)).reason)


def test_lock_outlasts_its_sender_and_is_resumed_once(
    memory: MemoryCluster, client: Client, background: Background
) -> None:
    events: list[Event] = []
    with memory.client(listener=events.append) as sender, sender.hold("ü") as lease:
        lease.on_lost(lambda _: events.append(Event(kind="callback")))
        ticket = lease.detach(600)
        with pytest.raises(LeaseLostError, match="detached"):
            lease.detach(600)
    eventually(lambda: [event.kind for event in events] == ["acquired", "released"])
    expected = f'"holder":"{lease.holder}","token":"{lease.token}","issuer":"memory"'
    assert ticket == f'{{"resource":"ü",{expected}}}'
    waiter = background(client.hold("ü", wait=PATIENCE).acquire)
    eventually(lambda: client.inspect("ü").waiters == 1)
    with client.resume(f" \ufeff{ticket}\r\n") as resumed:
        assert (resumed.holder, resumed.token > lease.token) == (lease.holder, True)
        assert refusal(client, ticket) == "used"
        assert not client.release_ticket(ticket)
        assert client.inspect("ü").token == resumed.token
    assert waiter.result(PATIENCE).token > resumed.token


def test_slot_moves_twice_with_asyncio(client: Client) -> None:
    async def main() -> None:
        async with client.hold_slot("r", 1) as lease:
            ticket = await lease.adetach(600)
        async with client.resume(ticket) as lease:
            ticket = await lease.adetach(600)
        assert (await client.ainspect("r/slots/0")).token == lease.token
        assert await client.arelease_ticket(ticket)
        assert (await client.ainspect("r/slots/0")).token is None

    asyncio.run(main())


def test_refusal_has_its_reason(memory: MemoryCluster, client: Client) -> None:
    released, revoked = (client.hold(name).acquire().detach(600) for name in "ab")
    expired = client.hold("c").acquire().detach(0.1)
    assert client.release_ticket(released)
    assert client.release_ticket(released)
    memory.revoke("b")
    eventually(lambda: client.inspect("c").token is None)
    unknown = json.dumps(FIELDS | {"issuer": "memory"})
    reasons = [refusal(client, ticket) for ticket in (released, revoked, expired, unknown)]
    assert reasons == ["released", "revoked", "expired", "unknown"]
    # Holds that were detached and never released leave nothing behind.
    assert not client._runtime.started()[1]._open


@pytest.mark.parametrize(
    "ticket",
    [
        None,
        "",
        "[]",
        "\ud800",
        TICKET[:-1],
        pytest.param("[" * 4000, id="deep"),
        pytest.param(json.dumps(FIELDS | {"more": "x" * 4096}), id="long"),
        *(json.dumps({k: v for k, v in FIELDS.items() if k != name}) for name in FIELDS),
        *(json.dumps(FIELDS | {"token": t}) for t in (7, "0", "+7", "\u0667", str(2**63))),
        json.dumps(FIELDS | {"holder": " "}),
    ],
)
def test_damaged_ticket_is_refused_before_any_call(client: Client, ticket: str) -> None:
    for use in (client.resume, client.release_ticket):
        with pytest.raises(InvalidArgumentError, match="invalid ticket"):
            use(ticket)
    assert not client._runtime._started


def test_duplicates_in_one_client_enter_once(client: Client, background: Background) -> None:
    ticket, barrier = client.hold("r").acquire().detach(600), threading.Barrier(4)

    def resume() -> object:
        barrier.wait(PATIENCE)
        return client.resume(ticket).acquire()

    results = [background(resume) for _ in range(4)]
    (winner,) = (r.result() for r in results if not r.exception(PATIENCE))
    assert client.inspect("r").token == winner.token


@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_cancelled_detach_releases(memory, client, is_acknowledged):
    async def main():
        lease = await client.hold("r").aacquire()
        memory.set_available(is_acknowledged)
        detaching = asyncio.create_task(lease.adetach(600))
        await asyncio.sleep(0)
        # This blocks the loop, so the task cannot take its ticket.
        time.sleep(0.3)  # noqa: ASYNC251
        detaching.cancel()
        await asyncio.wait([detaching])
        assert detaching.cancelled()

    asyncio.run(main())
    memory.set_available(True)
    eventually(lambda: not is_held(client))


def test_refused_detach_changes_nothing(client):
    with (
        client.hold_all(["a"]) as group,
        client.hold_shared("s") as shared,
        client.hold("r", at_least=600) as early,
        client.hold("k") as plain,
    ):
        for lease, keep in [(group["a"], 60), (shared, 60), (early, 60), (plain, 0)]:
            with pytest.raises(InvalidArgumentError):
                lease.detach(keep)
            lease.check()
