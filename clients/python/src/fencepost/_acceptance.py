"""Frees the permits of requests that may get no response for long: waiters and cancelled calls.

They count in the window until their node has accepted them, that is, has begun to process them.
The answer to a later `Status` on the same connection shows that.
"""

import asyncio
import math
from collections.abc import Callable

from . import _clock
from ._window import Lane, Permit, Window
from .v1.cluster_pb2 import StatusResponse

# How often a connection may ask about its requests. Most responses come sooner.
_INTERVAL = 0.01
# The same for a node that is congested, or cannot accept them.
_SLOW_INTERVAL = 0.2
# How often it checks their age while no call needs their permits.
_IDLE_INTERVAL = 0.5
# How long a request keeps its permit at a node with a backlog, and at any node.
_BACKLOG_SECONDS = 0.5
_ACCEPT_SECONDS_MAX = 2.0


class Acceptance:
    """The requests on one connection that the node has not accepted."""

    _window: Window  # set with the first permit

    def __init__(self, ask: Callable[[], None]) -> None:
        self._ask = ask
        self._ask_at = -math.inf
        self._sent: dict[Permit, float] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, permit: Permit, sent: float) -> None:
        self._sent[permit] = sent
        if not self._timer:
            self._window = permit.window
            self._start_timer()

    def record_status(self, status: StatusResponse, asked: float) -> None:
        now, is_congested = _clock.monotonic(), status.header.congested
        self._ask_at = now + _SLOW_INTERVAL if is_congested or not status.in_touch else now
        if not status.in_touch:
            return
        accepted_until = min(asked, now - _BACKLOG_SECONDS) if status.backlog else asked
        for permit, sent in self._sent.items():
            if sent >= accepted_until:
                continue
            if permit.lane is Lane.IMMEDIATE:
                permit.free()  # A waiter that returns again and again is no progress.
            else:
                permit.complete(now - sent, is_congested)

    def _start_timer(self) -> None:
        if not (has_queue := self._window.has_queue()):
            self._window.on_next_queue.add(self._check)
        interval = _INTERVAL if has_queue else _IDLE_INTERVAL
        self._timer = asyncio.get_running_loop().call_later(interval, self._check)

    def _check(self) -> None:
        """Asks the node while other calls need the permits. Otherwise, the probes suffice."""
        if self._timer:
            self._timer.cancel()
        self._window.on_next_queue.discard(self._check)
        self._timer, now = None, _clock.monotonic()
        for permit, sent in self._sent.items():
            if now >= sent + _ACCEPT_SECONDS_MAX:
                permit.free()
        self._sent = {permit: sent for permit, sent in self._sent.items() if not permit.has_left}
        if not self._sent:
            return
        self._start_timer()
        oldest = next(iter(self._sent.values()))
        if now >= max(self._ask_at, oldest + _INTERVAL) and self._window.has_queue():
            self._ask()
