"""Runs the calls of a client against three simulated nodes, on a clock that skips all waits.

Only gRPC is replaced, so the timers, the routing and the window are the real ones.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pytest
from google.protobuf.message import Message

from fencepost import Client, _clock
from fencepost._acquisition import Acquisition
from fencepost._attempt_error import AttemptError, Code
from fencepost._call import Calls
from fencepost._claims import Claims
from fencepost._cleanup import Cleanup
from fencepost._connection import GrpcConnection
from fencepost._holding import SingleHolding, Terms
from fencepost._limits import Limits
from fencepost._loop import Loop, complete
from fencepost._node import Connection, Node
from fencepost._operation import Services
from fencepost._renewer import Renewer
from fencepost._slot_callers import SlotCallers
from fencepost._window import Lane, Permit
from fencepost.v1 import issuer_pb2 as pb
from fencepost.v1.cluster_pb2 import StatusResponse

ENDPOINTS = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]
NEVER = math.inf
# Longer than any simulation, so that there are no regular renewals.
TTL = 86_400
UNAVAILABLE = AttemptError("no leader", Code.UNAVAILABLE, {"reason": "NO_LEADER", "effect": "none"})
OVERLOADED = AttemptError(
    "overloaded", Code.RESOURCE_EXHAUSTED, {"reason": "OVERLOADED", "retry_after_ms": "50"}
)


@dataclass(eq=False)
class Exchange:
    """One attempt. It also stands for the call of gRPC."""

    method: str
    request: Any
    node: int
    number: int  # among the attempts of its method, from 1
    at: float
    response: Any
    has_ended: bool = False
    error: AttemptError | None = None  # replaces the response
    connection: Connection | None = None

    def code(self) -> Code:
        return self.error.code if self.error else Code.OK

    def cancelled(self) -> bool:
        return False

    def result(self) -> Any:
        return self.response

    def cancel(self) -> bool:
        was_open, self.has_ended = not self.has_ended, True
        return was_open

    def grant_from_queue(self) -> None:
        self.response.granted.after_wait, self.response.granted.lease_ms = True, 2000


# Returns after how many seconds the node answers. It may change the response.
Script = Callable[[Exchange], float]


class _SkippingLoop(Loop):
    now = 0.0

    def select(self, timeout: float | None) -> list[object]:
        if self._woken:
            self._send_woken()
        else:
            assert timeout is not None, "all tasks wait for ever"
            self.now += timeout + 1e-7  # A timer that is due must find its time passed.
            assert self.now < 600, "the simulation does not end"
        return []


class _Connection(GrpcConnection):
    def __init__(self, node: Node, simulation: Simulation) -> None:
        super().__init__(node)
        self._simulation = simulation

    async def _start(
        self, request: Message, deadline: float | None, stays_open: bool, done: asyncio.Future[None]
    ) -> Any:
        def end() -> None:
            exchange.has_ended = True
            complete(done)

        exchange, delay = self._simulation.receive(request, self)
        self._calls.add(exchange)
        if delay != NEVER:
            done.get_loop().call_later(delay, end)
        return exchange

    def _error(self, call: Any, credentials: object) -> AttemptError:
        error: AttemptError = call.error
        return error.with_traceback(None)


class Simulation:
    """The first node leads."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.script: Script = lambda _: 0
        self.exchanges: dict[str, list[Exchange]] = {}
        self._loop = _SkippingLoop()
        monkeypatch.setattr(_clock, "monotonic", lambda: self.now)
        monkeypatch.setattr(_clock, "now", lambda: _clock.Instant(self.now, self.now))
        # The deadline of gRPC is not simulated, so the client's timer must be exact.
        monkeypatch.setattr(_clock, "is_wall_clock_faked", lambda: True)
        settings = Client(ENDPOINTS)._runtime._settings
        self.calls = calls = Calls(
            settings, lambda node: _Connection(node, self), lambda: None, None, lambda: False
        )
        self.services = Services(
            calls,
            Claims(calls),
            Renewer(calls),
            Cleanup(calls),
            lambda _: None,
            SlotCallers(),
            SlotCallers(),
            set(),
        )

    @property
    def now(self) -> float:
        return self._loop.now

    def run(self, *works: Awaitable[object]) -> None:
        async def run_all() -> None:
            await asyncio.gather(*works)

        self._loop.run_until_complete(run_all())

    def close(self) -> None:
        while tasks := asyncio.all_tasks(self._loop):
            for task in tasks:
                task.cancel()
            self._loop.run_until_complete(asyncio.wait(tasks))
        self._loop.close()

    def receive(self, request: Any, connection: Connection) -> tuple[Exchange, float]:
        method, node = request.DESCRIPTOR.name.removesuffix("Request"), connection._node
        response, index = _response(method, request), ENDPOINTS.index(node.address)
        header = response.header
        header.cluster_id, header.issuer, header.node_id = "a" * 32, "test", index + 1
        header.leader.address, header.leader.node_id = ENDPOINTS[0], 1
        earlier = self.exchanges.setdefault(method, [])
        earlier.append(Exchange(method, request, index, len(earlier) + 1, self.now, response))
        earlier[-1].connection = connection
        return earlier[-1], self.script(earlier[-1])

    def nodes(self, method: str) -> list[int]:
        return [exchange.node for exchange in self.exchanges[method]]

    def retry_delay(self, method: str) -> float:
        """Returns the time between the last two attempts of a method."""
        return self.exchanges[method][-1].at - self.exchanges[method][-2].at

    async def stall(self, after: float, seconds: float) -> None:
        """Keeps the client's thread from running, as a call that holds the GIL does."""
        await _clock.sleep(after)
        self._loop.now += seconds

    def take_permit(self, lane: Lane = Lane.NEW) -> Permit:
        """Takes room in the window, also if there is none."""
        permit = Permit(self.calls.window, lane)
        self.calls.window._admit(permit, self.now)
        return permit

    async def collapse_window(self, after: float = 0) -> None:
        await _clock.sleep(after)
        self.take_permit().fail(1, AttemptError("no response", Code.DEADLINE_EXCEEDED))

    async def inspect(self, after: float = 0) -> None:
        await _clock.sleep(after)
        await self.calls.call(pb.InspectRequest)

    async def hold(self, wait: float = 0, after: float = 0, resource: str = "r") -> None:
        """Acquires a lock, and releases it."""
        await _clock.sleep(after)
        acquisition = Acquisition(self.services, resource, "holder", TTL, wait, Limits())
        await acquisition.acquire()
        job = acquisition.clean_up()
        assert job
        await job.done.await_done()
        assert not job.was_given_up

    async def take_for_job(self, at_least: float, wait: float = 0, locks: int = 1) -> None:
        """Acquires the locks of one hold with a minimum, one after another."""
        holding = SingleHolding(["job"], Terms("holder", TTL, wait, Limits(at_least), 0, 0))
        for _ in range(locks):
            await holding._take(self.services, "job", wait)
            holding._parts[-1].stop_renewing()

    async def keep_completing(self, until: float) -> None:
        """Calls List every 100 ms."""
        while self.now < until:
            await self.calls.call(pb.ListRequest)
            await _clock.sleep(0.1)


def _response(method: str, request: Any) -> Any:
    match method:
        case "Status":
            return StatusResponse(floor=1, in_touch=True)
        case "Acquire":
            granted = pb.Granted(token={"value": 1}, lease_ms=request.ttl_ms)
            return pb.AcquireResponse(granted=granted)
        case "Renew":
            outcome = pb.RenewOutcome(renewed={"lease_ms": TTL * 1000})
            return pb.RenewResponse(outcomes=[outcome] * len(request.items))
    return getattr(pb, f"{method}Response")()
