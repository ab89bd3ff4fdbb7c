"""Keeps `os.fork` and gRPC calls apart.

If a process forks during a call, gRPC can abort the child, even one that never uses gRPC. An
application cannot avoid this, because renewals run in the background. So a fork waits for the calls
in progress, and cancels those that stay open. The client repeats them after the fork.
"""

import ctypes
import os
import threading
from collections.abc import Callable
from typing import Any

from . import _clock
from ._threads import essential

# How long calls may take before a fork cancels them. New calls, also renewals, wait meanwhile.
_FINISH_SECONDS = 0.25
# Cancelling needs no network. This only keeps a fork from hanging.
_CANCEL_SECONDS = 5.0
_POLL_SECONDS = 0.002

# The channels and threads in use. Their finalizers would wait for threads that a forked child does
# not have, and close connections that it shares with its parent. The extra reference outlasts the
# modules, which Python clears at its exit.
never_finalized: set[object] = set()
ctypes.pythonapi.Py_IncRef(ctypes.py_object(never_finalized))


class ForkGate:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._changed = threading.Condition()
        self._calls: dict[Any, bool] = {}  # each call, and whether it stays open
        self._forking_threads: set[int] = set()
        self._starting = 0

    async def start(self, send: Callable[[], Any], *, stays_open: bool) -> Any:
        """Calls `send`, which returns a gRPC future, when no fork is in progress."""
        with self._changed:
            self._starting += 1
        try:
            while True:
                with self._changed:
                    if not self._forking_threads:
                        call = send()
                        self._calls[call] = stays_open
                        call.add_done_callback(self._remove)
                        return call
                await _clock.sleep(_POLL_SECONDS)
        finally:
            with self._changed:
                self._starting -= 1
                self._changed.notify_all()

    def _remove(self, call: Any) -> None:
        with self._changed:
            del self._calls[call]
            self._changed.notify_all()

    def close(self) -> None:
        with essential(), self._changed:
            # Calls that the last fork has delayed go first, or a series of forks would starve them.
            self._changed.wait_for(lambda: not self._starting, _FINISH_SECONDS)
            self._forking_threads.add(threading.get_ident())
            self._changed.wait_for(lambda: all(self._calls.values()), _FINISH_SECONDS)
            for call in list(self._calls):
                call.cancel()
            self._changed.wait_for(lambda: not self._calls, _CANCEL_SECONDS)

    def open(self) -> None:
        with self._changed:
            self._forking_threads.discard(threading.get_ident())


gate = ForkGate()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=gate.close, after_in_parent=gate.open, after_in_child=gate.reset)
