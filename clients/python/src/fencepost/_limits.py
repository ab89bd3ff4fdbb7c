"""The minimum and the maximum of a hold."""

import math
from dataclasses import dataclass
from datetime import timedelta

from . import _clock, _validate
from ._errors import InvalidArgumentError

Duration = float | timedelta

_AT_MOST_MAX = 365 * _validate.SECONDS_MAX


@dataclass
class Limits:
    """All locks of one hold share this. Both limits count from `started`."""

    at_least: float = 0
    at_most: float = math.inf
    # When the work started. None before, and if the caller never got its locks.
    started: _clock.Instant | None = None

    @staticmethod
    def parse(at_least: Duration | None, at_most: Duration | None) -> "Limits":
        limits = Limits()
        if at_least is not None:
            limits.at_least = _validate.seconds("at_least", at_least, 0.1)
        if at_most is not None:
            limits.at_most = _validate.seconds("at_most", at_most, 0.1, _AT_MOST_MAX)
        if limits.at_most < limits.at_least:
            reason = f"must not be below at_least ({limits.at_least} s), but is {limits.at_most} s"
            raise InvalidArgumentError("at_most", reason)
        return limits

    def until_minimum(self, now: _clock.Instant) -> float:
        started = self.started
        return self.at_least - now.since(started) if started and self.at_least else 0

    def until_maximum(self, now: _clock.Instant) -> float:
        started = self.started
        return self.at_most - now.since(started) if started else math.inf

    def has_maximum(self) -> bool:
        return self.at_most != math.inf

    def maximum_reason(self) -> str:
        return f"the hold has reached its maximum of {self.at_most:g} s"
