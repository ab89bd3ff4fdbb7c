import asyncio
import copy
import pickle
import sqlite3
import threading
from contextlib import closing

import pytest
from helpers import PATIENCE, eventually, is_held

from fencepost import (
    Client,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
)
from fencepost.guard import GuardedTable
from fencepost.testing import MemoryCluster

SIDES = [Client.hold_shared, Client.hold_exclusive]


def test_exclusive_holder_is_alone_among_many_tasks() -> None:
    working: list[object] = []

    async def work(client: Client, side) -> None:
        async with side(client, "s", wait=PATIENCE):
            working.append(side)
            assert len(working) == 1 or SIDES[1] not in working
            await client.ainspect("s")  # The other tasks run meanwhile.
            working.remove(side)

    async def run() -> None:
        async with MemoryCluster.isolated().client() as client:
            await asyncio.gather(*(work(client, SIDES[n % 10 == 5]) for n in range(40)))

    asyncio.run(run())


def test_exclusive_lease_has_sorted_fences_and_can_be_copied(client: Client) -> None:
    with client.hold_exclusive("s") as lease:
        fences = lease.fences()
        copy.deepcopy(lease).check()
        assert pickle.loads(pickle.dumps(lease)).fences() == fences
    first = ["s/exclusive", "s/shared/0", "s/shared/1", "s/shared/10"]
    assert [fence.resource for fence in fences[:4]] == first
    assert [(fence.token, fence.issuer) for fence in fences] == [(fences[0].token, "memory")] * 257
    assert (lease.name, lease.remaining()) == ("s", 0)


def test_exclusive_lease_reports_its_maximum(client: Client) -> None:
    running_out, lost = threading.Event(), threading.Event()
    hold = client.hold_exclusive("s")
    lease = hold.acquire()
    lease.running_out(5, running_out.set)
    lease.on_lost(lambda _: lost.set())
    lease.move_at_most(4)
    assert running_out.wait(PATIENCE)
    lease.move_at_most(0)
    assert lost.wait(PATIENCE)
    with pytest.raises(LeaseLostError, match="maximum"):
        lease.check()


def test_exclusive_lease_gets_into_no_guard_with_one_mark(client: Client) -> None:
    table, advice = GuardedTable("t", dialect="sqlite"), "fenced transaction"
    with client.hold_exclusive("s") as lease, closing(sqlite3.connect(":memory:")) as db:
        for name in "token", "headers":
            with pytest.raises(AttributeError, match=advice):
                getattr(lease, name)
        with pytest.raises(InvalidArgumentError, match=advice):
            client.admit(lease)  # type: ignore[arg-type]
        with pytest.raises(InvalidArgumentError, match=advice):
            table.update(db.cursor(), key=1, token=lease, values={})  # type: ignore[arg-type]


def test_refusal_names_the_shared_lock_and_its_earliest_holder(memory, client):
    for slot, holder in [(9, "first"), (1, "second")]:
        memory.occupy(f"s/shared/{slot}", holder=holder)
    with pytest.raises(NotAcquiredError, match=r"s is busy: .*first") as refusal:
        client.hold_exclusive("s", at_least=60, keep_after_failure=True).acquire()
    assert (refusal.value.resource, refusal.value.holder) == ("s", "first")
    assert not is_held(client, "s/exclusive")


def test_revocation_during_the_wait_is_a_loss(memory, client, background):
    memory.occupy("s/shared/0")
    waiting = background(client.hold_exclusive("s", wait=PATIENCE).acquire)
    eventually(lambda: is_held(client, "s/exclusive"))
    memory.revoke("s/exclusive")
    assert isinstance(loss := waiting.exception(PATIENCE), LeaseLostError)
    assert loss.cause == "revoked"
