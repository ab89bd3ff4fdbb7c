"""Reports the outages that a call without a deadline outlasts."""

import asyncio
from collections.abc import Callable

from . import _clock
from ._errors import CallFailedError


class OutageWatch:
    """Calls `report` after each `interval` of an outage, with its last error and its start."""

    def __init__(self, interval: float, report: Callable[[CallFailedError, float], None]) -> None:
        self.began: float | None = None
        self._interval = interval
        self._report = report
        self._timer: asyncio.TimerHandle | None = None

    def record(self, error: CallFailedError) -> None:
        self._error = error
        if self.began is None:
            self.began = _clock.monotonic()
            self._schedule(self.began)

    def end(self) -> None:
        self.began = None
        if self._timer:
            self._timer.cancel()

    def _schedule(self, began: float) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._interval, self._tick, began)

    def _tick(self, began: float) -> None:
        self._schedule(began)
        self._report(self._error, began)
