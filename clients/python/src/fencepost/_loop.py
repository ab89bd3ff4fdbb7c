"""The event loop of the client's thread, and how it wakes up the tasks of other loops."""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from . import _clock
from ._threads import Signal, log_error

# How many callbacks of `call_paced` one iteration runs.
_PACED_MAX = 32


class Loop(asyncio.BaseEventLoop):
    """Has tasks and timers on the real clock, but no I/O, which gRPC does.

    The standard loop wakes up through a socket. Test libraries forbid that, libraries for green
    threads replace it, and a forked child shares it with its parent.

    `_selector`, `_process_events` and `_write_to_self` are private hooks of asyncio. Without the
    first two, the loop raises an error. Without the last, it would hang, so the constructor tests
    it.
    """

    def __init__(self) -> None:
        super().__init__()
        # In debug mode, asyncio would call log handlers in this thread.
        self.set_debug(False)
        self._wakeup = Signal()
        self._selector = self
        # The futures that `wake` has left for the end of this iteration.
        self._woken: list[asyncio.Future[None]] = []
        self._paced: deque[Callable[[], object]] = deque()
        self._paced_first: deque[Callable[[], object]] = deque()
        with suppress(NotImplementedError):
            self.call_soon_threadsafe(lambda: None)
        if not self._wakeup.wait(0):
            self.close()
            raise RuntimeError("this version of asyncio is not supported; upgrade fencepost")

    def time(self) -> float:
        return _clock.monotonic()

    def call_paced(self, callback: Callable[[], object], *, goes_first: bool = False) -> None:
        """Like `call_soon_threadsafe`, but lets timers and responses pass a long series of these.

        An iteration that started a whole batch of holds could outlast their timeouts.
        """
        (self._paced_first if goes_first else self._paced).append(callback)
        self._wakeup.set()

    def select(self, timeout: float | None) -> list[object]:
        if self._woken:
            self._send_woken()
        if not self._paced and not self._paced_first:
            self._wakeup.wait(-1 if timeout is None else timeout)
        if paced := self._paced_first or self._paced:
            for _ in range(min(len(paced), _PACED_MAX)):
                self.call_soon(paced[0])  # It can fail without memory.
                paced.popleft()
        return []

    def close(self) -> None:
        super().close()
        self._send_woken()

    def _send_woken(self) -> None:
        # A finalizer may append meanwhile. After a MemoryError, the next iteration sends all again.
        woken, by_loop = self._woken.copy(), defaultdict(list)
        for future in woken:
            by_loop[future.get_loop()].append(future)
        for futures in by_loop.values():
            _send(futures)
        del self._woken[: len(woken)]

    def _process_events(self, events: list[object]) -> None:
        """`select` returns no events."""

    def _write_to_self(self) -> None:
        self._wakeup.set()


async def await_either(first: asyncio.Future[Any], second: asyncio.Future[Any]) -> None:
    """Like `asyncio.wait` with FIRST_COMPLETED, but cheaper."""
    either: asyncio.Future[None] = asyncio.Future()

    def on_done(_: object) -> None:
        complete(either)

    first.add_done_callback(on_done)
    second.add_done_callback(on_done)
    try:
        await either
    finally:
        first.remove_done_callback(on_done)
        second.remove_done_callback(on_done)


def complete(*futures: asyncio.Future[None]) -> None:
    """Wakes up the tasks that still wait for these futures. It must run in their loop."""
    for future in futures:
        if not future.done():
            future.set_result(None)


def wake(future: asyncio.Future[None]) -> None:
    """Completes a future of any loop, from any thread.

    The client's thread does so once for each iteration and loop. Each time costs a system call,
    during which it loses the GIL.
    """
    try:
        running = asyncio.get_running_loop()
    except RuntimeError:
        running = None
    if isinstance(running, Loop):
        running._woken.append(future)
        running._wakeup.set()  # A finalizer can get here just before the loop sleeps.
    else:
        _send([future])


def _send(futures: list[asyncio.Future[None]]) -> None:
    try:
        futures[0].get_loop().call_soon_threadsafe(complete, *futures)
    except RuntimeError:  # The loop is closed.
        pass
    except MemoryError:
        raise
    except Exception as error:  # A broken loop of the application must not stop the renewals.
        log_error("a task cannot be woken up", error=error)
