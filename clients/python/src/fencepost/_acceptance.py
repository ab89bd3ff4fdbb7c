"""Frees the permits of requests that may get no response for long: waiters and cancelled calls.

They count in the window until their node has accepted them, which no node acknowledges. But a node
starts new work in order. So it has accepted a request once it completes new work that was sent
later, or answers a later `Status` without a queueing delay.
"""

import asyncio
from typing import NamedTuple

from . import _clock
from ._feedback import judge_duration
from ._node import PROBE_SECONDS, Connection, Node
from ._window import Feedback, Permit, Window

# Most responses come sooner.
_CHECK_INTERVAL = 0.04
# How long a request counts at most.
_ACCEPT_SECONDS_MAX = 2.0


class _Request(NamedTuple):
    node: Node
    connection: Connection
    sent: float


class Acceptance:
    def __init__(self, window: Window) -> None:
        self._window = window
        self._requests: dict[Permit, _Request] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, permit: Permit, node: Node, connection: Connection, sent: float) -> None:
        self._requests[permit] = _Request(node, connection, sent)
        self._start_timer()

    def discard(self, permit: Permit) -> None:
        """Forgets a permit that has left, so that a prompt response costs no timer wakeup."""
        self._requests.pop(permit, None)
        if self._timer and not self._requests:
            self._timer.cancel()
            self._timer = None

    def _start_timer(self) -> None:
        if self._requests and not self._timer:
            self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL, self._tick)

    def _tick(self) -> None:
        self._timer = None
        self._start_timer()
        self._free_accepted()
        # Without a queue in the window, the probes of the waiters suffice.
        if not self._window.has_queue():
            return
        now, requests = _clock.monotonic(), self._requests.values()
        for node in {each.node for each in requests if now >= each.sent + _CHECK_INTERVAL}:
            sample = node.delay.sample()
            # A congested node gets no more of these than of probes.
            if not sample or not sample.is_congested or now >= sample.ended + PROBE_SECONDS:
                node.measure_delay().add_done_callback(lambda _: self._free_accepted())

    def _free_accepted(self) -> None:
        for permit, request in list(self._requests.items()):
            if not permit.has_left:
                self._free_if_accepted(permit, request)
            if permit.has_left:
                self.discard(permit)

    def _free_if_accepted(self, permit: Permit, request: _Request) -> None:
        node, connection, sent = request
        sample = node.delay.sample()
        later = sample if sample and sample.sent > sent else None
        if (later and not later.is_congested) or connection.progress.newest_work > sent:
            self._window.leave(permit, judge_duration(self._window, node, connection, sent))
        elif _clock.monotonic() >= sent + _ACCEPT_SECONDS_MAX:
            # If the node answers, the calls behind this one keep their time.
            self._window.leave(permit, Feedback.DELAYED if later else None)
