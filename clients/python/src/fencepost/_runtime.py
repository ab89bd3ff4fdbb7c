"""The client's thread, in which other threads start operations.

All calls, retries and timers run in one private event loop. Application threads and tasks only wait
for results. So KeyboardInterrupt and task cancellation never interrupt the protocol halfway, and a
blocked application loop does not stop the renewals.

Finalizers and signal handlers can call the client in the middle of another call. So the threads
share no mutex, only single operations on dictionaries and sets, which are atomic.
"""

import asyncio
import atexit
import math
import os
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import Any, Protocol

from . import _clock, _threads
from ._call import Calls
from ._claims import Claims
from ._cleanup import Cleanup
from ._connection import GrpcConnection
from ._errors import (
    CLOSED,
    CallFailedError,
    ClientClosedError,
    FencepostError,
    temporary_failure,
    with_effect,
)
from ._events import EventQueue, Listener
from ._fork import never_finalized
from ._lease import Grant
from ._loop import Loop
from ._loss import CLIENT_CLOSED, REPLACED, Loss
from ._node import Connection, Node
from ._operation import Operation, Services
from ._promise import Promise
from ._renewer import Renewer
from ._settings import Settings
from ._slot_callers import SlotCallers

_DONE: Promise[None] = Promise()
_DONE.set(None)

# The thread gives up if its loop fails so often, without a second of success in between.
_FAILURES_MAX = 100
_FAILURE_PAUSE = 0.02

_FAILED = Loss("failed", "the client's thread has failed")


class Transport:
    """How a client reaches its cluster. `MemoryCluster` has another one."""

    def connect(self, node: Node) -> Connection:
        return GrpcConnection(node)

    def on_grant(self, grant: Grant) -> None:
        """Sees each grant before its holder does."""


class Runtime:
    """Starts a thread at the first operation of each process. A forked child has its own."""

    def __init__(self, settings: Settings, transport: Transport, listener: Listener | None) -> None:
        self.timeout = settings.timeout
        self._settings = settings
        self._transport = transport
        self._listener = listener
        self._workers: dict[int, _Worker] = {}
        self._warned: dict[str, object] = {}
        self._closed = False

    def warn_once(self, message: str, *values: object) -> None:
        """Logs a warning, unless this client has logged the same message with any values."""
        this_call = object()
        if self._warned.setdefault(message, this_call) is this_call:
            _threads.warn(message, *values)

    def start(self, operation: Operation[Any]) -> None:
        _threads.require_real_threads()
        if self._closed:
            raise with_effect(ClientClosedError(CLOSED), False)
        worker = self._workers.get(os.getpid()) or self._start_worker()
        operation.events = worker.events
        # A worker that ends sets `end` first, and then finishes the operations that it finds.
        worker.operations[operation] = None
        if worker.end:
            worker.operations.pop(operation, None)
            raise with_effect(worker.end, False)
        worker.start(operation)

    def report_unstarted(self, operation: Operation[Any], reason: FencepostError) -> None:
        """Lets the listener hear of an operation that ends before its work."""
        if self._listener is not None:
            operation.stop(reason)  # No other thread knows it yet.
            with suppress(FencepostError):
                self.start(operation)

    def call(self, function: Callable[[], None]) -> None:
        """Calls `function` in the loop, if that is running."""
        if worker := self._workers.get(os.getpid()):
            worker.call(function)

    def start_now(self, operation: Operation[Any]) -> None:
        """Lets an operation that was stopped end without waiting for the starts of a batch."""
        if worker := self._workers.get(os.getpid()):
            worker.start_now(operation)

    def stop(
        self, operation: Operation[Any], reason: FencepostError, patience: float
    ) -> Promise[None]:
        """Stops an operation, which need not have started. The promise waits for its cleanup."""
        worker = self._workers.get(os.getpid())
        if not worker or operation not in worker.operations:
            return _DONE
        worker.call(operation.stop, reason, patience)
        worker.start_now(operation)
        return operation.finished

    def close(
        self, is_own: Callable[[object], bool] = lambda _: False, *, is_unreachable: bool = False
    ) -> Promise[None]:
        """Stops all operations. The promise waits for running work, and for the cleanup.

        It does not wait for the caller's own work, for which the thread continues.
        """
        self._closed = True
        if not (worker := self._workers.get(os.getpid())):
            return _DONE
        worker.call(worker.closing.set, is_unreachable)
        if not (own := set(filter(is_own, worker.operations.copy()))):
            return worker.finished
        done: Promise[None] = Promise()
        worker.finished.listen(lambda: done.set(None))
        worker.call(worker.close_around, own, done)
        return done

    def cleanup_answered_at(self) -> float:
        """Returns the monotonic time of the last response to a cleanup."""
        worker = self._workers.get(os.getpid())
        return worker.services.cleanup.answered_at if worker else -math.inf

    def _start_worker(self) -> _Worker:
        try:
            started = _Worker(self._settings, self._transport, self._listener)
        except RuntimeError as error:
            failure = temporary_failure(f"the client's thread cannot start: {error}")
            raise with_effect(failure, False) from None
        worker = self._workers.setdefault(os.getpid(), started)
        if worker is not started or self._closed:
            started.call(started.closing.set, False)
        return worker


