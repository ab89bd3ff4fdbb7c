"""Runs the commands of the shared scenario. `tests/support/stacks.rs` describes them.

A stack has the methods `begin`, `savepoint` and `fenced`, which return blocks, and `raise_mark`,
`read`, `write` and `add_one`. Some have `execute`. Each may be synchronous or asynchronous.
"""

import inspect
import os
import sys
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from urllib.parse import urlsplit

import fencepost
from fencepost import InvalidArgumentError, LeaseLostError, guard

URL = urlsplit(os.environ["DATABASE_URL"])
BUSY_SECONDS = 60

KINDS = {
    guard.StaleTokenError: "stale",
    guard.ForeignTokenError: "foreign",
    guard.OldSnapshotError: "snapshot",
    guard.MissingTableError: "missing",
    guard.TransactionError: "usage",
    InvalidArgumentError: "invalid",
    LeaseLostError: "lost",
}


class ApplicationError(Exception):
    """The command `fail` raises this."""


class Interpreter:
    def __init__(self, stack, is_async):
        self.stack, self.is_async = stack, is_async
        self.client = self.hold = self.held = None

    async def serve(self, *limits):
        sys.stdin.reconfigure(encoding="utf-8")
        sys.stdout.reconfigure(encoding="utf-8", line_buffering=True)
        print("ready", *limits, sep="\t")
        with suppress(EOFError):
            await self.run_commands()
        if self.client:
            self.client.close()

    async def run_commands(self):
        """Returns at the end of the enclosing block."""
        while True:
            command, *fields = next_line().split("\t")
            if command == "end":
                return
            if command == "fail":
                raise ApplicationError
            try:
                print("ok", *await self.run(command, fields), sep="\t")
            except EOFError:
                raise
            except ApplicationError:
                print("ok")
            except Exception as error:
                kinds = (name for kind, name in KINDS.items() if isinstance(error, kind))
                print("error", next(kinds, "other"), " ".join(str(error).split()), sep="\t")

    async def run(self, command, fields):
        stack = self.stack
        match command:
            case "begin" | "savepoint":
                await self.inside(getattr(stack, command)(), self.respond_and_continue)
            case "fenced":
                await self.inside(stack.fenced(self.tokens(fields)), self.respond_and_continue)
            case "raise":
                await result(stack.raise_mark(self.tokens(fields)))
            case "read":
                return [await result(stack.read())]
            case "write":
                await result(stack.write(int(fields[0]), int(fields[1])))
            case "hold":
                return [await self.acquire(*fields)]
            case "release":
                with suppress(LeaseLostError):
                    await result(self.hold.arelease() if self.is_async else self.hold.release())
            case "execute":
                await result(stack.execute(fields[0]))
            case "query":
                return [int(row[0]) for row in await result(stack.execute(fields[0]))]
            case "repeat" if fields[1:] == ["held"]:
                for _ in range(int(fields[0])):
                    await self.inside(stack.fenced(self.held), stack.add_one)
            case "repeat":
                first = fences(fields[1:])
                for step in range(int(fields[0])):
                    tokens = [replace(fence, token=fence.token + step) for fence in first]
                    await self.inside(
                        stack.fenced(tokens) if tokens else stack.begin(), stack.add_one
                    )
            case _:
                sys.exit(f"unknown command {command}")
        return []

    async def acquire(self, side: str, name: str, ttl_ms: str, wait_ms: str) -> int:
        """Returns the token."""
        self.client = self.client or fencepost.Client()
        new_hold = getattr(self.client, f"hold_{side}")
        self.hold = new_hold(name, ttl=int(ttl_ms) / 1000, wait=int(wait_ms) / 1000)
        self.held = await result(self.hold.aacquire() if self.is_async else self.hold.acquire())
        return (self.held if side == "shared" else self.held.fences()[0]).token

    def tokens(self, fields: list[str]) -> object:
        return self.held if fields == ["held"] else fences(fields)

    async def inside(self, block, body):
        async with AsyncExitStack() as blocks:
            if self.is_async:
                await blocks.enter_async_context(block)
            else:
                blocks.enter_context(block)
            await result(body())

    async def respond_and_continue(self):
        print("ok")
        await self.run_commands()


def serve(stack, *limits):
    """Serves a synchronous stack. Nothing suspends, and Django would refuse an event loop."""
    with suppress(StopIteration):
        Interpreter(stack, is_async=False).serve(*limits).send(None)


async def aserve(stack, *limits):
    await Interpreter(stack, is_async=True).serve(*limits)


def next_line():
    if line := sys.stdin.readline():
        return line.removesuffix("\n")
    raise EOFError


def fences(fields):
    return [
        guard.Fence(issuer=issuer or None, resource=resource, token=int(token))
        for issuer, resource, token in zip(*[iter(fields)] * 3, strict=True)
    ]


async def result(value):
    return await value if inspect.isawaitable(value) else value
