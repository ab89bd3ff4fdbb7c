"""The minimum and the maximum of a hold, and its timeout."""

import math
from dataclasses import dataclass
from datetime import timedelta

from . import _clock, _validate
from ._errors import InvalidArgumentError, LossCause
from ._loss import Loss
from ._promise import Promise

Duration = float | timedelta

_AT_MOST_MAX = 365 * _validate.SECONDS_MAX
_DEFAULT_TTL = 30
# With a lower default, a slow grant could expire before it arrives.
_DEFAULT_TTL_MIN = 2


@dataclass
class Limits:
    """All locks of one hold share this. Both limits count from `started`."""

    at_least: float = 0
    at_most: float = math.inf
    timeout: float | None = None  # replaces that of the client
    keep_after_failure: bool = False
    # Whether the work has raised an error, or its holder has called `mark_failed`.
    has_failed: bool = False
    # Whether the holder has ended the hold. Otherwise, its work may still run.
    has_finished: bool = False
    # When the work started. None before, and if the caller never got its locks.
    started: _clock.Instant | None = None
    # When the holder has last moved the maximum, and by how much. This replaces `at_most`.
    moved: tuple[_clock.Instant, float] | None = None
    # The hold waits for this in the client's thread.
    change: Promise[None] | None = None

    @staticmethod
    def parse(
        at_least: Duration | None,
        at_most: Duration | None,
        timeout: Duration | None,
        keep_after_failure: bool = False,
    ) -> Limits:
        if not isinstance(keep_after_failure, bool):
            reason = f"must be a bool, not {type(keep_after_failure).__name__}"
            raise InvalidArgumentError("keep_after_failure", reason)
        if keep_after_failure and at_least is None:
            reason = "needs at_least, which says how long the lock stays held"
            raise InvalidArgumentError("keep_after_failure", reason)
        limits = Limits(keep_after_failure=keep_after_failure)
        if timeout is not None:
            limits.timeout = _validate.seconds("timeout", timeout, 0.001)
        if at_least is not None:
            limits.at_least = _validate.seconds("at_least", at_least, 0.1)
        if at_most is not None:
            limits.at_most = _validate.seconds("at_most", at_most, 0.1, _AT_MOST_MAX)
        if limits.at_most < limits.at_least:
            reason = f"must not be below at_least ({limits.at_least} s), but is {limits.at_most} s"
            raise InvalidArgumentError("at_most", reason)
        return limits

    def copy(self) -> Limits:
        """Returns the same options for another hold. `dataclasses.replace` is much slower."""
        return Limits(self.at_least, self.at_most, self.timeout, self.keep_after_failure)

    def choose_ttl(self, ttl: Duration | None) -> float:
        """The minimum must survive a crash, and a default TTL should not outlast the maximum."""
        if ttl is None:
            ttl = min(_DEFAULT_TTL, max(self.at_most, _DEFAULT_TTL_MIN))
        return max(_validate.seconds("ttl", ttl, 0.1), self.at_least)

    def move_maximum(self, at_most: Duration) -> None:
        self.moved = _clock.now(), _validate.seconds("at_most", at_most, 0, _AT_MOST_MAX)
        self.wake_hold()

    def wake_hold(self) -> None:
        if change := self.change:
            change.set(None)

    def apply_outcome(self, losses: set[LossCause]) -> None:
        """Drops the minimum after a failure. Only the maximum is a loss that counts as one."""
        has_failed = losses == {"maximum_hold"} if losses else self.has_failed
        if has_failed and not self.keep_after_failure:
            self.at_least = 0

    def until_minimum(self, now: _clock.Instant) -> float:
        started = self.started
        return self.at_least - now.since(started) if started and self.at_least else 0

    def until_maximum(self, now: _clock.Instant) -> float:
        start, at_most = self.moved or (self.started, self.at_most)
        return at_most - now.since(start) if start else math.inf

    def maximum_loss(self) -> Loss:
        moved = self.moved
        limit = f", {moved[1]:g} s after it was last moved" if moved else f" of {self.at_most:g} s"
        return Loss("maximum_hold", f"the hold has reached its maximum{limit}")
