"""Locks under gevent, as with `gunicorn -k gevent` or `celery worker -P gevent`.

    with hold("counter", wait=60, at_most=30) as lease, fenced(db, lease):
        ...

The client needs real threads, so each worker runs it in a child process, which reads the usual FENCEPOST_ variables.
Copy this whole file: it is also the program of the child. docs/reference/clients.md#gevent lists the limits.
"""

import asyncio
import itertools
import os
import pickle
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import cache
from typing import Any, cast

import fencepost
import gevent
import gevent.monkey
import gevent.socket
from fencepost.guard import Fence
from gevent.event import AsyncResult
from gevent.queue import Queue

# A child that is silent for this long is killed. It includes the child's start on a busy machine.
SILENCE_SECONDS = 30
# How long a greenlet that is killed or has timed out waits for its release, which then continues in the background.
# With a minimum hold, it waits for the whole release, because a retry that came sooner would be skipped.
INTERRUPTED_SECONDS = 1

# Each message has the number of its call and its length, and then a pickle.
_HEADER = struct.Struct("!QI")
_HEARTBEAT = 0  # No call has this number.
_UNAVAILABLE = 14  # This gRPC status makes an error temporary.
_FORKED = "it belongs to the parent process"
_ENDED = "the child process that runs the client has ended"

_numbers = itertools.count(1)
_child: _Child | None = None


@contextmanager
def hold(resource: str, *, at_most: float | timedelta, **options: float | timedelta | str | None) -> Iterator[Lease]:
    """Like `Client.hold`, with the same options and errors. Call it from any greenlet, or from a thread without gevent.

    `at_most` is required, because the child renews the lease even while this worker is frozen.
    """
    global _child
    if at_most is None:
        raise fencepost.InvalidArgumentError("at_most", "without it, a frozen worker would keep its lock")
    options["at_most"] = at_most
    # The child serves only one thread, but `flask run` and Django's `runserver` start one for each request.
    if not gevent.monkey.is_module_patched("threading") and threading.current_thread() is not threading.main_thread():
        with _client_for_threads().hold(resource, **cast("dict[str, Any]", options)) as own_lease:
            yield cast("Lease", own_lease)  # It has all the same members.
        return
    if _child is None or _child.end_reason:
        _child = _Child()
    if _child.hub is not gevent.get_hub():
        raise fencepost.FencepostError("another thread has used `hold`; call it from greenlets, not from gevent's thread pool")
    child, key, lease = _child, next(_numbers), None
    try:
        try:
            fence = child.call("acquire", key, resource, options).get()
        except _NoChildError as error:
            raise fencepost.CallFailedError(f"the hold of {resource} has failed: {error}", _UNAVAILABLE) from None
        assert isinstance(fence, Fence)
        lease = Lease(child, key, fence)
        lease.check()  # This worker may have been frozen since the grant.
        yield lease
    except BaseException as error:
        if lease is None or not _is_success(error):
            is_patient = isinstance(error, Exception) or (lease is not None and options.get("at_least"))
            # Unlike `get`, `wait` raises no loss that would hide this error.
            child.call("release", key, True).wait(None if is_patient else INTERRUPTED_SECONDS)
        elif child.end_reason != _FORKED:  # A fork exits through the block of its parent, which reports the job.
            lease._call("release", lease._has_failed)
        raise
    lease._call("release", lease._has_failed)


def _is_success(error: BaseException) -> bool:
    """Returns whether an exception ends the program with the exit code 0."""
    if isinstance(error, SystemExit):
        return error.code in (None, 0)
    # click and typer end a command with an exception named Exit, also after a success.
    return type(error).__name__ == "Exit" and getattr(error, "exit_code", None) == 0


@cache
def _client_for_threads() -> fencepost.Client:
    return fencepost.Client()


