"""The class `Worker` of examples/recipes/partitions.py with the cluster in memory. test_partitions.py runs the program."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from functools import partial
from typing import NamedTuple

import fencepost
import partitions
import pytest
from fencepost.guard import ForeignTokenError, StaleTokenError
from fencepost.testing import MemoryCluster
from leader_harness import PATIENCE, wait_until

ALL = set(range(16))
# If the pool has the workers a and b. The tests in Go expect the same share.
SHARE_OF_B = {1, 2, 5, 7, 8, 9, 11, 12, 13}
POLL = 0.02


class Turn(NamedTuple):
    """Who has run a batch."""

    worker: str
    token: int


class Pool:
    """Workers in another thread, and a store in which each partition has at most one batch of work."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.cluster = MemoryCluster.isolated()
        self.observer = self.cluster.client()
        self.clients: dict[str, fencepost.Client] = {}
        self.tasks: dict[str, asyncio.Task[None]] = {}
        self.due: set[int] = set()
        self.done: dict[int, Turn] = {}
        self.polls: list[float] = []
        self.due_error: Exception | None = None
        self.in_batch: list[Callable[[], Awaitable[object]]] = []  # Each runs once.

    def start(self, name: str, time_limit: float = 60, ttl: float = 3600) -> None:
        client = self.clients[name] = self.cluster.client(timeout=0.5, holder=name)
        batch = partial(self.batch, name)
        worker = partitions.Worker(
            client=client, pool="pool", name=name, partitions=len(ALL), ttl=ttl, poll=POLL, due=self.find_due, batch=batch
        )
        worker.time_limit = time_limit
        task: Future[asyncio.Task[None]] = Future()
        self.loop.call_soon_threadsafe(lambda: task.set_result(asyncio.create_task(worker.run())))
        self.tasks[name] = task.result(PATIENCE)

    def stop(self, name: str) -> None:
        self.loop.call_soon_threadsafe(self.tasks[name].cancel)

    async def find_due(self, held: list[int]) -> list[int]:
        self.polls.append(time.monotonic())
        if self.due_error:
            raise self.due_error
        return list(self.due.intersection(held))

    async def batch(self, name: str, partition: int, lease: fencepost.Lease) -> None:
        if self.in_batch:
            await self.in_batch.pop()()
        self.done[partition] = Turn(name, lease.token)
        self.due.discard(partition)

    def relay(self, due: set[int] = ALL) -> dict[int, Turn]:
        """Gives work to some partitions, and returns who has done it."""
        self.done, self.due = {}, set(due)
        wait_until(lambda: not self.due, "the batches")
        return self.done

    def locks(self, prefix: str = "") -> dict[str, str]:
        """Returns the worker that has each held resource."""
        return {grant.resource: grant.holder.split(":")[0] for grant in self.observer.list(prefix)}

    def await_shares(self, of_b: set[int]) -> dict[int, Turn]:
        """Returns who runs the batches once the pool has settled. The worker a has all that b does not have."""
        owners = {partition: "b" if partition in of_b else "a" for partition in ALL}
        locks = {resource_of(partition): owner for partition, owner in owners.items()}
        wait_until(lambda: self.locks("pool/partitions/") == locks, "the shares")
        done = self.relay()
        assert {partition: turn.worker for partition, turn in done.items()} == owners
        return done

    def begin_long_batch(self, partition: int) -> Callable[[], object]:
        """Returns during a batch, which lasts until the result is called."""
        finish = asyncio.Event()
        self.in_batch.append(finish.wait)
        self.done, self.due = {}, {partition}
        wait_until(lambda: not self.in_batch, "the batch")
        return partial(self.loop.call_soon_threadsafe, finish.set)


@pytest.fixture
def pool(monkeypatch: pytest.MonkeyPatch) -> Iterator[Pool]:
    monkeypatch.setattr(partitions, "PAUSE_SECONDS", 0.05)
    monkeypatch.setattr(partitions, "ABSENCE_SECONDS", 3)
    pool = Pool(asyncio.new_event_loop())
    thread = threading.Thread(target=pool.loop.run_forever, daemon=True)
    thread.start()
    pool.start("a")
    yield pool
    for name, task in pool.tasks.items():
        pool.stop(name)
        wait_until(task.done, f"the end of {name}")
        pool.clients[name].close()
    pool.observer.close()
    pool.loop.call_soon_threadsafe(pool.loop.stop)
    thread.join()
    pool.loop.close()


def resource_of(partition: int) -> str:
    return f"pool/partitions/{partition}"


def moves(before: dict[int, Turn], after: dict[int, Turn]) -> set[int]:
    return {partition for partition in after if before[partition] != after[partition]}


async def fail(error: Exception) -> None:
    raise error


def test_only_the_share_of_a_worker_moves_when_it_joins_and_stops(pool: Pool) -> None:
    alone = pool.await_shares(set())
    pool.start("b")
    assert moves(alone, pool.await_shares(SHARE_OF_B)) == SHARE_OF_B
    pool.stop("b")
    assert moves(alone, pool.await_shares(set())) == SHARE_OF_B


