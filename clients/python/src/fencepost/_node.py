"""A node, and the interface of its connections."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from google.protobuf.message import Message

from . import _clock
from ._acceptance import Acceptance
from ._attempt_error import AttemptError, Code
from ._credentials import Credentials
from ._progress import SILENCE_SECONDS_MAX, URGENT_SILENCE_SECONDS_MAX, Extension, Progress
from .v1.cluster_pb2 import StatusRequest, StatusResponse
from .v1.issuer_pb2 import ResponseHeader, WatchRequest, WatchResponse

# The pause before a probe, and its first timeout. A waiter has 1.5 s to reach another node.
PROBE_SECONDS = 0.5
# The longest timeout at a congested node that leaves a waiter that time.
_SLOW_PROBE_SECONDS_MAX = 0.9
# How long new work waits for the first response on a connection. A busy node accepts it late.
_HANDSHAKE_SECONDS = 5.0
# The least time between two connections that are retired because they lead to another cluster.
_FOREIGN_PAUSE_SECONDS = 1.0
# Proxies allow as few as 100 calls on a connection, and gRPC queues further ones without an error.
# So calls that stay open leave most of the main connection to the others, and on an extra
# connection, they leave room for the probes.
_MAIN_LONG_CALLS_MAX = 32
_EXTRA_LONG_CALLS_MAX = 96
# How long an extra connection stays open without a long call.
_EXTRA_IDLE_SECONDS = 10.0


class Probe:
    """One `Status` call that long calls share. Its task yields its duration or an error."""

    def __init__(self, call: Coroutine[Any, Any, float | AttemptError]) -> None:
        self.listeners: dict[Callable[[asyncio.Task[float | AttemptError]], None], None] = {}
        self.task = asyncio.create_task(call)
        self.task.add_done_callback(self._notify)

    def _notify(self, task: asyncio.Task[float | AttemptError]) -> None:
        if not task.cancelled():
            for listener in self.listeners:
                listener(task)


class Connection(ABC):
    """Carries attempts to one node. A retired one finishes its calls, but gets no new ones."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.is_retired = False
        self.is_closed = False
        self.is_extra = False
        self.status: StatusResponse | None = None  # from the last probe
        self.progress = Progress()
        self.acceptance = Acceptance(self.ask)
        self._header = ResponseHeader()  # of the last response
        self._asking: asyncio.Task[None] | None = None
        self._opened_at = math.inf
        self._received_at = -math.inf
        self._probes: dict[float, Probe] = {}
        self._long_calls = 0
        self._idle_timer: asyncio.TimerHandle | None = None

    @abstractmethod
    async def send(
        self,
        request: Message,
        timeout: float,
        *,
        is_background: bool = False,
        is_urgent: bool = False,
        extension: Extension | None = None,
    ) -> Any:
        """Calls the method that takes `request`, and returns the response of a cluster member.

        A fork does not wait for a call that `is_background`. `is_urgent` is that of
        `Node.retire_if_silent`, which follows a timeout.
        """

    @abstractmethod
    async def watch(self, request: WatchRequest, receive: Callable[[WatchResponse], None]) -> Any:
        """Passes on the messages of a watch until it fails. `receive` advances `request.after`."""

    async def read_status(self, timeout: float, **options: Any) -> StatusResponse:
        """Like `send`, and also frees the permits of the requests that the node has accepted."""
        sent = _clock.monotonic()
        status: StatusResponse = await self.send(StatusRequest(), timeout, **options)
        self.acceptance.record_status(status, sent)
        return status

    def ask(self, on_answer: Callable[[StatusResponse], None] = lambda _: None) -> None:
        """Calls `Status` in the background, unless it already does."""
        if not self._asking or self._asking.done():
            self._asking = asyncio.create_task(self._ask(on_answer))

    async def _ask(self, on_answer: Callable[[StatusResponse], None]) -> None:
        try:
            on_answer(await self.read_status(SILENCE_SECONDS_MAX, is_background=True))
        except AttemptError:  # The other calls notice a dead node.
            await _clock.sleep(PROBE_SECONDS)

    def become_extra(self, main: Connection) -> None:
        """Restricts a new connection to long calls, which cannot show how the node is doing."""
        self.is_extra, self.progress, self._header = True, main.progress, main._header

    def has_room_for_long_call(self) -> bool:
        limit = _EXTRA_LONG_CALLS_MAX if self.is_extra else _MAIN_LONG_CALLS_MAX
        return self._long_calls < limit and not self.is_retired

    def add_long_call(self) -> None:
        self._long_calls += 1
        if self._idle_timer:
            self._idle_timer.cancel()
            self._idle_timer = None

    def remove_long_call(self) -> None:
        self._long_calls -= 1
        if self.is_extra and not self._long_calls and not self.is_retired:
            loop = asyncio.get_running_loop()
            self._idle_timer = loop.call_later(_EXTRA_IDLE_SECONDS, self.retire)

    def retire(self) -> None:
        self.is_retired = True

    def is_silent(self, since: float) -> bool:
        return self._received_at < since

    def may_be_in_handshake(self) -> bool:
        """gRPC would report the end of the handshake only to another thread."""
        is_new = _clock.monotonic() < self._opened_at + _HANDSHAKE_SECONDS
        return is_new and self._received_at == -math.inf

    def close(self) -> None:
        """Fails the open calls. `is_closed` follows when they have ended."""
        self.is_retired = self.is_closed = True

    def probe(self, timeout: float, on_status: Callable[[StatusResponse], None]) -> Probe:
        """Returns the next probe. Only the `on_status` of its first caller gets the response."""
        if timeout not in self._probes or self._probes[timeout].task.done():
            self._probes[timeout] = Probe(self._probe(timeout, on_status))
        return self._probes[timeout]

    async def _probe(
        self, timeout: float, on_status: Callable[[StatusResponse], None]
    ) -> float | AttemptError:
        await _clock.sleep(PROBE_SECONDS)
        start, timeout = _clock.monotonic(), max(timeout, self._slow_probe_timeout())
        # It has a limit, because a load balancer goes unnoticed while one node answers all calls.
        extension = Extension(
            SILENCE_SECONDS_MAX, partial(self.progress.remaining_for_probe, start)
        )
        try:
            self.status = await self.read_status(timeout, is_urgent=True, extension=extension)
            on_status(self.status)
        except AttemptError as error:
            self.status = None
            # A rate limit says nothing about the calls that are open.
            if error.unavailable and error.code is not Code.RESOURCE_EXHAUSTED:
                # This ends a waiting call, which was sent even if the probe was not.
                error.can_have_had_effect = True
                if self.is_extra:
                    self.retire()
                return error
        return _clock.monotonic() - start

    def _slow_probe_timeout(self) -> float:
        """Returns the least that a probe should get at a congested node, and otherwise 0."""
        if not self._header.congested:
            return 0
        # A waiter has more time to leave a dead leader, whose successor keeps positions for longer.
        if is_from_leader(self._header) and not self.progress.is_balanced():
            return URGENT_SILENCE_SECONDS_MAX
        return _SLOW_PROBE_SECONDS_MAX