class Lease:
    """A lock that the child holds. Pass it to `fenced`. Several greenlets may use it at once."""

    def __init__(self, child: _Child, key: int, fence: Fence) -> None:
        self._child, self._key = child, key
        self.token, self.resource, self.issuer = fence.token, fence.resource, fence.issuer
        self.headers = fence.headers
        self._has_failed = False

    def check(self) -> None:
        """Raises `LeaseLostError` if the lease has ended. It asks the child, so other greenlets run meanwhile."""
        while True:
            asked_at = time.monotonic()
            remaining = self._call("check", self.resource)
            assert isinstance(remaining, float)
            # Another greenlet may have blocked this worker since the child answered.
            if time.monotonic() - asked_at < remaining:
                return

    def move_at_most(self, at_most: float | timedelta) -> None:
        """Moves the maximum of the hold to this many seconds from now. It raises `LeaseLostError` as `check` does."""
        self._call("move_at_most", self.resource, at_most)

    def mark_failed(self) -> None:
        """Reports a failure without an exception, so that the end of the block ignores `at_least`."""
        self._has_failed = True

    def _call(self, method: str, *arguments: object) -> object:
        try:
            return self._child.call(method, self._key, *arguments).get()
        except _NoChildError as error:
            raise fencepost.LeaseLostError(self.resource, str(error), cause="failed") from None


class _NoChildError(Exception):
    """The child has ended, or is that of another process."""


class _Child:
    """The worker's connection to its child.

    Only its own greenlets use the socket. So a caller that is killed leaves neither half a request nor an unread response.
    """

    def __init__(self) -> None:
        # Nothing here switches greenlets, so the first holds of a worker cannot start two children.
        self.end_reason = ""
        self.hub = gevent.get_hub()  # Each thread has its own, and only this one runs the greenlets below.
        self._silent_seconds = 0
        self._requests: Queue[bytes] = Queue()
        self._results: dict[int, AsyncResult[Any]] = {}
        self._socket, other_end = gevent.socket.socketpair()
        with other_end:
            self._pid = _spawn(other_end.fileno())
        for task in (self._send, self._receive, self._watch):
            gevent.spawn(task)

    def call(self, method: str, *arguments: object) -> AsyncResult[Any]:
        """Starts a method of `_Holds` in the child, without switching greenlets."""
        result: AsyncResult[Any] = AsyncResult()
        if self.end_reason:
            result.set_exception(_NoChildError(self.end_reason))
        else:
            number = next(_numbers)
            self._requests.put(_encode(number, (method, arguments)))
            self._results[number] = result
        return result

    def disconnect(self, reason: str) -> None:
        """Fails all open and later calls. The first reason is final."""
        self.end_reason = self.end_reason or reason
        self._socket.close()
        self._requests.put(b"")  # ends `_send`
        while self._results:
            self._results.popitem()[1].set_exception(_NoChildError(self.end_reason))

    def _send(self) -> None:
        try:
            with suppress(OSError):
                while request := self._requests.get():
                    self._socket.sendall(request)
        finally:
            self.disconnect(_ENDED)

    def _receive(self) -> None:
        try:
            with suppress(OSError, EOFError):
                while True:
                    number, length = _HEADER.unpack(self._read(_HEADER.size))
                    self._deliver(number, pickle.loads(self._read(length)))
        finally:
            self.disconnect(_ENDED)
        with suppress(ChildProcessError):
            os.waitpid(self._pid, 0)

    def _read(self, length: int) -> bytes:
        data = b""
        while len(data) < length:
            if not (part := self._socket.recv(length - len(data))):
                raise EOFError
            data += part
        return data

    def _deliver(self, number: int, response: object) -> None:
        self._silent_seconds = 0
        if isinstance(response, Exception):
            self._results.pop(number).set_exception(response)
        elif number != _HEARTBEAT:
            self._results.pop(number).set(response)

    def _watch(self) -> None:
        # Counts its sleeps instead of reading the clock, so that a pause of this worker does not count against the child.
        while not self.end_reason:
            if self._silent_seconds >= SILENCE_SECONDS:
                self.disconnect(f"the child process that runs the client was silent for {SILENCE_SECONDS} s")
                os.kill(self._pid, signal.SIGKILL)
            self._silent_seconds += 1
            gevent.sleep(1)


