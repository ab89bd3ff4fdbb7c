"""The minimum and the maximum of a hold, and its timeout."""

import math
from dataclasses import dataclass
from datetime import timedelta

from . import _clock, _validate
from ._errors import InvalidArgumentError
from ._loss import Loss
from ._promise import Promise

Duration = float | timedelta

_AT_MOST_MAX = 365 * _validate.SECONDS_MAX
_DEFAULT_TTL = 30
# With a lower default, a slow grant could expire before it arrives.
_DEFAULT_TTL_MIN = 2

_UNSEEN_FAILURE = (
    "`acquire` cannot see that the job has failed, so its retry would be skipped; run the job in a"
    " `with` block or under `Client.locked`, or pass release_on_mark_failed=True and call"
    " `mark_failed` after a failure, or pass keep_after_failure=True"
)


@dataclass
class Limits:
    """All locks of one hold share this. Both limits count from `started`."""

    at_least: float = 0
    at_most: float = math.inf
    timeout: float | None = None  # replaces that of the client
    keep_after_failure: bool = False
    # The holder's promise to call `mark_failed`, without which `acquire` refuses a minimum.
    release_on_mark_failed: bool = False
    # Whether the hold has ended with an error, or its holder has called `mark_failed`.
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
        keep_after_failure: bool,
        release_on_mark_failed: bool,
    ) -> Limits:
        limits = Limits()
        if keep_after_failure is not False:
            _check_failure_option("keep_after_failure", keep_after_failure, at_least)
            limits.keep_after_failure = True
        if release_on_mark_failed is not False:
            _check_failure_option("release_on_mark_failed", release_on_mark_failed, at_least)
            if keep_after_failure:
                reason = "contradicts keep_after_failure; use only one of them"
                raise InvalidArgumentError("release_on_mark_failed", reason)
            limits.release_on_mark_failed = True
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
        return Limits(
            self.at_least,
            self.at_most,
            self.timeout,
            self.keep_after_failure,
            self.release_on_mark_failed,
        )

    def check_without_block(self) -> None:
        """Refuses a minimum that would silently skip the retry of a failed job."""
        if self.at_least and not (self.keep_after_failure or self.release_on_mark_failed):
            raise InvalidArgumentError("at_least", _UNSEEN_FAILURE)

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

    def apply_outcome(self) -> None:
        """Drops the minimum, unless the holder has ended the hold with a success."""
        has_succeeded = self.has_finished and not self.has_failed
        if not has_succeeded and not self.keep_after_failure:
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


def _check_failure_option(field: str, value: object, at_least: Duration | None) -> None:
    if not isinstance(value, bool):
        raise InvalidArgumentError(field, f"must be a bool, not {type(value).__name__}")
    if at_least is None:
        raise InvalidArgumentError(field, "needs at_least, which says how long the lock stays held")
