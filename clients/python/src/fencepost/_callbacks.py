"""Calls the application when a lease is lost, or its time is running out.

An `index` selects one lease of a hold, and None all of them.
"""

from collections.abc import Callable
from contextvars import copy_context
from functools import partial

from . import _mailboxes, _validate
from ._errors import InvalidArgumentError, LeaseLostError
from ._holding import Holding
from ._terms import Duration


def on_lost(
    holding: Holding, index: int | None, callback: Callable[[LeaseLostError], object]
) -> None:
    held, (mailbox, function) = holding.held, _place(holding, callback)

    def notify() -> None:
        if loss := held.loss(index):
            mailbox.start(partial(function, loss))

    mailbox.expect(held.ended(index), notify)


def running_out(
    holding: Holding, index: int | None, notice: Duration, callback: Callable[[], object]
) -> Callable[[], None]:
    held, (mailbox, function) = holding.held, _place(holding, callback)
    call, is_cancelled = held.running_out(index, _seconds(notice, held.notice_max())), False

    def notify() -> None:
        if not is_cancelled and (held.is_working() or held.loss(index)):
            mailbox.start(function)

    def cancel() -> None:
        nonlocal is_cancelled
        is_cancelled = True
        call.cancel()

    mailbox.expect(call, notify)
    return cancel


def _place[**P](
    holding: Holding, callback: Callable[P, object]
) -> tuple[_mailboxes.Mailbox, Callable[P, object]]:
    """Returns where the callback runs. In an event loop, it has the caller's context."""
    _validate.callback(callback)
    mailbox = _mailboxes.for_callbacks(holding.loop)
    return mailbox, partial(copy_context().run, callback) if holding.loop else callback


def _seconds(notice: Duration, longest: float | None) -> float:
    """Refuses a notice that a healthy lease would reach. One that has ended has no `longest`."""
    most = _validate.SECONDS_MAX if longest is None else round(longest, 3)
    try:
        return _validate.seconds("notice", notice, 0, most)
    except InvalidArgumentError as error:
        reason = f"{error.reason}; the lease's TTL allows up to {most:g} s"
        raise InvalidArgumentError("notice", reason) from None
