"""Work that a caller starts in the client's thread, and the limits of its wait for the cleanup."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, NamedTuple

from ._call import Calls
from ._claims import Claims
from ._cleanup import Cleanup, CleanupJob
from ._errors import CLOSED, ClientClosedError, FencepostError, with_effect
from ._events import EventQueue
from ._lease import Grant
from ._promise import Promise
from ._renewer import Renewer
from ._slot_callers import SlotCallers

# How long a caller waits for the cleanup: after it has cancelled, and after a failure.
CANCELLED_SECONDS = 0.25
FAILED_SECONDS = 2.0


class Services(NamedTuple):
    calls: Calls
    claims: Claims
    renewer: Renewer
    cleanup: Cleanup
    on_grant: Callable[[Grant], None]
    # The callers of semaphores that have a wait and no slot yet, and those of them in a queue.
    searching: SlotCallers
    queued: SlotCallers
    prefix_watches: set[asyncio.Task[None]]


class Operation[T](ABC):
    """Work that can be stopped, followed by a cleanup that cannot. Its methods run in the loop.

    `finished` is done when the cleanup is, or when the caller has waited long enough for it. An
    error reaches `result` at the same time.
    """

    def __init__(self, timeout: float | None = None) -> None:
        self.result: Promise[T] = Promise()
        self.finished: Promise[None] = Promise()
        self.events: EventQueue | None = None
        # A scheduled job passes a batch of other work, until it has its first grant.
        self.is_scheduled = False
        self._error: Exception | None = None
        self._timeout = timeout  # replaces that of the client
        self._patience = timeout or math.inf
        self._working: asyncio.Task[Any] | None = None
        self._timers: list[asyncio.TimerHandle] = []

    @abstractmethod
    async def work(self, services: Services) -> None:
        """Sets `result`, and may continue until it is stopped."""

    def clean_up(self, services: Services) -> list[CleanupJob]:
        """Starts to undo what `work` has left in the cluster."""
        return []

    def can_have_had_effect(self) -> bool:
        return False

    def report_end(self, events: EventQueue, error: Exception | None) -> None:  # noqa: B027
        """Emits the events that are still missing. It can be called again."""

    def stop(self, reason: FencepostError, patience: float = math.inf) -> None:
        """Ends the work. The caller waits at most `patience` seconds for the cleanup."""
        if self._error is None:
            self._error = reason
            if self._working:
                self._working.cancel()
        self.hurry(patience)

    def close(self, spares_work: bool) -> bool:
        """Ends the operation because the client closes. It can be called again.

        With `spares_work`, it only asks the application's running work to stop, and returns True.
        """
        self.stop(ClientClosedError(CLOSED))
        return False

    def abandon(self, services: Services) -> None:  # noqa: B027
        """Ends an operation whose work has outlasted `close`, and lets its locks expire."""

    def warn_of_running_work(self, services: Services) -> bool:
        """Logs the locks that a closed client leaves behind, and returns whether there are any."""
        return False

    def hurry(self, patience: float) -> None:
        """Shortens the wait for the cleanup, now or later."""
        self._patience = min(self._patience, patience)
        if self._timers:
            self._timers.append(asyncio.get_running_loop().call_later(patience, self.finish))

    def finish(self, error: Exception | None = None) -> None:
        while self._timers:
            self._timers.pop().cancel()
        if self.events:
            self.report_end(self.events, self._error or error)
        if not self.result.is_done():
            error = self._error or error or FencepostError("the call ended without a result")
            self.result.fail(with_effect(error, self.can_have_had_effect()))
        self.finished.set(None)

    async def run(self, services: Services) -> None:
        self._working, has_failed = asyncio.current_task(), False
        try:
            if self._error is None:
                await self.work(services)
        except asyncio.CancelledError:
            pass
        except Exception as error:
            self._error, has_failed = self._error or error, True
        self._working = None
        try:
            jobs = self.clean_up(services)
            if has_failed:
                # A Withdraw after a failed call would rarely succeed in time.
                jobs = [job for job in jobs if job.token]
            timeout = self._timeout or services.calls.timeout
            limit = timeout if self.result.is_done() else FAILED_SECONDS
            self._finish_after(jobs, min(limit, self._patience))
        except Exception as error:
            self.finish(error)
            raise

    def _finish_after(self, jobs: list[CleanupJob], limit: float) -> None:
        def check() -> None:
            if all(job.done.is_done() for job in jobs):
                self.finish()

        if jobs:
            self._timers.append(asyncio.get_running_loop().call_later(limit, self.finish))
        for job in jobs:
            job.done.listen(check)
        check()
