"""Single attempts on one gRPC channel.

This uses the futures of gRPC's threaded API. `grpc.aio` has one poller for the whole process, which
the client's event loop would have to share with that of the application.

gRPC completes the calls of a channel in a thread that it starts on demand. If that thread cannot
start, or dies of a MemoryError, these calls never end, and closing the channel blocks for ever. So
each attempt has a timer of its own, and a channel is closed only after its last call.

That thread also ends when no call is open, and starting it is expensive. So the callback of the
last call keeps it for a moment, until the next call begins.
"""

import asyncio
from _thread import get_ident
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import import_module
from typing import Any

import grpc
from google.protobuf.message import DecodeError, Message
from google.rpc import error_details_pb2, status_pb2

from . import _clock
from ._attempt_error import AttemptError, Code
from ._channel import open_channel
from ._credentials import Credentials
from ._errors import FencepostError
from ._fork import gate, never_finalized
from ._loop import complete
from ._node import Connection, Node
from ._progress import Extension
from ._threads import Signal, is_client_call, require_real_threads, spawn
from .v1.cluster_pb2_grpc import ClusterStub
from .v1.guard_pb2 import AdmitRequest
from .v1.guard_pb2_grpc import GuardStub
from .v1.issuer_pb2 import AcquireRequest, ResumeRequest, WatchRequest, WatchResponse
from .v1.issuer_pb2_grpc import IssuerStub, TicketsStub

# How long after its deadline gRPC may report the end of a call. On a busy machine, a response that
# came in time may still wait for the GIL.
_LATE_SECONDS = 1.0
# That time passes in steps. A stall takes only one, and gRPC's thread can run between them.
_LATE_STEPS = 10
# A timer that is so late shows a stall, after which gRPC's thread gets a step to catch up.
_STALL_SECONDS = 0.02
# How long gRPC's thread waits for the next call. A fork waits for this too.
_IDLE_SECONDS = 0.02
# gRPC has no other sign that a request has not left the process.
_NOT_CONNECTED = "failed to connect to all addresses"

# The modules of google.rpc import these only for their side effect, which a lazy import lacks.
import_module("google.protobuf.any_pb2")
import_module("google.protobuf.duration_pb2")


