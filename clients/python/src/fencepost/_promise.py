"""A result that one thread sets, and that threads and event loops wait for.

It has no mutex, unlike `concurrent.futures.Future`. A finalizer or a signal handler can interrupt
its thread anywhere, and then wait for the client, which must not need a mutex of that thread.
"""

import asyncio
import math
import time
from _thread import allocate_lock  # Stays real if gevent or eventlet patch `threading` later.
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from . import _clock
from ._loop import wake
from ._threads import can_wait, is_main_thread, log_error

# A waiter that misses its notification would hang, so that outlasts a short lack of memory.
_NOTIFY_ATTEMPTS = 50
_NOTIFY_PAUSE = 0.02
# Python runs signal handlers in the main thread. A signal does not wake that thread if it arrives
# just before a wait, or at another thread. So its waits wake up this often.
_SIGNAL_SECONDS = 0.25


class Promise[T]:
    """The first call of `set` or `fail` is final."""

    __slots__ = ("_listeners", "_state")

    def __init__(self) -> None:
        # `setdefault` is atomic.
        self._state: dict[None, tuple[Any, BaseException | None]] = {}
        self._listeners: list[Callable[[], object]] = []

    def is_done(self) -> bool:
        return bool(self._state)

    def set(self, value: T) -> None:
        self._state.setdefault(None, (value, None))
        self._notify()

    def fail(self, error: BaseException) -> None:
        self._state.setdefault(None, (None, error))
        self._notify()

    def get(self) -> T:
        """Returns the value, or raises the error, of a promise that is done."""
        value: T
        value, error = self._state[None]
        if error is not None:
            raise error
        return value

    def listen(self, listener: Callable[[], object]) -> None:
        """Calls `listener` once when this is done, in any thread. It must not block."""
        self._listeners.append(listener)
        if self._state:
            self._notify()

    def wait(self, timeout: float = -1) -> None:
        """Waits until this is done, unless this thread cannot wait."""
        if not self._state and can_wait():
            signal = allocate_lock()
            signal.acquire()
            self.listen(signal.release)
            if not is_main_thread():
                signal.acquire(timeout=timeout)
                return
            deadline = math.inf if timeout < 0 else _clock.monotonic() + timeout
            while (remaining := deadline - _clock.monotonic()) > 0:
                if signal.acquire(timeout=min(remaining, _SIGNAL_SECONDS)):
                    return

    async def await_done(self) -> None:
        """Waits in any event loop. A cancellation does not affect the promise."""
        if self._state:
            return
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        listener = partial(wake, done)
        self.listen(listener)
        try:
            await done
        finally:
            if not self._state:
                with suppress(ValueError):  # Another thread is notifying.
                    self._listeners.remove(listener)

    async def await_within(self, timeout: float) -> None:
        waiting = asyncio.ensure_future(self.await_done())
        try:
            await asyncio.wait([waiting], timeout=timeout)
        finally:
            waiting.cancel()

    def _notify(self) -> None:
        while self._listeners:
            try:
                listener = self._listeners.pop(0)
            except IndexError:
                return
            for _ in range(_NOTIFY_ATTEMPTS):
                try:
                    listener()
                except MemoryError:
                    time.sleep(_NOTIFY_PAUSE)
                    continue
                except Exception as error:
                    log_error("a notification failed unexpectedly", error=error)
                break
