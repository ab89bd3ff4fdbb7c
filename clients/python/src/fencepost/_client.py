"""The public client: waits in the application's threads and tasks for the client's thread."""

import asyncio
import math
import weakref
from collections.abc import Iterable
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import timedelta

from . import _settings, _validate
from ._cluster import Cluster
from ._group import GroupHold
from ._hold import Hold, finish
from ._renewer import Renewer
from ._runtime import Operation, Runtime
from ._slots import SlotHold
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
    ) -> Hold:
        """Holds a lock during a `with` or `async with` block, and renews its lease.

        Args:
            resource: What to lock: a name of 1 to 160 characters.
            ttl: The seconds that the lease lasts without a renewal: 0.1 to 86,400.
            wait: The seconds to wait in the queue if the lock is not free: up to 86,400.
        """
        return Hold(self, resource, ttl, _validate.seconds("wait", wait, 0))

    def hold_slot(
        self, resource: str, slots: int, *, ttl: float | timedelta = 30, wait: float | timedelta = 0
    ) -> Hold:
        """Like `hold`, but for a semaphore: at most `slots` blocks (1 to 64) run at once.

        The lease is that of one slot, such as "reports/slots/0" for the resource "reports", whose
        name has at most 148 characters. Waiters are served in order. A token fences only the
        earlier holders of its slot, so each slot needs its own mark in a guard.
        """
        return SlotHold(self, resource, slots, ttl, _validate.seconds("wait", wait, 0))

    def hold_all(
        self, resources: Iterable[str], *, ttl: float | timedelta = 30, wait: float | timedelta = 0
    ) -> GroupHold:
        """Like `hold`, but for 1 to 64 resources. The block gets a `LeaseGroup`.

        It ignores duplicates, and acquires the locks in sorted order, so that two calls cannot
        deadlock. They share one wait, during which the earlier locks are held.
        """
        return GroupHold(self, resources, ttl, _validate.seconds("wait", wait, 0))

    def elect(self, resource: str, *, ttl: float | timedelta = 30) -> Hold:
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
        await finish(self._runtime.close())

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


class _Inspect(Operation[Inspection]):
    def __init__(self, resource: str) -> None:
        super().__init__()
        self._request = InspectRequest(resource=resource)

    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        response, _ = await cluster.call(lambda: self._request)
        token, holder = response.grant.token.value or None, response.grant.holder or None
        self.result.set_result(Inspection(token=token, holder=holder, waiters=response.queue))