class GrpcConnection(Connection):
    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._channel: grpc.Channel | None = None
        self._methods: dict[str, Any] = {}
        self._tls = node.credentials.tls if node.credentials else None
        # The calls whose end gRPC has not reported yet.
        self._calls: set[Any] = set()
        # Those of them that gRPC's thread has not seen end. Both threads change this set.
        self._open: set[Any] = set()
        self._opened = Signal()

    def retire(self) -> None:
        self.is_retired = True
        self._opened.set()
        if not self._calls and not self.is_closed:
            self.is_closed = True
            if self._channel:
                self._channel.close()
                never_finalized.discard(self._channel)

    def close(self) -> None:
        for call in self._calls:
            call.cancel()
        self.retire()

    async def send(
        self,
        request: Message,
        timeout: float,
        *,
        is_background: bool = False,
        is_urgent: bool = False,
        extension: Extension | None = None,
    ) -> Any:
        began, credentials = _clock.monotonic(), self._node.credentials
        stays_open = is_background or (isinstance(request, AcquireRequest) and request.wait_ms > 0)
        was_sent = False
        if extension and extension.limit <= timeout:
            extension = None
        try:
            while True:
                call = await self._attempt(request, began, timeout, extension, stays_open)
                if call.code() is Code.OK:
                    break
                if not call.cancelled():
                    raise self._error(call, credentials)
                # A fork has cancelled the call. That says nothing about the node.
                was_sent = True
                if isinstance(request, AcquireRequest | ResumeRequest):
                    request.attempt += 1
                elif isinstance(request, AdmitRequest) and request.once:
                    raise AttemptError("a fork has cancelled the call", had_old_connection=True)
        except AttemptError as error:
            error.can_have_had_effect |= was_sent
            if error.timed_out:
                error.is_excused = self.progress.is_completing(began)
                self._node.retire_if_silent(self, began, is_urgent)
            raise
        response = call.result()
        header = self._header = response.header
        self._received_at = _clock.monotonic()
        self.progress.record_responder(header.node_id)
        if not header.cluster_id:
            raise AttemptError(f"{self._node} is in no cluster: {header.why_no_part}")
        return response

    async def _attempt(
        self,
        request: Message,
        began: float,
        timeout: float,
        extension: Extension | None,
        stays_open: bool,
    ) -> Any:
        """Returns a call that has ended."""
        deadline = began + (extension.limit if extension else timeout)
        # gRPC adds a timeout to `time.time()`. If that is faked, only the timer ends the call.
        has_deadline = not _clock.is_wall_clock_faked()
        loop = asyncio.get_running_loop()
        done: asyncio.Future[None] = loop.create_future()
        call = await self._start(request, deadline if has_deadline else None, stays_open, done)
        try:
            if extension:
                due = began + timeout
                timer = loop.call_at(due, _extend, done, extension.remaining, due, deadline)
            else:
                timer = loop.call_at(deadline, _expire, done, has_deadline * _LATE_STEPS)
            try:
                await done
            finally:
                timer.cancel()
        finally:
            was_open = call in self._calls and call.cancel()
        if was_open:
            raise AttemptError(f"{self._node}: no response", Code.DEADLINE_EXCEEDED)
        return call

    async def watch(self, request: WatchRequest, receive: Callable[[WatchResponse], None]) -> Any:
        credentials = self._node.credentials
        while True:
            call = await self._start(request, None, True, asyncio.Future())
            try:
                await self._read(call, receive)
            finally:
                was_open = call.cancel()
            if was_open or not call.cancelled():
                raise self._error(call, credentials)

    async def _read(self, call: Any, receive: Callable[[WatchResponse], None]) -> None:
        """Reads a stream to its end. This needs a thread, because gRPC's iterator blocks."""
        loop = asyncio.get_running_loop()
        messages: asyncio.Queue[WatchResponse | None] = asyncio.Queue()

        def read() -> None:
            with suppress(Exception):  # The call has its status.
                for message in call:
                    loop.call_soon_threadsafe(messages.put_nowait, message)
            with suppress(RuntimeError):  # A cancelled call can outlast the loop.
                loop.call_soon_threadsafe(messages.put_nowait, None)

        try:
            spawn("fencepost-watch", read)
        except RuntimeError as error:
            raise AttemptError(f"{self._node}: {error}") from None
        while message := await messages.get():
            self._received_at = _clock.monotonic()
            receive(message)

    async def _start(
        self, request: Message, deadline: float | None, stays_open: bool, done: asyncio.Future[None]
    ) -> Any:
        """Returns a new call, whose end completes `done`."""
        loop, own_thread = done.get_loop(), get_ident()
        try:  # Threads can be patched at any time, and gRPC would then block the loop for ever.
            require_real_threads()
        except FencepostError as error:
            raise AttemptError(str(error), Code.FAILED_PRECONDITION, was_sent=False) from None

        def start() -> Any:
            if self.is_closed or self._node.closed:
                # A retired channel closes when a fork cancels its last call.
                raise AttemptError(
                    f"{self._node}: the channel is being replaced",
                    was_sent=False,
                    had_old_connection=not self._node.closed,
                )
            method = self._method(request.DESCRIPTOR.name.removesuffix("Request"))
            timeout = None if deadline is None else deadline - _clock.monotonic()
            before = is_client_call.set(True)
            try:
                begin = method if isinstance(request, WatchRequest) else method.future
                call = begin(request, timeout, self._node.metadata(), wait_for_ready=False)
            except (RuntimeError, MemoryError) as error:
                # The thread may not have started. Such a channel stays in `never_finalized`.
                self.is_retired = self.is_closed = True
                raise AttemptError(f"{self._node}: {error!r}") from None
            finally:
                is_client_call.reset(before)
            self._calls.add(call)
            self._open.add(call)
            self._opened.set()
            return call

        def end(call: Any) -> None:
            complete(done)
            self._calls.discard(call)
            if self.is_retired:
                self.retire()

        def wake(call: Any) -> None:
            self._open.discard(call)
            with suppress(RuntimeError):  # A cancelled call can outlast the loop.
                loop.call_soon_threadsafe(end, call)
            if not self._open and get_ident() != own_thread:
                self._idle()

        return await gate.start(start, wake, stays_open=stays_open)

    def _idle(self) -> None:
        """Keeps gRPC's thread while it has no call, in case another one follows."""
        self._opened.wait(0)
        if not self._open and not self.is_retired:
            self._opened.wait(_IDLE_SECONDS)

    def _method(self, name: str) -> Any:
        if not self._methods:
            # While no thread can start, each attempt would otherwise leave a channel behind.
            try:
                spawn("fencepost-check", lambda: None)
            except RuntimeError as error:
                raise AttemptError(f"{self._node}: {error}", was_sent=False) from None
            node = self._node
            self._channel = channel = open_channel(node.address, node.endpoint, self._tls)
            never_finalized.add(channel)
            self._opened_at = _clock.monotonic()
            stubs = [stub(channel) for stub in (IssuerStub, TicketsStub, ClusterStub, GuardStub)]
            self._methods = {name: call for stub in stubs for name, call in vars(stub).items()}
        return self._methods[name]

    def _error(self, call: Any, credentials: Credentials | None) -> AttemptError:
        """Returns the error of a call, at whose start the node had `credentials`."""
        code, details, info = call.code(), call.details(), error_info(call)
        if info is not None:
            self._received_at = _clock.monotonic()
        was_sent = info is not None or not details.startswith(_NOT_CONNECTED)
        message = f"{self._node}: {code.name}: {details}"
        # A stream must not end, not even with OK.
        code = Code.UNAVAILABLE if code is Code.OK else code
        current = self._node.credentials
        is_old = current is not None and (current != credentials or current.tls != self._tls)
        return AttemptError(message, code, info, was_sent=was_sent, had_old_credentials=is_old)


def _extend(
    done: asyncio.Future[None],
    remaining: Callable[[], float],
    due: float,
    deadline: float,
    stalls: int = 0,
) -> None:
    """Ends the wait for a call whose timeout has passed, unless its node makes progress."""
    if done.done():
        return
    now = _clock.monotonic()
    rest = min(remaining(), deadline - now)
    if rest <= 0 and now > due + _STALL_SECONDS and stalls < _LATE_STEPS:
        rest, stalls = min(now - due, _LATE_SECONDS / _LATE_STEPS), stalls + 1
    if rest > 0:
        done.get_loop().call_at(now + rest, _extend, done, remaining, now + rest, deadline, stalls)
    else:
        complete(done)


def _expire(done: asyncio.Future[None], steps: int) -> None:
    """Ends the wait for a late call. As a closure, it would leave a cycle behind each call."""
    if steps and not done.done():
        done.get_loop().call_later(_LATE_SECONDS / _LATE_STEPS, _expire, done, steps - 1)
    else:
        complete(done)


def error_info(call: Any) -> Mapping[str, str] | None:
    details = dict(call.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    info = error_details_pb2.ErrorInfo()
    with suppress(DecodeError):
        for detail in status_pb2.Status.FromString(details).details:
            if detail.Unpack(info) and info.domain == "fencepost":
                return dict(info.metadata, reason=info.reason)
    return None
