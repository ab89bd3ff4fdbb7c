"""The public client: waits in the application's threads and tasks for the client's thread."""

import asyncio
import math
import weakref
from collections.abc import Iterable
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import timedelta

from . import _settings, _validate
from ._acquire import Acquisition
from ._cluster import Cluster
from ._errors import FencepostError, HoldCancelledError, LeaseLostError
from ._lease import Grant, Lease
from ._renewer import REVOKED, Renewer
from ._runtime import Operation, Runtime
from .v1.issuer_pb2 import InspectRequest


@dataclass(frozen=True, kw_only=True)
class Inspection:
    """The state of a resource. `token` and `holder` are None if it is free."""

    token: int | None
    holder: str | None
    waiters: int


class Client:
    """A client of one cluster. Threads and event loops can share it. It connects at first use.

    An omitted argument is read from its variable, such as FENCEPOST_ENDPOINTS or FENCEPOST_CA.

    Args:
        endpoints: All nodes, as a list or as "host:port,host:port". The default is those of
            `fencepost dev`.
        timeout: How long a call may take with all retries, without its wait. The default is 10 s.
        cluster_id: The only cluster to accept.
        holder: The start of holder names, by default user@host:pid. Each hold adds a random end.
        ca: A PEM file with the CAs of the cluster. It turns on TLS.
        cert: A PEM file with the certificate of this client.
        key: A PEM file with the private key of that certificate.
        access_token_file: A file with the access token of this client.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        timeout: float | timedelta | None = None,
        cluster_id: str | None = None,
        holder: str | None = None,
        ca: _settings.File | None = None,
        cert: _settings.File | None = None,
        key: _settings.File | None = None,
        access_token_file: _settings.File | None = None,
    ) -> None:
        credentials = _settings.credentials(ca, cert, key, access_token_file)
        settings = _settings.Settings(
            _settings.endpoints(endpoints, has_ca=credentials is not None),
            _settings.timeout(timeout),
            _settings.cluster_id(cluster_id),
            credentials,
        )
        self._holder = _settings.holder(holder)
        self._runtime = Runtime(settings)
        # An unreachable client is closed, but not at exit: daemon threads may still use its locks.
        weakref.finalize(self, self._runtime.close).atexit = False

    def hold(
        self, resource: str, *, ttl: float | timedelta = 30, wait: float | timedelta = 0
    ) -> "Hold":
        """Holds a lock during a `with` or `async with` block, and renews its lease.

        Args:
            resource: What to lock: a name of 1 to 160 characters.
            ttl: The seconds that the lease lasts without a renewal: 0.1 to 86,400.
            wait: The seconds to wait in the queue if the lock is not free: up to 86,400.
        """
        return Hold(self, resource, ttl, _validate.seconds("wait", wait, 0))

    def elect(self, resource: str, *, ttl: float | timedelta = 30) -> "Hold":
        """Like `hold`, but waits without a limit, also through outages. The block is the term."""
        return Hold(self, resource, ttl, math.inf)

    def inspect(self, resource: str) -> Inspection:
        """Returns who holds a resource. This may change before the caller uses it."""
        return self._inspect(resource).result()

    async def ainspect(self, resource: str) -> Inspection:
        """`inspect` for asyncio."""
        return await asyncio.wrap_future(self._inspect(resource))

    def close(self) -> None:
        """Withdraws all requests and releases all locks. Open blocks lose their leases."""
        self._runtime.close().result()

    async def aclose(self) -> None:
        """`close` for asyncio."""
        await _finish(self._runtime.close())

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _inspect(self, resource: str) -> Future[Inspection]:
        operation = _Inspect(_validate.name("resource", resource))
        self._runtime.start(operation)
        return operation.result


class Hold:
    """A context manager that holds a lock once. `Client.hold` and `Client.elect` create it.

    Entering returns a `Lease`, or raises `NotAcquiredError` or `CallFailedError`. KeyboardInterrupt
    and task cancellation withdraw the request. Leaving releases the lock, and raises
    `LeaseLostError` if the lease was lost and the block itself has raised nothing.
    """

    _grant: Grant

    def __init__(self, client: Client, resource: str, ttl: float | timedelta, wait: float) -> None:
        self._client = client  # keeps it from being closed as unreachable
        self._runtime = client._runtime
        self._resource = _validate.name("resource", resource)
        self._ttl = _validate.seconds("ttl", ttl, 0.1)
        self._wait = wait
        self._acquisition: Acquisition | None = None
        self._cancelled = False

    def cancel(self) -> None:
        """Makes `with` raise `HoldCancelledError`, unless it has the lock. For other threads."""

        def stop_waiting() -> None:
            if self._acquisition and not self._acquisition.result.done():
                self._acquisition.stop(self._cancellation())

        self._cancelled = True
        self._runtime.call(stop_waiting)

    def __enter__(self) -> Lease:
        acquisition = self._prepare()
        try:
            self._grant = self._start(acquisition).result()
            return Lease(self._grant, None)
        except BaseException as error:
            stopped = self._stop()
            if not isinstance(error, FencepostError):
                stopped.result()
            raise

    async def __aenter__(self) -> Lease:
        acquisition = self._prepare()
        try:
            self._grant = await asyncio.wrap_future(self._start(acquisition))
            return Lease(self._grant, asyncio.get_running_loop())
        except BaseException as error:
            stopped = self._stop()
            if isinstance(error, asyncio.CancelledError):
                await _finish(stopped)
            raise

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        loss, released = self._release()
        released.result()
        if error_type is None:
            self._raise_loss(loss)

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        loss, released = self._release()
        await _finish(released)
        if error_type is None:
            self._raise_loss(loss)

    def _raise_loss(self, loss: LeaseLostError | None) -> None:
        if loss:
            raise loss
        if self._acquisition and self._acquisition.revoked:
            raise LeaseLostError(self._resource, REVOKED)

    def _prepare(self) -> Acquisition:
        if self._acquisition:
            raise RuntimeError("a Hold can be entered only once; call Client.hold again")
        if self._cancelled:
            raise self._cancellation()
        # The name is made only now: forked copies of this object must not share it.
        holder = _settings.unique_holder(self._client._holder)
        self._acquisition = Acquisition(self._resource, holder, self._ttl, self._wait)
        return self._acquisition

    def _start(self, acquisition: Acquisition) -> Future[Grant]:
        self._runtime.start(acquisition)
        if self._cancelled:  # A concurrent `cancel` may have found nothing to stop.
            self.cancel()
        return acquisition.result

    def _release(self) -> tuple[LeaseLostError | None, Future[None]]:
        try:
            if not (loss := self._grant.loss()):
                self._grant.end()
        finally:
            released = self._stop()
        return loss, released

    def _stop(self) -> Future[None]:
        assert self._acquisition
        return self._runtime.stop(self._acquisition, self._cancellation())

    def _cancellation(self) -> HoldCancelledError:
        return HoldCancelledError(f"the hold of {self._resource} was cancelled")


class _Inspect(Operation[Inspection]):
    def __init__(self, resource: str) -> None:
        super().__init__()
        self._request = InspectRequest(resource=resource)

    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        response, _ = await cluster.call(lambda: self._request)
        token, holder = response.grant.token.value or None, response.grant.holder or None
        self.result.set_result(Inspection(token=token, holder=holder, waiters=response.queue))


async def _finish(future: Future[None]) -> None:
    # A forked child has no running event loop, and nothing to wait for.
    if not future.done():
        await asyncio.wrap_future(future)
