"""Runs commands of the conformance suite: one JSON object a line on stdin and stdout."""

import argparse
import asyncio
import json
import logging
import os
import sys
import threading
import time
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import fencepost
from fencepost.guard import Fence
from fencepost.testing import MemoryCluster

# How many locks of `hold_many` are acquired at a time.
LANES = 8

output_lock = threading.Lock()


def emit(event, **fields):
    with output_lock:
        print(json.dumps({"event": event, **fields}), flush=True)


def announce(
    id: str, held: fencepost.Lease | fencepost.LeaseGroup | fencepost.ExclusiveLease
) -> None:
    def name(lease: fencepost.Lease | Fence) -> dict[str, str]:
        return {"resource": lease.resource, "token": str(lease.token)}

    if isinstance(held, fencepost.LeaseGroup):
        emit("held_all", id=id, leases=[name(lease) for lease in held.values()])
    elif isinstance(held, fencepost.ExclusiveLease):
        emit("held_all", id=id, leases=[name(fence) for fence in held.fences()])
    else:
        emit("held", id=id, holder=held.holder, headers=held.headers(), **name(held))


def print_event(event: fencepost.Event, id: str = "listener") -> None:
    emit(
        "heard",
        id=id,
        kind=event.kind,
        resource=event.resource,
        token=event.token and str(event.token),
        duration_ms=round(event.duration * 1000),
        ttl_ms=round(event.ttl * 1000),
        node=event.node,
        error=event.error is not None,
        reason=event.reason,
    )


class StuckListener:
    """Raises at the first event, and never finishes the second."""

    has_raised = False

    def __call__(self, _: fencepost.Event) -> None:
        if self.has_raised:
            threading.Event().wait()
        self.has_raised = True
        raise RuntimeError("this listener fails on purpose")


def options(**fields):
    """Returns the arguments of a hold. A command may have fields for other kinds of hold."""
    names = [
        name
        for name in ("ttl", "wait", "at_least", "at_most", "timeout")
        if fields.get(f"{name}_ms") is not None
    ]
    plain = ("owner", "keep_after_failure", "release_on_mark_failed")
    others = {name: fields[name] for name in plain if name in fields}
    return {name: fields[f"{name}_ms"] / 1000 for name in names} | others


def is_valid(lease):
    try:
        lease.check()
    except fencepost.LeaseLostError:
        return False
    return True


@contextmanager
def marking_failures(lease):
    try:
        yield
    except BaseException:
        lease.mark_failed()
        raise


class WorkError(Exception):
    """Ends the work of a `release` with `failed`."""


@dataclass
class Block:
    """The state of a command that holds locks."""

    task: asyncio.Task
    holds: list = field(default_factory=list)
    leases: list = field(default_factory=list)
    end: asyncio.Event = field(default_factory=asyncio.Event)
    holders: fencepost.Holders | None = None
    cancelled: bool = False
    failed: bool = False
    ignores_close: bool = False


class Threads:
    """Uses the client as a program with threads does."""

    def __init__(self, client):
        self.client = client
        self.lanes = ThreadPoolExecutor(LANES)

    @asynccontextmanager
    async def enter(self, hold: fencepost.Hold) -> AsyncIterator[fencepost.Lease]:
        # The client identifies a block by its thread, so no other command may use that.
        with ThreadPoolExecutor(1) as thread:
            lease = await asyncio.wrap_future(thread.submit(hold.__enter__))
            try:
                yield lease
            finally:
                await asyncio.wrap_future(thread.submit(hold.__exit__, *sys.exc_info()))

    @asynccontextmanager
    async def acquire(self, hold):
        # `close` does not wait for the holds of its own thread, so this needs another one too.
        with ThreadPoolExecutor(1) as thread:
            lease = await asyncio.wrap_future(thread.submit(hold.acquire))
            try:
                with marking_failures(lease):
                    yield lease
            finally:
                await asyncio.wrap_future(thread.submit(hold.release))

    @asynccontextmanager
    async def enter_one_of_many(self, hold):
        # Without `with`, an open block needs no thread.
        lease = await asyncio.wrap_future(self.lanes.submit(hold.acquire))
        try:
            yield lease
        finally:
            await asyncio.to_thread(hold.release)

    def cancel(self, block):
        for hold in block.holds:
            hold.cancel()
        if block.holders:
            block.holders.close()
        block.end.set()

    async def inspect(self, resource):
        return await asyncio.to_thread(self.client.inspect, resource)

    async def live_grants(self, prefix: str) -> list[fencepost.LiveGrant]:
        return await asyncio.to_thread(list, self.client.list(prefix))

    async def detach(self, lease: fencepost.Lease, keep: float) -> str:
        return await asyncio.to_thread(lease.detach, keep)

    async def release_ticket(self, ticket: str) -> bool:
        return await asyncio.to_thread(self.client.release_ticket, ticket)

    async def renew_ticket(self, ticket: str) -> None:
        await asyncio.to_thread(self.client.renew_ticket, ticket)

    async def ticket_of(self, resource: str, owner: str) -> str | None:
        return await asyncio.to_thread(self.client.ticket_of, resource, owner)

    async def follow(self, block, resource, report):
        def run(holders):
            for current in holders:
                report(current)

        with self.client.holders(resource) as holders:
            block.holders = holders
            await asyncio.to_thread(run, holders)

    async def close(self):
        await asyncio.to_thread(self.client.close)

    async def cycle(self, resource: str, wait: float, until: float) -> int:
        def run():
            count = 0
            while time.monotonic() < until:
                with self.client.hold(resource, wait=wait):
                    count += 1
            return count

        return await asyncio.to_thread(run)

    async def leave_in_child(self, hold):
        with self.client:
            hold.__exit__(None, None, None)