def is_from_leader(header: ResponseHeader) -> bool:
    return header.node_id != 0 and header.node_id == header.leader.node_id


class Node:
    """One IP address of an endpoint."""

    def __init__(
        self,
        endpoint: str,
        address: str,
        credentials: Credentials | None,
        connect: Callable[[Node], Connection],
    ) -> None:
        self.endpoint = endpoint
        self.address = address
        self.credentials = credentials
        self.closed = False
        self.failed_at = -math.inf
        # Whether its last response was from another cluster than the required one.
        self.is_foreign = False
        # Whether it is a member that the client has found, and no configured endpoint.
        self.is_learned = False
        self._foreign_retired_at = -math.inf
        self._connect = connect
        # The main connections. The last one is in use.
        self.connections = [connect(self)]
        # For the long calls that the main connection has no room for, the oldest first.
        self._extras: list[Connection] = []

    def __str__(self) -> str:
        is_named = self.address != self.endpoint
        return f"{self.endpoint} at {self.address}" if is_named else self.address

    def connection(self) -> Connection:
        """Returns the connection for the next attempt."""
        if self.connections[-1].is_retired and not self.closed:
            draining = [each for each in self.connections if not each.is_closed]
            self.connections = [*draining, self._connect(self)]
            for extra in self._extras:
                extra.retire()
        return self.connections[-1]

    def connection_for_long_call(self) -> Connection:
        """Returns a connection that has room for another waiting Acquire or watch."""
        main = self.connection()
        if main.has_room_for_long_call() or self.closed:
            return main
        for extra in self._extras:
            if extra.has_room_for_long_call():
                return extra
        extra = self._connect(self)
        extra.become_extra(main)
        self._extras = [each for each in self._extras if not each.is_closed] + [extra]
        return extra

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the headers of the next attempt."""
        token = self.credentials and self.credentials.access_token
        return (("authorization", f"Bearer {token}"),) if token else ()

    def retire_if_silent(self, connection: Connection, since: float, is_urgent: bool) -> None:
        """A NAT may have forgotten the connection, and a new one would work.

        But a handshake costs a slow node more than many calls, so only urgent calls interrupt one.
        """
        if connection.is_retired or not connection.is_silent(since):
            return
        if is_urgent or not connection.may_be_in_handshake():
            connection.retire()

    def retire_foreign_connection(self) -> None:
        """A corrected proxy or load balancer sends only new connections to the required cluster."""
        now = _clock.monotonic()
        if now >= self._foreign_retired_at + _FOREIGN_PAUSE_SECONDS:
            self._foreign_retired_at = now
            self.connections[-1].retire()

    def use(self, credentials: Credentials) -> None:
        """Sets the credentials of new attempts. Only new TLS files need a new connection."""
        if self.credentials and self.credentials.tls != credentials.tls:
            self.connections[-1].retire()
        self.credentials = credentials

    def close(self) -> None:
        self.closed = True
        for connection in self.connections + self._extras:
            connection.close()

    def has_ended(self) -> bool:
        return self.closed and all(each.is_closed for each in self.connections + self._extras)
