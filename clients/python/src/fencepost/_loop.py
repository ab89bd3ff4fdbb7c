"""The event loop of the client's thread."""

import asyncio
from _thread import allocate_lock
from contextlib import suppress

from . import _clock


class Loop(asyncio.BaseEventLoop):
    """Has tasks and timers on the real clock, but no I/O, which gRPC does.

    The standard loop wakes up through a socket. Test libraries forbid that, libraries for green
    threads replace it, and a forked child shares it with its parent.

    `_selector`, `_process_events` and `_write_to_self` are private hooks of asyncio, and the same
    in Python 3.10 to 3.14. Without the first two, the loop raises an error. Without the last, it
    would hang, so the constructor tests it.
    """

    def __init__(self) -> None:
        super().__init__()
        # In debug mode, asyncio would call log handlers in this thread.
        self.set_debug(False)
        # Unlocked means "wake up". `SimpleQueue.get` can block for ever after a short timeout.
        self._wakeup = allocate_lock()
        self._wakeup.acquire()
        self._selector = self
        with suppress(NotImplementedError):
            self.call_soon_threadsafe(lambda: None)
        if self._wakeup.locked():
            self.close()
            raise RuntimeError("this version of asyncio is not supported; upgrade fencepost")

    def time(self) -> float:
        return _clock.monotonic()

    def select(self, timeout: float | None) -> list[object]:
        self._wakeup.acquire(timeout=-1 if timeout is None else timeout)
        return []

    def _process_events(self, events: list[object]) -> None:
        """`select` returns no events."""

    def _write_to_self(self) -> None:
        with suppress(RuntimeError):  # Another thread was first.
            self._wakeup.release()
