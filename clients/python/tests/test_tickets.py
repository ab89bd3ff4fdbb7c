"""Detach, resume and the release of a ticket."""

import asyncio
import json
import pickle
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

import pytest
from fake_cluster import PATIENCE, TOKEN, FakeCluster, eventually, granted, hang

from fencepost import (
    CallFailedError,
    Client,
    Event,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    TicketRefusedError,
)
from fencepost.testing import MemoryCluster
from fencepost.v1 import issuer_pb2 as pb

FIELDS = {"resource": "r", "holder": "sender", "token": str(TOKEN - 2), "issuer": "test"}
TICKET = json.dumps(FIELDS)
Background = Callable[..., Future[Any]]


def refusal(client: Client, ticket: str) -> str:
    with pytest.raises(TicketRefusedError, match="not mean that its work is done") as caught:
        client.resume(ticket).acquire()
    return str(pickle.loads(pickle.dumps(caught.value)).reason)


@pytest.fixture
def memory() -> MemoryCluster:
    return MemoryCluster.isolated()


@pytest.fixture
def local(memory: MemoryCluster) -> Iterator[Client]:
    with memory.client() as client:
        yield client


def test_lock_outlasts_its_sender_and_is_resumed_once(
    memory: MemoryCluster, local: Client, background: Background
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
    waiter = background(local.hold("ü", wait=PATIENCE).acquire)
    eventually(lambda: local.inspect("ü").waiters == 1)
    with local.resume(f" \ufeff{ticket}\r\n") as resumed:
        assert (resumed.holder, resumed.token > lease.token) == (lease.holder, True)
        assert refusal(local, ticket) == "used"
        assert not local.release_ticket(ticket)
        assert local.inspect("ü").token == resumed.token
    assert waiter.result(PATIENCE).token > resumed.token


def test_slot_moves_twice_with_asyncio(local: Client) -> None:
    async def main() -> None:
        async with local.hold_slot("r", 1) as lease:
            ticket = await lease.adetach(600)
        async with local.resume(ticket) as lease:
            ticket = await lease.adetach(600)
        assert (await local.ainspect("r/slots/0")).token == lease.token
        assert await local.arelease_ticket(ticket)
        assert (await local.ainspect("r/slots/0")).token is None

    asyncio.run(main())


def test_refusal_has_its_reason(memory: MemoryCluster, local: Client) -> None:
    released, revoked = (local.hold(name).acquire().detach(600) for name in "ab")
    expired = local.hold("c").acquire().detach(0.1)
    assert local.release_ticket(released)
    assert local.release_ticket(released)
    memory.revoke("b")
    eventually(lambda: local.inspect("c").token is None)
    unknown = json.dumps(FIELDS | {"issuer": "memory"})
    reasons = [refusal(local, ticket) for ticket in (released, revoked, expired, unknown)]
    assert reasons == ["released", "revoked", "expired", "unknown"]
    # Holds that were detached and never released leave nothing behind.
    (worker,) = local._runtime._workers.values()
    eventually(lambda: not worker.operations)


@pytest.mark.parametrize(
    "ticket",
    [
        None,
        "",
        "[]",
        TICKET[:-1],
        pytest.param("[" * 4000, id="deep"),
        pytest.param(json.dumps(FIELDS | {"more": "x" * 4096}), id="long"),
        *(json.dumps({k: v for k, v in FIELDS.items() if k != name}) for name in FIELDS),
        *(json.dumps(FIELDS | {"token": t}) for t in (7, "0", "+7", "\u0667", str(2**63))),
        json.dumps(FIELDS | {"holder": " "}),
    ],
)
def test_damaged_ticket_is_refused_before_any_call(local: Client, ticket: str) -> None:
    for use in (local.resume, local.release_ticket):
        with pytest.raises(InvalidArgumentError, match="invalid ticket"):
            use(ticket)
    assert not local._runtime._workers


@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_cancelled_detach_releases(
    cluster: FakeCluster, client: Client, is_acknowledged: bool
) -> None:
    async def main() -> None:
        hold = client.hold("r")
        detaching = asyncio.create_task((await hold.aacquire()).adetach(600))
        await asyncio.sleep(0)
        # This blocks the loop, so the task cannot take its ticket.
        cluster.await_calls("Renew")
        if is_acknowledged:
            assert hold._acquisition
            eventually(hold._acquisition._detachments[None].ticket.is_done)
        detaching.cancel()

    cluster.script("Renew", None if is_acknowledged else hang)
    asyncio.run(main())
    cluster.await_calls("Release")


def test_late_grant_that_has_ended_is_a_refusal(cluster: FakeCluster) -> None:
    cluster.script("Resume", granted(replayed=True))
    cluster.script("Renew", {"outcomes": [{"ended": {"how": pb.ENDED_HOW_EXPIRED}}]})
    events: list[Event] = []
    with Client(cluster.endpoints, timeout=PATIENCE, listener=events.append) as client:
        assert refusal(client, TICKET) == "expired"
        eventually(lambda: events)
    (event,) = events
    assert (event.kind, event.reason) == ("not_acquired", "other")
    assert isinstance(event.error, TicketRefusedError)
    assert not isinstance(event.error, NotAcquiredError | CallFailedError)
    assert (len(cluster.calls["Resume"]), cluster.calls["Acquire"]) == (1, [])


def test_duplicates_in_one_client_enter_once(local: Client, background: Background) -> None:
    ticket, barrier = local.hold("r").acquire().detach(600), threading.Barrier(4)

    def resume() -> object:
        barrier.wait(PATIENCE)
        return local.resume(ticket).acquire()

    results = [background(resume) for _ in range(4)]
    (winner,) = (r.result() for r in results if not r.exception(PATIENCE))
    assert local.inspect("r").token == winner.token
