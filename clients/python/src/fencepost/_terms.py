"""The checked arguments of a hold, as the native module reads them."""

from collections.abc import Iterable, Sequence
from datetime import timedelta
from typing import Literal, NamedTuple

from . import _validate
from ._core import resource_of_ticket
from ._errors import InvalidArgumentError

Duration = float | timedelta

AT_MOST_MAX = 365 * _validate.SECONDS_MAX

_RESOURCES_MAX = 64
_SLOTS_MAX = 64
# These leave room for the longest name of a part.
_SEMAPHORE_CHARS_MAX = 148
_SHARED_LOCK_CHARS_MAX = 149

_UNSEEN_FAILURE = (
    "`acquire` cannot see that the job has failed, so its retry would be skipped; run the job in a"
    " `with` block or under `Client.locked`, or pass release_on_mark_failed=True and call"
    " `mark_failed` after a failure, or pass keep_after_failure=True"
)


class Target(NamedTuple):
    """What to lock."""

    kind: Literal["lock", "ticket", "slot", "group", "shared", "exclusive"]
    names: Sequence[str]  # Only a group has more than one.
    slots: int = 0
    ticket: str = ""


def lock(resource: str) -> Target:
    return Target("lock", (_validate.name("resource", resource),))


def ticket(text: str) -> Target:
    return Target("ticket", (resource_of_ticket(_validate.ticket(text)),), ticket=text)


def semaphore(resource: str, slots: int) -> Target:
    name = _validate.name("resource", resource, _SEMAPHORE_CHARS_MAX)
    if isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= _SLOTS_MAX:
        reason = f"must be an integer from 1 to {_SLOTS_MAX}, not {slots!r}"
        raise InvalidArgumentError("slots", reason)
    return Target("slot", (name,), slots)


def group(resources: Iterable[str]) -> Target:
    if isinstance(resources, str | bytes) or not isinstance(resources, Iterable):
        reason = f"must be a list of names, not {type(resources).__name__}"
        raise InvalidArgumentError("resources", reason)
    names = sorted({_validate.name("resource", name) for name in resources})
    if not 1 <= len(names) <= _RESOURCES_MAX:
        reason = f"must be 1 to {_RESOURCES_MAX} different names, not {len(names)}"
        raise InvalidArgumentError("resources", reason)
    return Target("group", names)


def shared_lock(side: Literal["shared", "exclusive"], resource: str, owner: object) -> Target:
    name = _validate.name("resource", resource, _SHARED_LOCK_CHARS_MAX)
    if owner is not None:
        reason = (
            "a shared lock cannot have one, because a resumed lock has a new token, and so loses"
            " its position in the order"
        )
        raise InvalidArgumentError("owner", reason)
    return Target(side, (name,))


class Terms(NamedTuple):
    """How to hold it. Times are in seconds."""

    ttl: float | None
    at_least: float | None
    keep_after_failure: bool
    release_on_mark_failed: bool
    at_most: float | None
    timeout: float | None
    owner: str | None

    def check_without_block(self) -> None:
        """Refuses a minimum that would silently skip the retry of a failed job."""
        if self.at_least and not (self.keep_after_failure or self.release_on_mark_failed):
            raise InvalidArgumentError("at_least", _UNSEEN_FAILURE)


def terms(
    ttl: Duration | None,
    at_least: Duration | None,
    keep_after_failure: bool,
    release_on_mark_failed: bool,
    at_most: Duration | None,
    timeout: Duration | None,
    owner: str | None,
) -> Terms:
    if keep_after_failure is not False:
        _check_failure_option("keep_after_failure", keep_after_failure, at_least)
    if release_on_mark_failed is not False:
        _check_failure_option("release_on_mark_failed", release_on_mark_failed, at_least)
        if keep_after_failure:
            reason = "contradicts keep_after_failure; use only one of them"
            raise InvalidArgumentError("release_on_mark_failed", reason)
    least = None if at_least is None else _validate.seconds("at_least", at_least, 0.1)
    most = None if at_most is None else _validate.seconds("at_most", at_most, 0.1, AT_MOST_MAX)
    if least and most and most < least:
        reason = f"must not be below at_least ({least} s), but is {most} s"
        raise InvalidArgumentError("at_most", reason)
    return Terms(
        None if ttl is None else _validate.seconds("ttl", ttl, 0.1),
        least,
        keep_after_failure,
        release_on_mark_failed,
        most,
        None if timeout is None else _validate.seconds("timeout", timeout, 0.001),
        None if owner is None else _validate.owner(owner),
    )


def _check_failure_option(field: str, value: object, at_least: Duration | None) -> None:
    if not isinstance(value, bool):
        raise InvalidArgumentError(field, f"must be a bool, not {type(value).__name__}")
    if at_least is None:
        raise InvalidArgumentError(field, "needs at_least, which says how long the lock stays held")
