"""Keeps `os.fork` and gRPC calls apart.

If a process forks during a call, gRPC can abort the child, even one that never uses gRPC. An
application cannot avoid this, because renewals run in the background. So a fork waits for the calls
in progress, and cancels those that stay open. The client repeats them after the fork.
"""

import ctypes
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from . import _clock
from ._threads import Signal, essential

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


@dataclass(eq=False)
class _BlockingCall:
    cancel: Callable[[], None]


class ForkGate:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._changed = threading.Condition()
        self._calls: dict[Any, bool] = {}  # each call, and whether it stays open
        self._forking_threads: set[int] = set()
        self._delayed = 0  # the calls that wait for the end of a fork

    async def start(
        self, send: Callable[[], Any], on_end: Callable[[Any], None], *, stays_open: bool
    ) -> Any:
        """Calls `send`, which returns a gRPC future, when no fork is in progress.

        `on_end` gets the call when it has ended, usually in gRPC's thread. A fork waits for it.
        """
        is_delayed = False
        try:
            while True:
                with self._changed:
                    if not self._forking_threads:
                        call = send()
                        self._calls[call] = stays_open
                        call.add_done_callback(partial(self._remove, on_end))
                        return call
                    if not is_delayed:
                        self._delayed, is_delayed = self._delayed + 1, True
                await _clock.sleep(_POLL_SECONDS)
        finally:
            if is_delayed:
                self._end_delay()

    @contextmanager
    def blocking_call(self, cancel: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Surrounds a call into gRPC. It avoids the mutex, whose holder may wait for the GIL."""
        call = _BlockingCall(cancel)
        if not self._try_to_add(call):
            with self._changed:
                self._delayed += 1
            try:
                while not self._try_to_add(call):
                    Signal().wait(_POLL_SECONDS)
            finally:
                self._end_delay()
        try:
            yield
        finally:
            self._remove(lambda _: None, call)

    def _try_to_add(self, call: _BlockingCall) -> bool:
        # A fork announces itself before it reads the calls, so one side sees the other.
        self._calls[call] = False
        if self._forking_threads:
            self._remove(lambda _: None, call)
        return call in self._calls

    def _end_delay(self) -> None:
        with self._changed:
            self._delayed -= 1
            self._changed.notify_all()

    def _remove(self, on_end: Callable[[Any], None], call: Any) -> None:
        try:
            on_end(call)
        finally:
            # This is atomic. With the mutex, each response would wait while a call starts.
            del self._calls[call]
            if self._forking_threads:
                with self._changed:
                    self._changed.notify_all()

    def close(self) -> None:
        with essential(), self._changed:
            # Calls that the last fork has delayed go first, or a series of forks would starve them.
            self._changed.wait_for(lambda: not self._delayed, _FINISH_SECONDS)
            self._forking_threads.add(threading.get_ident())
            self._changed.wait_for(lambda: all(self._calls.copy().values()), _FINISH_SECONDS)
            for call in self._calls.copy():
                call.cancel()
            self._changed.wait_for(lambda: not self._calls, _CANCEL_SECONDS)

    def open(self) -> None:
        with self._changed:
            self._forking_threads.discard(threading.get_ident())


gate = ForkGate()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=gate.close, after_in_parent=gate.open, after_in_child=gate.reset)
