"""The context managers that hold locks during a block."""

import asyncio
import math
import warnings
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from . import _deadlock, _failures
from ._core import Call, Core, Held
from ._errors import NotAcquiredError
from ._exclusive_lease import ExclusiveLease
from ._holding import Holding, Holdings
from ._lease import Lease
from ._lease_group import LeaseGroup
from ._log import logger
from ._runtime import Runtime
from ._terms import Target, Terms
from ._waiting import finished, wait
from .guard._locked_marks import current_caller

_NOT_ENTERED = (
    "the hold of {} was never entered, so it has locked nothing;"
    " use it in `with` or `async with` or call its `acquire`,"
    " and use `Client.locked` as a decorator"
)
_MISSED_TURN = "the wait for %s has ended while this interpreter or its event loop was blocked"
_NESTED = "this client already holds %s; holds are not reentrant"


class BaseHold[T](ABC):
    """Holds locks during one block, which gets a `T`."""

    _grants: list[tuple[int, str, str, str]]
    # The present request, or the work. Its call is set while it has not finished.
    _holding: Holding | None = None
    _request: Call[object] | None = None
    _is_entered = False
    _is_cancelled = False
    _is_unused = True

    def __init__(self, runtime: Runtime, target: Target, terms: Terms, wait: float) -> None:
        self._runtime = runtime
        self._target = target
        self._terms = terms
        self._wait = wait  # infinite for an election
        # Has an item from the start of the block until the first release. `pop` is atomic.
        self._unreleased: dict[None, Holding] = {}

    def __bool__(self) -> bool:
        # This is no error, because programs may test a variable that is a hold or None.
        self._warn_if_unused()
        return True

    def __del__(self) -> None:
        if self._is_unused:
            self._warn_if_unused()

    def _warn_if_unused(self) -> None:
        if self._is_unused and not self._is_cancelled:
            self._is_unused = False
            message = _NOT_ENTERED.format(", ".join(self._target.names))
            warnings.warn(message, RuntimeWarning, stacklevel=3)

    @abstractmethod
    def _value(self, leases: list[Lease]) -> T:
        """Returns what the block gets."""

    def cancel(self) -> None:
        """Makes `with` raise `HoldCancelledError`, unless it has the lock. For other threads."""
        self._is_cancelled = True
        if holding := self._holding:
            holding.held.cancel()

    def acquire(self) -> T:
        """Does what entering `with` does. A busy lock raises `NotAcquiredError`.

        Keep this hold: the lease is renewed until `release` or `at_most`, and `Client.close` treats
        it as running work. It cannot see a failure of that work, so `at_least` also needs
        `release_on_mark_failed` or `keep_after_failure`.
        """
        return self._enter(has_block=False)

    async def aacquire(self) -> T:
        """`acquire` for asyncio."""
        return await self._aenter(has_block=False)

    def release(self) -> None:
        """Does what leaving `with` does, so it can raise `LeaseLostError`. Any thread may call it.

        It does nothing the second time, or before the lock is acquired; `cancel` ends a wait.
        With `release_on_mark_failed`, first call `Lease.mark_failed` if the work has failed.
        """
        self.__exit__(None)

    async def arelease(self) -> None:
        """`release` for asyncio."""
        await self.__aexit__(None)

    def __enter__(self) -> T:
        return self._enter(has_block=True)

    async def __aenter__(self) -> T:
        return await self._aenter(has_block=True)

    def _enter(self, *, has_block: bool) -> T:
        self._prepare(has_block)
        try:
            for call in self._acquisition():
                wait(call)
            return self._begin(None, has_block)
        except BaseException:
            if cleanup := self._abandon():
                wait(cleanup)
            raise

    async def _aenter(self, *, has_block: bool) -> T:
        self._prepare(has_block)
        try:
            for call in self._acquisition():
                await finished(call)
            return self._begin(asyncio.get_running_loop(), has_block)
        except BaseException as error:
            if (cleanup := self._abandon()) and isinstance(error, asyncio.CancelledError):
                await finished(cleanup)
            raise

    def __exit__(
        self, error_type: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        if holding := self._unreleased.pop(None, None):
            is_success = error_type is None or _is_success(error)
            if release := _release(holding, error_type, is_success):
                wait(release)
            if is_success:
                _raise_loss(holding.held, release, error)

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        if holding := self._unreleased.pop(None, None):
            is_success = error_type is None or _is_success(error)
            if release := _release(holding, error_type, is_success):
                with suppress(RuntimeError):  # The garbage collector has no event loop.
                    await finished(release)
            if is_success:
                _raise_loss(holding.held, release, error)

    def _prepare(self, has_block: bool) -> None:
        self._is_unused = False
        if self._is_entered:
            raise RuntimeError("a Hold can be entered only once; call Client.hold again")
        if not has_block:
            self._terms.check_without_block()
        self._is_entered = True

    def _acquisition(self) -> Iterator[Call[Any]]:
        """Yields the calls that the caller must wait for, and ends when it has the locks."""
        (core, holdings), target, rest = self._runtime.started(), self._target, self._wait
        if rest == math.inf and (outer := holdings.outer_resource(target, target.names[0])):
            logger.warning(f"an election waits for its own caller: {_NESTED}", outer)
        has_missed_turn = False
        while True:
            may_deadlock = rest > _deadlock.DEADLOCK_SECONDS and self._blocked_resources()
            wait = _deadlock.DEADLOCK_SECONDS if may_deadlock else rest
            held, request = core.hold(target, self._terms, wait, self._is_cancelled)
            try:
                holding = self._holding = holdings.add(held)
            except BaseException:  # Ctrl-C
                held.abandon()
                raise
            self._request = request
            if self._is_cancelled:  # A concurrent `cancel` may have found nothing to stop.
                held.cancel()
            yield request
            self._request = None
            try:
                request.result()
                if grants := held.start():
                    self._grants = grants
                    return
                # This interpreter has hung, so the client has passed the lock to the next waiter.
                has_missed_turn = True
            except NotAcquiredError as error:
                if has_missed_turn and not wait:  # The lock was free, so do not skip the job.
                    message = _MISSED_TURN % error.resource
                    raise _failures.failed(message, None, False, is_temporary=True) from None
                if not may_deadlock:
                    raise _with_own_lock(error, target, holdings) from None
                yield from self._check_for_deadlock(core, error)
            holding.end()
            rest = max(rest - held.elapsed(), 0)

    def _blocked_resources(self) -> list[str]:
        return _deadlock.blocked_resources(self._target, current_caller())

    def _check_for_deadlock(self, core: Core, refusal: NotAcquiredError) -> Iterator[Call[Any]]:
        # Another thread may have ended the transaction during the wait.
        for resource in self._blocked_resources():
            yield (inspection := core.inspect(resource))
            token, *_ = inspection.result()
            if token:
                raise _deadlock.deadlocked(refusal) from None

    def _begin(self, loop: asyncio.AbstractEventLoop | None, has_block: bool) -> T:
        holding, grants = self._holding, self._grants
        assert holding
        holding.loop = loop
        holding.begin_work(self._target, [grant[1] for grant in grants], has_block)
        value = self._value([Lease(holding, index, grant) for index, grant in enumerate(grants)])
        self._unreleased[None] = holding
        return value

    def _abandon(self) -> Call[object] | None:
        """Ends a hold whose block does not run. Returns a call that waits for its cleanup."""
        if not (holding := self._holding):
            return None
        cleanup = holding.held.abandon()
        holding.end()
        return cleanup or self._request


class Hold(BaseHold[Lease]):
    """A context manager that holds a lock once. `Client.hold` and similar methods create it.

    Entering returns a `Lease`, or raises `NotAcquiredError` or `CallFailedError`. KeyboardInterrupt
    and task cancellation withdraw the request. Leaving releases the lock, and raises
    `LeaseLostError` if the lease was lost and the block has not failed itself. So a loss also
    replaces an exit with code 0, such as `sys.exit(0)` or `typer.Exit()`.

    Where no block fits, call `acquire` and `release`.

    Holds are not reentrant. One that is never entered locks nothing, and gives a `RuntimeWarning`.
    """

    def _value(self, leases: list[Lease]) -> Lease:
        return leases[0]


class GroupHold(BaseHold[LeaseGroup]):
    """Like `Hold`, but entering returns a `LeaseGroup`. `Client.hold_all` creates it.

    If a lock is not acquired, or is lost before the block starts, entering releases the others and
    raises `NotAcquiredError`.
    """

    def _value(self, leases: list[Lease]) -> LeaseGroup:
        return LeaseGroup(leases)


class ExclusiveHold(BaseHold[ExclusiveLease]):
    """Like `Hold`, but entering returns an `ExclusiveLease`. `Client.hold_exclusive` creates it."""

    def _value(self, leases: list[Lease]) -> ExclusiveLease:
        return ExclusiveLease(self._target.names[0], leases[0])


def _with_own_lock(error: NotAcquiredError, target: Target, holdings: Holdings) -> NotAcquiredError:
    """Adds to an error that this client holds the busy resource, if it does."""
    if outer := holdings.outer_resource(target, error.resource):
        remark = _NESTED % outer
    elif own := holdings.own_resource(target, error.resource):
        remark = f"another hold of this client has {own}"
    else:
        return error
    return NotAcquiredError(error.resource, error.holder, message=f"{error}; {remark}")


def _release(
    holding: Holding, error_type: type[BaseException] | None, is_success: bool
) -> Call[object] | None:
    """Returns no call after a detach, and in a forked child."""
    if error_type and not issubclass(error_type, Exception | SystemExit):
        holding.held.cancel()  # The work was interrupted, so its caller waits only briefly.
    release = holding.held.release(not is_success)
    holding.end()
    return release


def _raise_loss(held: Held, release: Call[object] | None, end: BaseException | None) -> None:
    # A forked child exits through the block of its parent, which reports the job.
    if (release or end is None) and (loss := held.loss(None)):
        raise loss
    if release:
        release.result()  # Only the cluster's response may show the loss.


def _is_success(error: BaseException | None) -> bool:
    """Returns whether an exception ends the program with the exit code 0."""
    if isinstance(error, SystemExit):
        return error.code in (None, 0)
    # click and typer end a command with an exception named Exit, also after a success.
    return type(error).__name__ == "Exit" and getattr(error, "exit_code", None) == 0