def _spawn(connection: int) -> int:
    """Runs this file with the worker's import path, and with `connection` as its standard input. Returns the process id."""
    program = f"import runpy, sys; sys.path[:] = sys.argv[2:]; runpy.run_path({__file__!r}, run_name='__main__')"
    return os.posix_spawn(
        sys.executable,
        [sys.executable, "-c", program, str(os.getpid()), *sys.path],
        os.environ,
        file_actions=[(os.POSIX_SPAWN_DUP2, connection, 0)],
        # Terminals and systemd signal all processes, but the worker needs its locks during a graceful shutdown.
        setsigmask=[signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM],
    )


def _encode(number: int, value: object) -> bytes:
    data = pickle.dumps(value)
    return _HEADER.pack(number, len(data)) + data


def _after_fork() -> None:
    """A fork copies all greenlets. They must neither read the parent's responses nor release its locks."""
    if _child:
        _child.disconnect(_FORKED)


os.register_at_fork(after_in_child=_after_fork)


# The rest runs in the child.


class _Holds:
    """The methods that the worker calls. It chooses a key for each hold."""

    def __init__(self) -> None:
        self.client: fencepost.Client | None = None
        self._holds: dict[int, tuple[fencepost.Hold, asyncio.Task[fencepost.Lease]]] = {}

    async def acquire(self, key: int, resource: str, options: dict[str, Any]) -> Fence:
        self.client = self.client or fencepost.Client()  # Only now, so that the worker gets the error of a wrong setting.
        if options.get("at_least") is not None and not options.get("keep_after_failure"):
            options["release_on_mark_failed"] = True
        held = self.client.hold(resource, **options)
        acquisition = asyncio.create_task(held.aacquire())
        self._holds[key] = held, acquisition
        lease = await acquisition
        return Fence(token=lease.token, resource=lease.resource, issuer=lease.issuer or None)

    async def release(self, key: int, has_failed: bool) -> None:
        """Releases the lock, or leaves its queue."""
        if key in self._holds:
            held, acquisition = self._holds[key]
            if not acquisition.done():
                held.cancel()
            await asyncio.wait([acquisition])
            self._holds.pop(key, None)  # Only now, so that `close` finds the hold if this call was cancelled.
            if not acquisition.cancelled() and not acquisition.exception():
                if has_failed:
                    acquisition.result().mark_failed()
                await held.arelease()

    async def close(self) -> None:
        """Releases all locks. The worker has ended inside their blocks, so their jobs have failed."""
        await asyncio.gather(*(self.release(key, has_failed=True) for key in self._holds), return_exceptions=True)
        if self.client:
            await self.client.aclose()

    async def check(self, key: int, resource: str) -> float:
        """Returns the seconds for which this answer is valid."""
        lease = self._lease(key, resource)
        lease.check()
        return lease.remaining()

    async def move_at_most(self, key: int, resource: str, at_most: float | timedelta) -> None:
        self._lease(key, resource).move_at_most(at_most)

    def _lease(self, key: int, resource: str) -> fencepost.Lease:
        if key not in self._holds:
            raise fencepost.LeaseLostError(resource, "it was released", cause="released")
        _, acquisition = self._holds[key]
        return acquisition.result()


async def _serve(worker_pid: int) -> None:
    """Serves the worker until it ends, and then releases its locks."""
    reader, writer = await asyncio.open_connection(sock=socket.socket(fileno=0))
    holds = _Holds()

    async def respond(number: int, request: bytes) -> None:
        try:
            method, arguments = pickle.loads(request)
            response = await getattr(holds, method)(*arguments)
        except Exception as error:
            response = error
        if not writer.is_closing():
            writer.write(_encode(number, response))

    async def send_heartbeats() -> None:
        while os.getppid() == worker_pid:  # A fork of a dead worker can keep the socket open.
            writer.write(_encode(_HEARTBEAT, None))
            await asyncio.sleep(1)
        writer.transport.abort()

    tasks = {asyncio.create_task(send_heartbeats())}  # asyncio itself keeps only weak references to them.
    with suppress(OSError, EOFError):
        while True:
            number, length = _HEADER.unpack(await reader.readexactly(_HEADER.size))
            task = asyncio.create_task(respond(number, await reader.readexactly(length)))
            tasks.add(task)
            task.add_done_callback(tasks.discard)
    for task in tasks:
        task.cancel()
    await holds.close()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1])))
