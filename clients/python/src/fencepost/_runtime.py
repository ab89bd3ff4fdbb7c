"""The client's thread, and the operations that other threads start in it.

All calls, retries and timers run in one private event loop. Application threads and tasks only wait
for results. So KeyboardInterrupt and task cancellation never interrupt the protocol halfway, and a
blocked application loop does not stop the renewals.
"""

import asyncio
import os
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

from ._cluster import Cluster
from ._errors import ClientClosedError, FencepostError
from ._renewer import Renewer
from ._settings import Settings

T = TypeVar("T")

_CLOSED = "the client is closed"
_DONE: Future[None] = Future()
_DONE.set_result(None)


def _uncancellable() -> Future[Any]:
    """Returns a future that continues if a task that awaits it is cancelled."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


class Operation(ABC, Generic[T]):
    """Work that can be stopped, followed by a cleanup that cannot. Its methods run in the loop."""

    def __init__(self) -> None:
        self.result: Future[T] = _uncancellable()
        self.finished: Future[None] = _uncancellable()
        self._stopped_by: FencepostError | None = None
        self._working: asyncio.Task[Any] | None = None

    @abstractmethod
    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        """Sets `result`, and may continue until it is stopped."""

    async def clean_up(self, cluster: Cluster) -> None:
        """Undoes what `work` has left in the cluster."""

    def stop(self, reason: FencepostError) -> None:
        if self._stopped_by is None:
            self._stopped_by = reason
            if self._working:
                self._working.cancel()

    async def run(self, cluster: Cluster, renewer: Renewer) -> None:
        self._working = asyncio.current_task()
        try:
            if self._stopped_by is None:
                await self.work(cluster, renewer)
        except asyncio.CancelledError:
            pass
        except Exception as error:
            # The caller does not wait for the cleanup, which could take a second timeout.
            self.result.set_exception(error)
        self._working = None
        try:
            await self.clean_up(cluster)
        finally:
            if not self.result.done():
                self.result.set_exception(self._stopped_by)
            self.finished.set_result(None)


class Runtime:
    """Starts the thread at the first operation, so that an unused client survives a fork."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        # Reentrant, because a signal handler may close the client.
        self._lock = threading.RLock()
        self._worker: _Worker | None = None
        self._closed = False

    @property
    def forked(self) -> bool:
        return self._worker is not None and self._worker.pid != os.getpid()

    def start(self, operation: Operation[Any]) -> None:
        if self.forked:
            raise ClientClosedError("the client was used before this process was forked")
        with self._lock:
            if self._closed:
                raise ClientClosedError(_CLOSED)
            if self._worker is None:
                self._worker = _Worker(self._settings)
            self._worker.loop.call_soon_threadsafe(self._worker.start, operation)

    def call(self, function: Callable[[], None]) -> None:
        """Calls `function` in the loop, if that is running."""
        if not self.forked:
            with self._lock:
                if self._worker and not self._closed:
                    self._worker.loop.call_soon_threadsafe(function)

    def stop(self, operation: Operation[Any], reason: FencepostError) -> Future[None]:
        """Stops an operation, which need not have started. The future waits for its cleanup."""
        if self.forked or (worker := self._worker) is None:
            return _DONE
        self.call(lambda: worker.stop(operation, reason))
        return worker.finished if self._closed else operation.finished

    def close(self) -> Future[None]:
        """Stops all operations. The future waits for their cleanup."""
        if self.forked:
            return _DONE
        with self._lock:
            if self._worker:
                self.call(self._worker.closing.set)
            self._closed = True
        return self._worker.finished if self._worker else _DONE


class _Worker:
    def __init__(self, settings: Settings) -> None:
        self.pid = os.getpid()
        # Not the loop of the application's policy: the timers of uvloop have another interface.
        self.loop = asyncio.SelectorEventLoop()
        self.closing = asyncio.Event()
        self.finished: Future[None] = _uncancellable()
        self._cluster = Cluster(settings, self._on_replaced)
        self._renewer = Renewer(self._cluster)
        self._tasks: dict[Operation[Any], asyncio.Task[None]] = {}
        threading.Thread(target=self._run, name="fencepost", daemon=True).start()

    def start(self, operation: Operation[Any]) -> None:
        task = asyncio.create_task(operation.run(self._cluster, self._renewer))
        self._tasks[operation] = task
        task.add_done_callback(lambda _: self._tasks.pop(operation))

    def stop(self, operation: Operation[Any], reason: FencepostError) -> None:
        operation.stop(reason)
        # KeyboardInterrupt may have come before the start.
        if operation not in self._tasks and not operation.finished.done():
            operation.finished.set_result(None)

    def _on_replaced(self) -> None:
        self._renewer.lose_all("the cluster was replaced by a new one")

    def _run(self) -> None:
        try:
            self.loop.run_until_complete(self._serve())
            self._cluster.close()
            self.loop.close()
        finally:
            self.finished.set_result(None)

    async def _serve(self) -> None:
        await self.closing.wait()
        self._renewer.lose_all(_CLOSED)
        for operation in self._tasks:
            operation.stop(ClientClosedError(_CLOSED))
        await asyncio.gather(*self._tasks.values())
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