class ParentClient(Protocol):
    """What holds and iterators use of the `Client` that creates them."""

    _runtime: Runtime
    _holder: str | None


class _Worker:
    def __init__(self, settings: Settings, transport: Transport, listener: Listener | None) -> None:
        self.pid = os.getpid()
        # The unfinished operations, with their tasks once they have started.
        self.operations: dict[Operation[Any], asyncio.Task[None] | None] = {}
        # Its value says whether the client is unreachable. Then no work can be running, and the
        # cleanup may take all its time.
        self.closing: Promise[bool] = Promise()
        self.finished: Promise[None] = Promise()
        self.end: FencepostError | None = None
        self._timeout = settings.timeout
        # Each call of `close` from running work, with that work.
        self._closers: dict[asyncio.Task[None], set[Operation[Any]]] = {}
        self._loop = Loop()
        self._loop.set_exception_handler(self._on_error)
        self._notifier = _threads.Notifier("fencepost-log")
        self.events: EventQueue | None = None
        try:
            if listener is not None:
                self.events = EventQueue(listener)
            calls = Calls(
                settings, transport.connect, self._on_replaced, self.events, self._is_in_use
            )
            self.services = Services(
                calls,
                Claims(calls),
                Renewer(calls),
                Cleanup(calls),
                transport.on_grant,
                searching=SlotCallers(),
                queued=SlotCallers(),
                prefix_watches=set(),
            )
            never_finalized.add(self)
            _threads.spawn("fencepost", self._run)
        except Exception:
            never_finalized.discard(self)
            self._loop.close()
            self._close_notifiers()
            raise

    def call(self, function: Callable[..., object], *arguments: object) -> None:
        with suppress(RuntimeError):  # The loop is closed, and all operations have finished.
            # In the caller's context, tracers would add all later renewals to its span.
            self._loop.call_soon_threadsafe(function, *arguments, context=Context())

    def start(self, operation: Operation[Any]) -> None:
        self._loop.call_paced(partial(self._start, operation), goes_first=operation.is_scheduled)

    def start_now(self, operation: Operation[Any]) -> None:
        if self.operations.get(operation) is None:
            self.call(self._start, operation)

    def _start(self, operation: Operation[Any]) -> None:
        if operation not in self.operations or self.operations[operation]:
            return  # `start_now` was first.
        try:
            operation.finished.listen(lambda: self.operations.pop(operation, None))
            if self.closing.is_done():
                operation.finish(ClientClosedError(CLOSED))
            else:
                self.operations[operation] = asyncio.create_task(operation.run(self.services))
        except Exception as error:
            operation.finish(error)

    def close_around(self, own: set[Operation[Any]], done: Promise[None]) -> None:
        """Sets `done` when all is closed, except for work that is itself waiting in `close`."""

        async def close() -> None:
            running = await self._close_operations()
            if not own & running.keys():
                return  # `_serve` needs nothing from the caller, and its end sets `done`.
            closers = set().union(*self._closers.values())
            if others := [task for each, task in running.items() if each not in closers]:
                await asyncio.wait(others)
            await self.services.cleanup.drain(is_patient=False)
            self.services.calls.lock_warnings.flush()
            done.set(None)

        task = asyncio.create_task(close())
        self._closers[task] = own
        task.add_done_callback(self._closers.pop)

    def _is_in_use(self) -> bool:
        return bool(self.operations)

    def _on_replaced(self) -> None:
        self.services.renewer.lose_all(REPLACED)

    def _on_error(self, _: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Restarts the timers after a callback has failed, as any can without memory."""
        _threads.log_error(
            "unexpected error: %s", context["message"], error=context.get("exception")
        )
        self.call(self.services.renewer.resume)
        self.call(self.services.cleanup.resume)

    def _run(self) -> None:
        loss = _FAILED
        try:
            self._notifier.serve_this_thread()
            self._run_loop()
            loss = CLIENT_CLOSED
        except BaseException as error:
            _threads.log_error(loss.message, error=error)
        finally:
            try:
                self._abort(loss)
                self._close_notifiers()
            finally:
                self.finished.set(None)
                never_finalized.discard(self)
                self._loop.close()

    def _close_notifiers(self) -> None:
        if self.events:
            self.events.close()
        self._notifier.close()

    def _run_loop(self) -> None:
        serving = self._loop.create_task(self._serve())
        failures, failed_at = 0, 0.0
        while not serving.done():
            try:
                self._loop.run_until_complete(serving)
            except Exception:
                failures = failures + 1 if _clock.monotonic() < failed_at + 1 else 1
                failed_at = _clock.monotonic()
                if failures == _FAILURES_MAX:
                    raise
                time.sleep(_FAILURE_PAUSE)
        serving.result()

    async def _serve(self) -> None:
        await self.closing.await_done()
        if running := await self._close_operations():
            await self._wait_for_work(running)
        await self.services.cleanup.drain(self.closing.get())
        self.services.cleanup.give_up_all(CLOSED)
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        await self.services.calls.close()

    async def _wait_for_work(self, running: dict[Operation[Any], asyncio.Task[None]]) -> None:
        """Abandons the work that does not end within the timeout."""
        await asyncio.wait(running.values(), timeout=self._timeout)
        closers = running.keys() & set().union(*self._closers.values())
        for operation in running.keys() - closers:
            operation.abandon(self.services)
        # Work that has called `close` cannot end while the other releases complete.
        while waiting := [running[each] for each in closers if not running[each].done()]:
            rest = self.services.cleanup.answered_at + self._timeout - _clock.monotonic()
            if rest <= 0:
                break
            await asyncio.wait(waiting, timeout=rest)
        for operation in closers:
            operation.abandon(self.services)
        await asyncio.wait(running.values())

    async def _close_operations(self) -> dict[Operation[Any], asyncio.Task[None]]:
        """Returns the operations whose work still runs, when the others have begun to clean up."""
        started = {operation: task for operation, task in self.operations.copy().items() if task}
        running = {each: task for each, task in started.items() if each.close(spares_work=True)}
        if stopped := [task for each, task in started.items() if each not in running]:
            await asyncio.wait(stopped)
        self.services.calls.window.open()
        return running

    def _abort(self, loss: Loss) -> None:
        """Ends all leases and operations that are left. It does not need the loop."""
        self.end = (
            ClientClosedError(CLOSED) if loss is CLIENT_CLOSED else CallFailedError(loss.message)
        )
        self.services.renewer.lose_all(loss)
        self.services.cleanup.give_up_all(loss.message)
        self.services.calls.lock_warnings.flush()
        for operation in self.operations.copy():
            operation.finish(self.end)


@atexit.register
def _report_unfinished_cleanup() -> None:
    for each in never_finalized.copy():
        if isinstance(each, _Worker) and each.pid == os.getpid():
            if each.closing.is_done():  # `close` has not waited for the work of its caller.
                for operation in each.operations.copy():
                    operation.warn_of_running_work(each.services)
            each.services.cleanup.report("the process exits")
            each.services.calls.lock_warnings.flush()
