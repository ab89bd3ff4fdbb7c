"""Tells a holder that its time is running out, before its lease is lost."""

from collections.abc import Callable, Sequence
from typing import Protocol

from . import _validate
from ._errors import InvalidArgumentError
from ._limits import Duration
from ._promise import Promise


class _Grant(Protocol):
    ttl: float
    notices: dict[Notice, None]
    wake_timer: Callable[[], None] | None

    def margin(self) -> float: ...

    def time_left(self) -> float: ...

    def is_ended_by_holder(self) -> bool: ...


class Notice:
    """Calls `notify` once, for the first of its grants that runs out. Any thread may use it."""

    def __init__(
        self, grants: Sequence[_Grant], notice: Duration, notify: Callable[[], None]
    ) -> None:
        self.seconds = _parse(notice, min(grants, key=lambda grant: grant.ttl))
        self._grants = grants
        self._given: Promise[None] = Promise()
        self._given.listen(notify)

    def start(self) -> None:
        for grant in self._grants:
            grant.notices[self] = None
            if grant.wake_timer:
                grant.wake_timer()
        # A grant that ends from now on finds this notice.
        for grant in self._grants:
            if grant.time_left() <= self.seconds:
                self.give(grant)

    def give(self, grant: _Grant) -> None:
        self.cancel()
        if not grant.is_ended_by_holder():
            self._given.set(None)

    def cancel(self) -> None:
        for grant in self._grants:
            grant.notices.pop(self, None)


def _parse(notice: Duration, grant: _Grant) -> float:
    """Refuses a notice that a healthy lease would reach while its renewal is on the way."""
    ttl = grant.ttl
    renewal = min(ttl / 12, 1)
    most = round(ttl * 2 / 3 - grant.margin() - renewal, 3)
    try:
        return _validate.seconds("notice", notice, 0, most)
    except InvalidArgumentError as error:
        reason = f"{error.reason}; a TTL of {ttl:g} s allows a notice of up to {most:g} s"
        raise InvalidArgumentError("notice", reason) from None
