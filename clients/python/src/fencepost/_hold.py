"""The context managers that start an acquisition in the client's thread, and wait for it."""

import asyncio
import threading
import warnings
import weakref
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta

from . import _clock, _operation, _settings, _validate
from ._blocks import enter_block
from ._errors import HoldCancelledError, LeaseLostError, with_effect
from ._holding import Holding, SingleHolding, Terms
from ._lease import Grant, Lease
from ._limits import Duration, Limits
from ._loss import FORKED
from ._owner import parse_owner
from ._promise import Promise
from ._runtime import ParentClient
from ._threads import can_wait, require_waiting
from .guard._locked_marks import current_caller

_NOT_ENTERED = (
    "the hold of {} was never entered, so it has locked nothing;"
    " use it in `with` or `async with` or call its `acquire`,"
    " and use `Client.locked` as a decorator"
)


class BaseHold[T](ABC):
    """Holds locks during one block, which gets a `T`."""

    _grants: list[Grant]
    _leases: list[weakref.ref[Lease]]
    _is_unused = False  # stays false if the constructor fails

    def __init__(
        self,
        client: ParentClient,
        name: str,
        ttl: float | timedelta | None,
        wait: float,
        limits: Limits | None = None,
        owner: str | None = None,
    ) -> None:
        self._client = client  # keeps it from being closed as unreachable
        self._runtime = client._runtime
        self._name = name
        self._holder_start = client._holder if owner is None else parse_owner(owner)
        self._limits = limits or Limits()
        self._ttl = self._limits.choose_ttl(ttl)
        self._wait = wait
        self._timeout = self._limits.timeout or self._runtime.timeout
        # Has an item from the start of the block until the first release. `pop` is atomic.
        self._unreleased: dict[None, bool] = {}
        self._acquisition: Holding | None = None
        self._cancelled = False
        self._is_unused = True

    def __bool__(self) -> bool:
        # This is no error, because programs may test a variable that is a hold or None.
        self._warn_if_unused()
        return True

    def __del__(self) -> None:
        self._warn_if_unused()

    def _warn_if_unused(self) -> None:
        if self._is_unused and not self._cancelled:
            self._is_unused = False
            warnings.warn(_NOT_ENTERED.format(self._name), RuntimeWarning, stacklevel=3)

    @abstractmethod
    def _holding(self, terms: Terms) -> Holding:
        """Returns what acquires the locks."""

    @abstractmethod
    def _value(self, leases: list[Lease]) -> T:
        """Returns what the block gets."""

    def cancel(self) -> None:
        """Makes `with` raise `HoldCancelledError`, unless it has the lock. For other threads."""

        def stop_waiting() -> None:
            if acquisition := self._acquisition:
                if acquisition.result.is_done():
                    acquisition.hurry(self._patience(asyncio.CancelledError))
                else:
                    acquisition.stop(self._cancellation(), _operation.CANCELLED_SECONDS)
                    self._runtime.start_now(acquisition)

        self._cancelled = True
        self._runtime.call(stop_waiting)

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
        self._is_unused = False
        require_waiting()
        acquisition = self._prepare(has_block)
        try:
            self._start(acquisition).wait()
            return self._begin(acquisition, None, has_block)
        except BaseException:
            self._abandon(acquisition).wait(_operation.CANCELLED_SECONDS)
            raise

    async def _aenter(self, *, has_block: bool) -> T:
        self._is_unused = False
        acquisition = self._prepare(has_block)
        try:
            await self._start(acquisition).await_done()
            return self._begin(acquisition, asyncio.get_running_loop(), has_block)
        except BaseException as error:
            stopped = self._abandon(acquisition)
            if isinstance(error, asyncio.CancelledError):
                await finish(stopped)
            raise

    def __exit__(
        self, error_type: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        if not self._unreleased.pop(None, False):
            return
        patience, is_success = self._patience(error_type), error_type is None or _is_success(error)
        loss, released = self._release(patience, is_success)
        released.wait(patience)
        if is_success:
            self._raise_loss(loss, error)

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        if not self._unreleased.pop(None, False):
            return
        patience, is_success = self._patience(error_type), error_type is None or _is_success(error)
        loss, released = self._release(patience, is_success)
        await finish(released)
        if is_success:
            self._raise_loss(loss, error)

    def _patience(self, error_type: type[BaseException] | None) -> float:
        """Returns how long the end of the block waits for the release."""
        if self._cancelled or error_type in (asyncio.CancelledError, KeyboardInterrupt):
            # A retry that comes before this release would find the minimum, and be skipped.
            frees_retry = self._limits.at_least and not self._limits.keep_after_failure
            return self._timeout if frees_retry else _operation.CANCELLED_SECONDS
        if error_type is GeneratorExit:  # The garbage collector may have interrupted other work.
            return min(_operation.FAILED_SECONDS, self._timeout)
        return self._timeout

    def _raise_loss(self, loss: LeaseLostError | None, end: BaseException | None) -> None:
        if end is not None and loss and loss.reason == FORKED.message:
            return  # A forked child exits through the block of its parent, which reports the job.
        if loss := loss or (self._acquisition.eviction() if self._acquisition else None):
            raise loss

    def _prepare(self, has_block: bool) -> Holding:
        if self._acquisition:
            raise RuntimeError("a Hold can be entered only once; call Client.hold again")
        if not has_block:
            self._limits.check_without_block()
        # The name is made only now: forked copies of this object must not share it.
        holder = _settings.unique_holder(self._holder_start)
        caller, thread = current_caller(), threading.get_ident()
        limits = self._limits.copy()
        terms = Terms(holder, self._ttl, self._wait, limits, caller, thread)
        acquisition = self._holding(terms)
        if self._cancelled:
            self._runtime.report_unstarted(acquisition, self._cancellation())
            raise with_effect(self._cancellation(), False)
        self._acquisition, acquisition.client = acquisition, self._client
        return acquisition

    def _start(self, acquisition: Holding) -> Promise[list[Grant]]:
        self._runtime.start(acquisition)
        if self._cancelled:  # A concurrent `cancel` may have found nothing to stop.
            self.cancel()
        return acquisition.result

    def _begin(
        self, acquisition: Holding, loop: asyncio.AbstractEventLoop | None, has_block: bool
    ) -> T:
        self._grants = acquisition.result.get()
        acquisition.terms.limits.started = _clock.now()
        leases = [Lease(grant, loop, self) for grant in self._grants]
        self._leases = list(map(weakref.ref, leases))
        if has_block:
            enter_block(acquisition)
        else:
            # The caller may pass the lock on, so its next hold need not be a nested one.
            for grant in self._grants:
                grant.caller = 0
        self._unreleased[None] = True
        return self._value(leases)

    @contextmanager
    def _detaching(self, keep: Duration) -> Iterator[Promise[str]]:
        """Starts to detach the lease. The block waits for the ticket, and then the hold is over."""
        assert self._acquisition
        detachment = self._acquisition.detach(_validate.seconds("keep", keep, 0.1))
        try:
            yield detachment.ticket
        except BaseException:
            detachment.is_abandoned = True
            raise
        finally:
            self._runtime.stop(self._acquisition, self._cancellation(), self._timeout)

    def _abandon(self, acquisition: Holding) -> Promise[None]:
        """Stops a hold whose block does not run, and which therefore has no minimum."""
        acquisition.terms.limits.at_least = 0
        return self._runtime.stop(acquisition, self._cancellation(), _operation.CANCELLED_SECONDS)

    def _release(
        self, patience: float, is_success: bool
    ) -> tuple[LeaseLostError | None, Promise[None]]:
        assert self._acquisition
        try:
            losses = [grant.unwanted_loss() for grant in self._grants]
            if not is_success or any(losses):
                self._acquisition.terms.limits.has_failed = True
            # This comes second, because the client's thread may already be cleaning up.
            self._acquisition.terms.limits.has_finished = True
            for grant, loss in zip(self._grants, losses, strict=True):
                if not loss:
                    grant.end()
        finally:
            released = self._runtime.stop(self._acquisition, self._cancellation(), patience)
        for reference in self._leases:
            if lease := reference():
                lease._hold = None
        return next(filter(None, losses), None), released

    def _cancellation(self) -> HoldCancelledError:
        return HoldCancelledError(f"the hold of {self._name} was cancelled")


class Hold(BaseHold[Lease]):
    """A context manager that holds a lock once. `Client.hold` and similar methods create it.

    Entering returns a `Lease`, or raises `NotAcquiredError` or `CallFailedError`. KeyboardInterrupt
    and task cancellation withdraw the request. Leaving releases the lock, and raises
    `LeaseLostError` if the lease was lost and the block has not failed itself. So a loss also
    replaces an exit with code 0, such as `sys.exit(0)` or `typer.Exit()`.

    Where no block fits, call `acquire` and `release`.

    Holds are not reentrant. One that is never entered locks nothing, and gives a `RuntimeWarning`.
    """

    def __init__(
        self,
        client: ParentClient,
        resource: str,
        ttl: float | timedelta | None,
        wait: float,
        limits: Limits | None = None,
        owner: str | None = None,
    ) -> None:
        super().__init__(client, _validate.name("resource", resource), ttl, wait, limits, owner)

    def _holding(self, terms: Terms) -> Holding:
        return SingleHolding([self._name], terms)

    def _value(self, leases: list[Lease]) -> Lease:
        return leases[0]


def _is_success(error: BaseException | None) -> bool:
    """Returns whether an exception ends the program with the exit code 0."""
    if isinstance(error, SystemExit):
        return error.code in (None, 0)
    # click and typer end a command with an exception named Exit, also after a success.
    return type(error).__name__ == "Exit" and getattr(error, "exit_code", None) == 0


async def finish(cleanup: Promise[None]) -> None:
    """Waits for a cleanup. The client's thread limits this, because tests freeze other loops."""
    if not cleanup.is_done() and can_wait():
        with suppress(RuntimeError):  # The garbage collector ends a coroutine without its loop.
            await cleanup.await_done()
