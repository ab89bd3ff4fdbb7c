"""The context managers that start an acquisition in the client's thread, and wait for it."""

import asyncio
from abc import ABC, abstractmethod
from concurrent.futures import Future
from datetime import timedelta
from typing import TYPE_CHECKING, Generic, TypeVar

from . import _settings, _validate
from ._acquire import Acquisition, Holding
from ._errors import FencepostError, HoldCancelledError, LeaseLostError
from ._lease import Grant, Lease

if TYPE_CHECKING:
    from ._client import Client

T = TypeVar("T")


class BaseHold(ABC, Generic[T]):
    """Holds locks during one block, which gets a `T`."""

    _grants: list[Grant]

    def __init__(self, client: "Client", name: str, ttl: float | timedelta, wait: float) -> None:
        self._client = client  # keeps it from being closed as unreachable
        self._runtime = client._runtime
        self._name = name
        self._ttl = _validate.seconds("ttl", ttl, 0.1)
        self._wait = wait
        self._acquisition: Holding | None = None
        self._cancelled = False

    @abstractmethod
    def _operation(self, holder: str) -> Holding:
        """Returns what acquires the locks."""

    @abstractmethod
    def _value(self, leases: list[Lease]) -> T:
        """Returns what the block gets."""

    def cancel(self) -> None:
        """Makes `with` raise `HoldCancelledError`, unless it has the lock. For other threads."""

        def stop_waiting() -> None:
            if self._acquisition and not self._acquisition.result.done():
                self._acquisition.stop(self._cancellation())

        self._cancelled = True
        self._runtime.call(stop_waiting)

    def __enter__(self) -> T:
        acquisition = self._prepare()
        try:
            self._grants = self._start(acquisition).result()
            return self._value([Lease(grant, None) for grant in self._grants])
        except BaseException as error:
            stopped = self._stop()
            if not isinstance(error, FencepostError):
                stopped.result()
            raise

    async def __aenter__(self) -> T:
        acquisition = self._prepare()
        try:
            self._grants = await asyncio.wrap_future(self._start(acquisition))
            loop = asyncio.get_running_loop()
            return self._value([Lease(grant, loop) for grant in self._grants])
        except BaseException as error:
            stopped = self._stop()
            if isinstance(error, asyncio.CancelledError):
                await finish(stopped)
            raise

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        loss, released = self._release()
        released.result()
        if error_type is None:
            self._raise_loss(loss)

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        loss, released = self._release()
        await finish(released)
        if error_type is None:
            self._raise_loss(loss)

    def _raise_loss(self, loss: LeaseLostError | None) -> None:
        if loss:
            raise loss
        if self._acquisition and self._acquisition.revocation:
            raise self._acquisition.revocation

    def _prepare(self) -> Holding:
        if self._acquisition:
            raise RuntimeError("a Hold can be entered only once; call Client.hold again")
        if self._cancelled:
            raise self._cancellation()
        # The name is made only now: forked copies of this object must not share it.
        holder = _settings.unique_holder(self._client._holder)
        self._acquisition = self._operation(holder)
        return self._acquisition

    def _start(self, acquisition: Holding) -> Future[list[Grant]]:
        self._runtime.start(acquisition)
        if self._cancelled:  # A concurrent `cancel` may have found nothing to stop.
            self.cancel()
        return acquisition.result

    def _release(self) -> tuple[LeaseLostError | None, Future[None]]:
        try:
            losses = [grant.loss() for grant in self._grants]
            for grant, loss in zip(self._grants, losses, strict=True):
                if not loss:
                    grant.end()
        finally:
            released = self._stop()
        return next(filter(None, losses), None), released

    def _stop(self) -> Future[None]:
        assert self._acquisition
        return self._runtime.stop(self._acquisition, self._cancellation())

    def _cancellation(self) -> HoldCancelledError:
        return HoldCancelledError(f"the hold of {self._name} was cancelled")


class Hold(BaseHold[Lease]):
    """A context manager that holds a lock once. `Client.hold`, `hold_slot` and `elect` create it.

    Entering returns a `Lease`, or raises `NotAcquiredError` or `CallFailedError`. KeyboardInterrupt
    and task cancellation withdraw the request. Leaving releases the lock, and raises
    `LeaseLostError` if the lease was lost and the block itself has raised nothing.
    """

    def __init__(
        self, client: "Client", resource: str, ttl: float | timedelta, wait: float
    ) -> None:
        super().__init__(client, _validate.name("resource", resource), ttl, wait)

    def _operation(self, holder: str) -> Holding:
        return Acquisition(self._name, holder, self._ttl, self._wait)

    def _value(self, leases: list[Lease]) -> Lease:
        return leases[0]


async def finish(future: Future[None]) -> None:
    # A forked child has no running event loop, and nothing to wait for.
    if not future.done():
        await asyncio.wrap_future(future)
