"""Each process of this program is a worker of a pool that divides the partitions of an outbox.

Copy the code above `Relay`; docs/using-locks.md explains it. The rest is a demo, which moves messages from the table outbox to
the table delivered. It needs `pip install 'psycopg[binary]'`, and PostgreSQL at DATABASE_URL with the tables of partitions.sql.
"""

import argparse
import asyncio
import hashlib
import logging
import math
import os
import signal
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import fencepost
import psycopg
from fencepost.guard import ForeignTokenError, StaleTokenError
from fencepost.guard.dbapi import fenced

# Between two lists of the members, and between two holds of one lock.
PAUSE_SECONDS = 1.0
# How long an unfit worker stays out of the pool before it ends. A supervisor may restart it at once, and the others would then
# never get to serve its share.
ABSENCE_SECONDS = 10.0

logger = logging.getLogger(__name__)


class UnfitError(Exception):
    """The worker cannot serve its share, and has left it to the others."""


class _Held(NamedTuple):
    lease: fencepost.Lease
    ended: asyncio.Event  # set after a loss, or a refusal of the token
    busy: asyncio.Lock  # held during a batch


@dataclass(kw_only=True)
class Worker:
    """A member of a pool that divides partitions. All workers must use the same `pool` and `partitions`.

    Args:
        name: Must be unique, and stay the same after a restart. A crashed process remains a member for the TTL, so a worker
            that keeps crashing would take a share under each new name.
        poll: The seconds that an idle worker waits before it calls `due` again.
        due: Returns those of the given partitions that have work.
        batch: Does some work of a partition, and must fence its reads and writes. Only `time_limit` cancels it.
        time_limit: The seconds that a call of `due` or `batch` may take. If a call blocks the event loop for twice as long,
            the worker closes the client.
    """

    client: fencepost.Client
    pool: str
    name: str
    partitions: int
    ttl: float
    poll: float
    due: Callable[[list[int]], Awaitable[list[int]]]
    batch: Callable[[int, fencepost.Lease], Awaitable[None]]
    time_limit: float = 60

    async def run(self) -> None:
        """Joins the pool, and runs one batch at a time. It logs the errors of `due` and `batch`, and calls them again.

        After a cancellation, or a permanent error of the cluster, it leaves the pool at once, finishes its batch, and raises.
        Close the client afterwards, which waits for the last releases.

        After a foreign token, or a call beyond `time_limit`, it leaves the pool, and raises `UnfitError` 10 s later. Exit then,
        because that call may still run.
        """
        try:
            await self._run_as_member()
        except UnfitError as error:
            logger.error("left the pool: %s", error)
            await asyncio.sleep(ABSENCE_SECONDS)
            raise

    async def _run_as_member(self) -> None:
        member = f"{self.pool}/members/{self.name}"
        with suppress(fencepost.FencepostError):  # The hold deals with these.
            if holder := (await self.client.ainspect(member)).holder:
                advice = "unless it has crashed, give each worker its own name"
                logger.warning("waiting for another process with this name (%s has %s); %s", holder, member, advice)
        self._held: dict[int, _Held] = {}
        self._tasks: set[asyncio.Task[Any]] = set()
        self._failure: asyncio.Future[None] = asyncio.Future()
        membership = self._spawn(self._keep(member, self._follow_members))
        polling = self._spawn(self._poll())
        self._call_began, has_ended = math.inf, threading.Event()
        threading.Thread(target=self._watch_calls, args=[has_ended], daemon=True).start()
        try:
            await self._failure
        finally:
            has_ended.set()
            membership.cancel()
            polling.cancel()
            await asyncio.wait(self._tasks)

    def _spawn[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task that `run` waits for, and whose error ends `run`."""

        def forget(task: asyncio.Task[T]) -> None:
            self._tasks.remove(task)
            if not task.cancelled() and (error := task.exception()) and not self._failure.done():
                self._failure.set_exception(error)

        self._tasks.add(task := asyncio.create_task(coroutine))
        task.add_done_callback(forget)
        return task

    async def _keep(self, resource: str, work: Callable[[fencepost.Lease], Awaitable[None]]) -> None:
        """Waits for a lock, and runs `work` under it. It repeats this until it is cancelled."""
        while True:
            try:
                async with self.client.hold(resource, ttl=self.ttl, wait=3600) as lease:
                    await work(lease)
            except fencepost.FencepostError as error:
                if not error.is_temporary:
                    raise
            await asyncio.sleep(PAUSE_SECONDS)

    async def _follow_members(self, membership: fencepost.Lease) -> None:
        """Adjusts the worker's share to the members. All its partitions end with the membership."""
        share: dict[int, asyncio.Task[None]] = {}
        known: list[str] = []
        size = 0  # of the last list
        try:
            while True:
                membership.check()
                try:
                    members = [grant.resource async for grant in self.client.alist(f"{self.pool}/members/")]
                except fencepost.FencepostError as error:
                    if not error.is_temporary:
                        raise
                    logger.warning("cannot list the members, so the share stays: %s", error)
                else:
                    # Workers often start together. Each would ask for far too many partitions before it has seen the others.
                    is_growing, size = len(members) > size, len(members)
                    if not is_growing and members != known:
                        known = members
                        self._rebalance(share, membership.resource, members)
                await asyncio.sleep(PAUSE_SECONDS)
        except fencepost.LeaseLostError as loss:
            logger.warning("the membership has ended: %s", loss)
        finally:
            for task in share.values():
                task.cancel()

    def _rebalance(self, share: dict[int, asyncio.Task[None]], member: str, members: list[str]) -> None:
        for partition in range(self.partitions):
            is_mine = member in members and wins(member, members, partition)
            if is_mine and partition not in share:
                resource = f"{self.pool}/partitions/{partition}"
                share[partition] = self._spawn(self._keep(resource, partial(self._serve, partition)))
            elif not is_mine and partition in share:
                share.pop(partition).cancel()

    async def _serve(self, partition: int, lease: fencepost.Lease) -> None:
        """Offers a partition to `_poll` while its lock is held. It returns only between two batches."""
        logger.debug("serving partition=%d", partition)
        held = self._held[partition] = _Held(lease, asyncio.Event(), asyncio.Lock())
        try:
            lease.on_lost(lambda _: held.ended.set())
            await held.ended.wait()
        finally:
            del self._held[partition]
            await held.busy.acquire()

    async def _poll(self) -> None:
        """Gives each partition that has work one turn, again and again."""
        while True:
            has_worked = False
            try:
                for partition in await self._limit("the search for work", self.due(list(self._held))):
                    has_worked |= await asyncio.shield(self._spawn(self._run_batch(partition)))
            except UnfitError:
                raise
            except Exception as error:
                logger.warning("cannot look for work: %s", error)
            await asyncio.sleep(0 if has_worked else self.poll)

    async def _run_batch(self, partition: int) -> bool:
        """Returns whether a batch has succeeded."""
        if not (held := self._held.get(partition)):
            return False
        try:
            async with held.busy:
                await self._limit(f"a batch of the partition {partition}", self.batch(partition, held.lease))
        except UnfitError:
            raise
        except ForeignTokenError as error:
            raise UnfitError(str(error)) from error
        except Exception as error:
            logger.warning("a batch of the partition %d has failed: %s", partition, error)
            if isinstance(error, StaleTokenError):
                held.ended.set()  # A newer holder has worked, so only a new token helps.
            return False
        return True

    async def _limit[T](self, what: str, call: Awaitable[T]) -> T:
        """Raises `UnfitError` after the time limit. Unlike `asyncio.timeout`, it does not wait for a cleanup that hangs too."""
        began, task = time.monotonic(), asyncio.ensure_future(call)
        self._call_began = began
        try:
            await asyncio.wait([task], timeout=self.time_limit)
        finally:
            self._call_began = math.inf
            task.cancel()
        if not task.done() or time.monotonic() - began > self.time_limit:
            raise UnfitError(f"{what} has exceeded the time limit of {self.time_limit:g} s")
        return task.result()

    def _watch_calls(self, has_ended: threading.Event) -> None:
        """Closes the client if a call blocks the event loop. The client's thread would otherwise renew the locks for ever."""
        while not has_ended.wait(self.time_limit / 2):
            if time.monotonic() - self._call_began > 2 * self.time_limit:
                logger.error("a call blocks the event loop, so the worker leaves the pool")
                self.client.close()
                return


def wins(member: str, members: list[str], partition: int) -> bool:
    """Implements rendezvous hashing: a partition belongs to the member with the highest score.

    So only the partitions of a member that joins or leaves move. The recipe in Go has the same scores.
    """

    def score(member: str) -> bytes:
        return hashlib.sha256(f"{member} {partition}".encode()).digest()

    own = score(member)
    return all(score(other) <= own for other in members)


class Relay:
    """Needs only one connection, because the worker makes one call at a time."""

    def __init__(self, url: str, issuer: str, delay: float) -> None:
        self._url, self._issuer, self._delay = url, issuer, delay
        self._db: psycopg.AsyncConnection[Any] | None = None

    async def due(self, partitions: list[int]) -> list[int]:
        """Needs one query for all partitions of the worker."""
        db = await self._connection()
        cursor = await db.execute("SELECT DISTINCT partition FROM outbox WHERE partition = ANY(%s)", [partitions])
        return [partition for (partition,) in await cursor.fetchall()]

    async def batch(self, partition: int, lease: fencepost.Lease) -> None:
        """Relays the oldest messages of a partition."""
        db = await self._connection()
        # The read is fenced too. Otherwise the previous holder could still apply these messages after it.
        async with fenced(db, lease, issuer=self._issuer):
            cursor = await db.execute("SELECT id, payload FROM outbox WHERE partition = %s ORDER BY id LIMIT 100", [partition])
            messages: dict[int, str] = dict(await cursor.fetchall())
        if not messages:
            return
        logger.info("relaying partition=%d messages=%d", partition, len(messages))
        await asyncio.sleep(self._delay)  # Slow work belongs here, outside the transactions.
        async with fenced(db, lease, issuer=self._issuer):
            insert = "INSERT INTO delivered (partition, payload) SELECT %s, unnest(%s::text[])"
            await db.execute(insert, [partition, list(messages.values())])
            # Ids can commit out of order, so a cursor or a range of ids would lose messages.
            await db.execute("DELETE FROM outbox WHERE id = ANY(%s)", [list(messages)])

    async def aclose(self) -> None:
        if self._db:
            await self._db.close()

    async def _connection(self) -> psycopg.AsyncConnection[Any]:
        if not self._db or self._db.closed:
            self._db = await psycopg.AsyncConnection.connect(self._url, autocommit=True)
            # A worker that froze inside a transaction keeps the mark locked until the idle timeout. The other
            # partitions must not wait for that, so the batch fails quickly, and is repeated.
            await self._db.execute("SET lock_timeout = '100ms'")
        return self._db


async def main() -> None:
    parser = argparse.ArgumentParser(description="Relays its share of the partitions of an outbox.")
    parser.add_argument("--name", default=socket.gethostname(), help="unique in the pool, and the same after a restart")
    parser.add_argument("--partitions", type=int, default=4096)
    parser.add_argument("--issuer", default="dev")
    parser.add_argument("--ttl", type=float, default=10, help="in seconds")
    parser.add_argument("--poll", type=float, default=0.2, help="the seconds after which an idle worker looks for messages")
    parser.add_argument("--time-limit", type=float, default=60, help="the seconds after which a batch ends the worker")
    parser.add_argument("--delay", type=float, default=0, help="the seconds between reading a batch and applying it")
    parser.add_argument("--verbose", action="store_true", help="log each partition that this worker gets")
    arguments = parser.parse_args()
    url = os.environ.get("DATABASE_URL") or parser.error("set DATABASE_URL to a PostgreSQL database")
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logger.setLevel(logging.DEBUG if arguments.verbose else logging.INFO)

    async with fencepost.Client() as client, aclosing(Relay(url, arguments.issuer, arguments.delay)) as relay:
        worker = Worker(
            client=client,
            pool="outbox",
            name=arguments.name,
            partitions=arguments.partitions,
            ttl=arguments.ttl,
            poll=arguments.poll,
            due=relay.due,
            batch=relay.batch,
            time_limit=arguments.time_limit,
        )
        running = asyncio.create_task(worker.run())
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, running.cancel)
        with suppress(asyncio.CancelledError):
            await running


if __name__ == "__main__":
    asyncio.run(main())
