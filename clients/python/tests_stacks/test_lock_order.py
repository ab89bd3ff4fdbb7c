"""A hold inside a transaction that has already locked the mark of its resource."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from django.db import transaction
from sqlalchemy.ext.asyncio import AsyncSession
from support import Database, fence, only

from fencepost import Client, NotAcquiredError
from fencepost.guard import django, sqlalchemy
from fencepost.testing import MemoryCluster

pytestmark = only("postgresql")

CAUSE = "take the lock outside the transaction"


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setattr("fencepost._deadlock.DEADLOCK_SECONDS", 0.05)
    cluster = MemoryCluster.isolated()
    cluster.occupy("busy")
    with cluster.client() as client:
        yield client


@pytest.mark.usefixtures("django_databases")
def test_request_does_not_wait_for_a_holder_that_waits_for_it(db: Database, client: Client) -> None:
    def work() -> None:
        with client.hold("r") as lease:
            db.deposit(lease)

    with ThreadPoolExecutor() as threads, transaction.atomic():
        for _ in range(2):  # A free lock is no deadlock.
            with client.hold("r", wait=10) as lease, django.fenced(lease):
                pass
        threads.submit(work)
        db.wait_for_waiter()
        for hold in client.hold("r", wait=10), client.hold_all(["q", "r"], wait=10):
            with pytest.raises(NotAcquiredError, match=CAUSE), hold:
                pass
    assert db.balance() == 10


@pytest.mark.usefixtures("django_databases")
def test_hold_waits_once_the_mark_is_unlocked(client: Client) -> None:
    def assert_waits() -> None:
        with pytest.raises(NotAcquiredError) as caught, client.hold("busy", wait=0.1):
            pass
        assert CAUSE not in str(caught.value)

    with transaction.atomic():
        transaction.on_commit(assert_waits)
        with suppress(KeyError), django.fenced(fence(5, "busy")):
            raise KeyError
        assert_waits()
        django.raise_mark(fence(5, "busy"))
    assert_waits()


@pytest.mark.usefixtures("django_databases")
def test_shared_lock_does_not_wait_for_a_holder_that_needs_a_locked_mark(client: Client) -> None:
    with transaction.atomic():
        with client.hold_shared("s") as lease:
            django.raise_mark(lease)
        with client.hold_exclusive("s"):
            for hold in client.hold_shared, client.hold_exclusive:
                with pytest.raises(NotAcquiredError, match=CAUSE):
                    hold("s", wait=60).acquire()


@pytest.mark.anyio
async def test_only_the_task_of_the_transaction_stops_waiting(db: Database, client: Client) -> None:
    async def refusal() -> str:
        with pytest.raises(NotAcquiredError) as caught:
            await client.hold("busy", wait=0.1).__aenter__()
        return str(caught.value)

    engine = db.async_engine()
    async with AsyncSession(engine) as session, session.begin():
        async with sqlalchemy.fenced(session, fence(5, "busy")):
            pass
        assert CAUSE in await refusal()
        assert CAUSE not in await asyncio.create_task(refusal())
    assert CAUSE not in await refusal()
    await engine.dispose()