class Tasks:
    """Uses the client as a program with asyncio does."""

    def __init__(self, client):
        self.client = client
        self.inspect = client.ainspect
        self.close = client.aclose
        self.detach = fencepost.Lease.adetach
        self.release_ticket = client.arelease_ticket
        self.renew_ticket = client.arenew_ticket
        self.ticket_of = client.aticket_of

    def enter(self, hold):
        return hold

    enter_one_of_many = enter

    @asynccontextmanager
    async def acquire(self, hold):
        lease = await hold.aacquire()
        try:
            with marking_failures(lease):
                yield lease
        finally:
            await hold.arelease()

    async def live_grants(self, prefix: str) -> list[fencepost.LiveGrant]:
        return [grant async for grant in self.client.alist(prefix)]

    def cancel(self, block):
        block.task.cancel()

    async def follow(self, block, resource, report):
        async for current in self.client.holders(resource):
            report(current)

    async def cycle(self, resource: str, wait: float, until: float) -> int:
        count = 0
        while time.monotonic() < until:
            async with self.client.hold(resource, wait=wait):
                count += 1
        return count

    async def leave_in_child(self, hold):
        async with self.client:
            await hold.__aexit__(None, None, None)


class Driver:
    """Has one method for each command."""

    def __init__(self, style, memory):
        self.style = style
        self.memory = memory
        self.observer = memory and memory.client()
        self.client = style.client
        self.blocks = {}

    async def run(self, op, id, **arguments):
        def fail(event: str, error: fencepost.FencepostError, **fields: object) -> None:
            emit(event, id=id, message=str(error), temporary=error.is_temporary, **fields)

        try:
            await getattr(self, op)(id, **arguments)
        except fencepost.NotAcquiredError as error:
            fail("not_acquired", error)
        except fencepost.TicketRefusedError as error:
            fail("refused", error, reason=error.reason)
        except fencepost.HoldCancelledError, asyncio.CancelledError:
            emit("cancelled", id=id)
        except fencepost.LeaseLostError as error:
            was_waiting = op in ("hold_shared", "hold_exclusive") and not self.blocks[id].leases
            if was_waiting or op in ("detach", "move_at_most"):
                fail("error", error, kind="lost")
            else:
                emit("released", id=id, lost=True, reason=error.cause)
        except fencepost.InvalidArgumentError as error:
            fail("error", error, kind="invalid", field=error.field)
        except fencepost.ClientClosedError as error:
            fail("error", error, kind="closed")
        except fencepost.CallFailedError as error:
            code = {} if error.code is None else {"code": error.code}
            fail("error", error, kind="failed", effect=error.can_have_had_effect, **code)

    async def connect(self, id: str, endpoints: str, **fields: Any) -> None:
        # Only a variable has this setting.
        os.environ["FENCEPOST_SINGLE_CALLS"] = str(fields.get("single_calls", False))
        self.client = fencepost.Client(
            endpoints,
            timeout=fields["timeout_ms"] / 1000 if "timeout_ms" in fields else None,
            cluster_id=fields.get("cluster_id"),
            follow_members=fields.get("follow_members"),
            listener=partial(print_event, id=id) if fields.get("events") else None,
        )
        self.style = type(self.style)(self.client)
        emit("connected", id=id)

    async def hold(self, id, resource, **fields):
        await self._hold(id, self.client.hold(resource, **options(**fields)), fields)

    async def elect(self, id, resource, **fields):
        await self._hold(id, self.client.elect(resource, **options(**fields)), fields)

    async def hold_slot(self, id, resource, slots, **fields):
        await self._hold(id, self.client.hold_slot(resource, slots, **options(**fields)), fields)

    async def hold_all(self, id, resources, **fields):
        await self._hold(id, self.client.hold_all(resources, **options(**fields)), fields)

    async def hold_shared(self, id: str, resource: str, **fields: object) -> None:
        await self._hold(id, self.client.hold_shared(resource, **options(**fields)), fields)

    async def hold_exclusive(self, id: str, resource: str, **fields: object) -> None:
        await self._hold(id, self.client.hold_exclusive(resource, **options(**fields)), fields)

    async def resume(self, id: str, ticket: str, **fields: int) -> None:
        fields.pop("wait_ms", None)
        await self._hold(id, self.client.resume(ticket, **options(**fields)), fields)

    async def detach(self, id: str, keep_ms: int) -> None:
        held = self.blocks[id].leases[0]
        if isinstance(held, fencepost.ExclusiveLease):
            held = held._lease  # A program has no method that it could call.
        lease = next(iter(held.values())) if isinstance(held, fencepost.LeaseGroup) else held
        emit("detached", id=id, ticket=await self.style.detach(lease, keep_ms / 1000))

    async def release_ticket(self, id: str, ticket: str) -> None:
        emit("ticket_released", id=id, ok=await self.style.release_ticket(ticket))

    async def renew_ticket(self, id: str, ticket: str) -> None:
        await self.style.renew_ticket(ticket)
        emit("ticket_renewed", id=id)

    async def ticket_of(self, id: str, resource: str, owner: str, **_: object) -> None:
        emit("ticket_found", id=id, ticket=await self.style.ticket_of(resource, owner))

    async def move_at_most(self, id: str, at_most_ms: int) -> None:
        self.blocks[id].leases[0].move_at_most(at_most_ms / 1000)
        emit("moved", id=id)

    async def _hold(self, id, hold, fields):
        block = self.blocks[id] = Block(asyncio.current_task(), [hold])
        block.ignores_close = fields.get("ignores_close", False)
        enter = self.style.acquire if fields.get("handle") else self.style.enter
        try:
            async with enter(hold) as lease:
                announce(id, lease)
                self._watch(id, lease)
                await block.end.wait()
                if block.cancelled:
                    raise fencepost.HoldCancelledError("the work was cancelled")
                if block.failed:
                    raise WorkError
        except WorkError:
            # The error of the block hides a loss.
            try:
                lease.check()
            except fencepost.LeaseLostError as loss:
                if loss.cause != "released":
                    raise
        emit("released", id=id, lost=False)

    def _watch(self, id, lease):
        block, loop = self.blocks[id], asyncio.get_running_loop()

        def report(loss: fencepost.LeaseLostError) -> None:
            emit("lost", id=id, reason=loss.cause, message=str(loss))
            if loss.cause == "closed" and not block.ignores_close:
                with suppress(RuntimeError):  # The input has ended, and the loop with it.
                    loop.call_soon_threadsafe(block.end.set)

        block.leases.append(lease)
        lease.on_lost(report)

    async def hold_many(self, id, prefix, count, ttl_ms):
        holds = [self.client.hold(f"{prefix}{n}", ttl=ttl_ms / 1000) for n in range(count)]
        block = self.blocks[id] = Block(asyncio.current_task(), holds)

        async def lane(holds):
            async with AsyncExitStack() as stack:
                for hold in holds:
                    self._watch(
                        id, await stack.enter_async_context(self.style.enter_one_of_many(hold))
                    )
                    if len(block.leases) == count:
                        emit("held_many", id=id)
                await block.end.wait()

        lanes = [asyncio.create_task(lane(holds[n::LANES])) for n in range(LANES)]
        try:
            await asyncio.gather(*lanes)
        finally:
            block.end.set()
            await asyncio.wait(lanes)
        emit("released", id=id, lost=False)

    async def check(self, id):
        leases = self.blocks[id].leases
        remaining = min((lease.remaining() for lease in leases), default=0)
        emit("checked", id=id, ok=all(map(is_valid, leases)), remaining_ms=int(remaining * 1000))

    async def running_out(self, id: str, notice_ms: int) -> None:
        loop = asyncio.get_running_loop()

        def notify() -> None:
            # Through the loop, so that it follows "watching".
            loop.call_soon_threadsafe(lambda: emit("running_out", id=id))

        self.blocks[id].leases[0].running_out(notice_ms / 1000, notify)
        emit("watching", id=id)

    async def release(self, id, failed=False):
        self.blocks[id].failed = failed
        self.blocks[id].end.set()

    async def cancel(self, id):
        self.blocks[id].cancelled = True
        self.style.cancel(self.blocks[id])

    async def inspect(self, id, resource):
        self._describe(id, await self.style.inspect(resource))

    async def list(self, id: str, prefix: str) -> None:
        grants = [
            {"resource": grant.resource, "holder": grant.holder, "token": str(grant.token)}
            for grant in await self.style.live_grants(prefix)
        ]
        emit("listed", id=id, grants=grants)

    async def observe(self, id, resource):
        self._describe(id, await self.observer.ainspect(resource))

    async def occupy(self, id, resource):
        emit("occupied", id=id, token=str(self.memory.occupy(resource)))

    async def supersede(self, id: str, resource: str) -> None:
        state = await self.observer.ainspect(resource)
        grant = {"resource": resource, "holder": state.holder, "token": str(state.token)}
        lease = await self.observer.resume(json.dumps(grant | {"issuer": "memory"})).aacquire()
        emit("occupied", id=id, token=str(lease.token))

    async def revoke(self, id, resource):
        self.memory.revoke(resource)
        emit("revoked", id=id)

    async def stop_cluster(self, id):
        self.memory.set_available(False)
        emit("switched", id=id)

    async def start_cluster(self, id):
        self.memory.set_available(True)
        emit("switched", id=id)

    async def follow(self, id, resource):
        def report(current):
            token, holder = current and str(current.token), current and current.holder
            emit("holder", id=id, token=token, holder=holder)

        block = self.blocks[id] = Block(asyncio.current_task())
        await self.style.follow(block, resource, report)
        emit("cancelled", id=id)

    def _describe(self, id, state):
        token = state.token and str(state.token)
        emit("inspected", id=id, token=token, holder=state.holder, waiters=state.waiters)

    async def close(self, id):
        await self.style.close()
        emit("closed", id=id)

    async def cycle(
        self,
        id: str,
        prefix: str,
        holders: int,
        duration_ms: int,
        wait_ms: int = 0,
        shared: bool = False,
    ) -> None:
        start = time.monotonic()
        until = start + duration_ms / 1000
        resources = (prefix if shared else f"{prefix}{n}" for n in range(holders))
        cycles = (self.style.cycle(resource, wait_ms / 1000, until) for resource in resources)
        count = sum(await asyncio.gather(*cycles))
        emit("cycled", id=id, count=count, elapsed_ms=round((time.monotonic() - start) * 1000))

    async def fork(self, id):
        block = self.blocks[id]
        valid, invalid = 10, 11  # exit codes of the child
        if (child := os.fork()) == 0:
            code = valid if is_valid(block.leases[0]) else invalid
            with suppress(fencepost.LeaseLostError):
                await self.style.leave_in_child(block.holds[0])
            os._exit(code)
        _, status = await asyncio.to_thread(os.waitpid, child, 0)
        if (code := os.waitstatus_to_exitcode(status)) in (valid, invalid):
            emit("forked", id=id, ok=code == valid)
        else:
            emit("error", id=id, kind="failed", message=f"the child exited with {code}")


async def serve(driver):
    # Each waiting `with` needs a thread. The pool starts them on demand.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(4096))
    tasks = set()
    emit("ready")
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        task = asyncio.create_task(driver.run(**json.loads(line)))
        tasks.add(task)
        task.add_done_callback(tasks.discard)
    for block in driver.blocks.values():
        block.end.set()
    await driver.style.close()
    await asyncio.gather(*tasks)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--async", dest="style", action="store_const", const=Tasks, default=Threads)
    parser.add_argument("--memory", action="store_true")
    for flag, listener in {"--events": print_event, "--stuck-listener": StuckListener()}.items():
        parser.add_argument(flag, dest="listener", action="store_const", const=listener)
    arguments = parser.parse_args()
    logging.basicConfig()
    memory = MemoryCluster.isolated() if arguments.memory else None
    new_client = memory.client if memory else fencepost.Client
    client = new_client(listener=arguments.listener)
    asyncio.run(serve(Driver(arguments.style(client), memory)))


if __name__ == "__main__":
    main()
