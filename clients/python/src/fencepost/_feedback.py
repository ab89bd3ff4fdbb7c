"""Turns the results of attempts into feedback for the congestion window."""

from . import _clock
from ._node import AttemptError, Code, Connection, Node
from ._window import Feedback, Window

# A call that takes no longer has met no queue that matters.
_PROMPT_SECONDS = 0.25
# This leaves time for a claim, and for the probes of a waiter.
_LATE_SECONDS = 0.5
# The age at which a slow call measures the queueing delay again.
_REFRESH_SECONDS = 2.0
# Slow disks suffice for a shorter timeout.
_COLLAPSE_SECONDS = 1.0


def judge_duration(window: Window, node: Node, connection: Connection, sent: float) -> Feedback:
    """Judges an attempt that the node has just completed or accepted."""
    now = _clock.monotonic()
    if (took := now - sent) <= _PROMPT_SECONDS:
        return Feedback.PROMPT
    if not window.is_in_use():
        return Feedback.DELAYED  # Its size makes no difference, so no `Status` is needed.
    # `Status` does not see the queue in which new work waits for its turn. Urgent calls pass it.
    was_passed = connection.progress.newest_urgent > now - took / 4
    if not was_passed:
        sample = node.delay.sample()
        if not sample or now >= sample.ended + _REFRESH_SECONDS:
            node.measure_delay()
        if not sample:
            return Feedback.DELAYED
        if not sample.is_congested:
            return Feedback.PROMPT
    return Feedback.LATE if took > _LATE_SECONDS else Feedback.DELAYED


def judge_failure(error: AttemptError, took: float) -> Feedback | None:
    if error.is_overloaded:
        return Feedback.OVERLOADED
    if error.is_excused or error.is_recall or error.is_outdated:
        return None
    if error.timed_out and took >= _COLLAPSE_SECONDS:
        return Feedback.TIMEOUT
    is_failure = error.unavailable and error.code is not Code.RESOURCE_EXHAUSTED
    return Feedback.FAILURE if is_failure else None