def test_partition_is_given_up_only_after_its_batch(pool: Pool) -> None:
    pool.await_shares(set())
    busy = min(SHARE_OF_B)
    finish = pool.begin_long_batch(busy)
    pool.start("b")
    assert {turn.worker for turn in pool.relay(SHARE_OF_B - {busy}).values()} == {"b"}
    assert pool.locks()[resource_of(busy)] == "a"
    finish()
    wait_until(lambda: busy in pool.done, "the end of the batch")
    pool.await_shares(SHARE_OF_B)


def test_shutdown_leaves_the_pool_at_once_and_finishes_the_batch(pool: Pool) -> None:
    pool.await_shares(set())
    finish = pool.begin_long_batch(3)
    pool.stop("a")
    wait_until(lambda: pool.locks() == {resource_of(3): "a"}, "the release of all other locks")
    assert not pool.tasks["a"].done()
    finish()
    wait_until(pool.tasks["a"].cancelled, "the end of the worker")
    assert 3 in pool.done
    wait_until(lambda: not pool.locks(), "the last release")


def test_partition_of_a_dead_worker_delays_no_other_and_is_taken_again(pool: Pool) -> None:
    before = pool.await_shares(set())
    pool.cluster.occupy(resource_of(3))
    wait_until(lambda: pool.observer.inspect(resource_of(3)).waiters, "a new request")
    assert not moves(before, pool.relay(ALL - {3}))
    pool.cluster.revoke(resource_of(3))
    assert moves(before, pool.await_shares(set())) == {3}


def test_worker_without_membership_gives_up_its_share_and_rejoins(pool: Pool) -> None:
    pool.start("b")
    before = pool.await_shares(SHARE_OF_B)
    pool.cluster.occupy("pool/members/b")
    wait_until(lambda: "b" not in pool.locks().values(), "the release of the share")
    pool.cluster.revoke("pool/members/b")
    assert moves(before, pool.await_shares(SHARE_OF_B)) == SHARE_OF_B


def test_failed_list_keeps_the_share(pool: Pool, caplog: pytest.LogCaptureFixture) -> None:
    before = pool.await_shares(set())
    pool.cluster.set_available(False)
    wait_until(lambda: "cannot list the members" in caplog.text, "a failed list")
    assert not moves(before, pool.relay())
    pool.cluster.set_available(True)
    assert not moves(before, pool.await_shares(set()))


def test_errors_of_the_database_move_nothing_and_cause_no_busy_loop(pool: Pool) -> None:
    before = pool.await_shares(set())
    down = OSError("the database is down")
    pool.in_batch += [partial(fail, down)] * 5
    began = time.monotonic()
    assert not moves(before, pool.relay({3}))
    assert pool.polls[-1] - began > 4 * POLL

    pool.due_error, pool.polls = down, []
    wait_until(lambda: len(pool.polls) > 6, "failed polls")
    assert pool.polls[6] - pool.polls[1] > 4 * POLL
    pool.due_error = None
    assert not moves(before, pool.relay())


def test_refused_partition_gets_a_new_token(pool: Pool) -> None:
    before = pool.await_shares(set())
    pool.in_batch.append(partial(fail, StaleTokenError(1, 2)))
    assert moves(before, pool.relay({3})) == {3}
    assert moves(before, pool.relay()) == {3}


def test_permanent_error_ends_the_worker(pool: Pool) -> None:
    pool.await_shares(set())
    pool.clients["a"].close()
    wait_until(pool.tasks["a"].done, "the end of the worker")
    assert isinstance(pool.tasks["a"].exception(), fencepost.ClientClosedError | fencepost.LeaseLostError)


async def hang_despite_cancellation(finish: asyncio.Event) -> None:
    try:
        await finish.wait()
    finally:
        await finish.wait()


@pytest.mark.parametrize("fault", ["foreign fencing token", "time limit"])
def test_unfit_worker_leaves_its_share_to_the_others_before_it_ends(pool: Pool, fault: str) -> None:
    pool.start("b", time_limit=1)
    pool.await_shares(SHARE_OF_B)
    finish = asyncio.Event()
    is_slow = fault == "time limit"
    pool.in_batch.append(partial(hang_despite_cancellation, finish) if is_slow else partial(fail, ForeignTokenError("a", "b")))
    assert pool.relay({1})[1].worker == "a"
    pool.await_shares(set())
    assert not pool.tasks["b"].done(), "a restart could take the share back at once"
    wait_until(pool.tasks["b"].done, "the end of the worker")
    error = pool.tasks["b"].exception()
    assert isinstance(error, partitions.UnfitError)
    assert fault in str(error)
    pool.loop.call_soon_threadsafe(finish.set)


def test_batch_that_blocks_the_event_loop_costs_the_share(pool: Pool) -> None:
    pool.stop("a")
    pool.start("b", time_limit=1, ttl=3)
    pool.await_shares(ALL)
    finish = threading.Event()

    async def block() -> None:
        finish.wait(2 * PATIENCE)

    pool.in_batch.append(block)
    pool.due = {1}
    try:
        wait_until(lambda: not pool.locks(), "the end of all locks")
    finally:
        finish.set()
    wait_until(pool.tasks["b"].done, "the end of the worker")
    assert pool.tasks["b"].exception()
