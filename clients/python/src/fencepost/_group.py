"""The hold of several resources, which are acquired one after the other."""

import asyncio
from collections.abc import Iterable
from datetime import timedelta
from typing import TYPE_CHECKING

from . import _validate
from ._acquire import Acquisition, Holding
from ._cluster import Cluster
from ._composite import Composite
from ._errors import FencepostError, InvalidArgumentError, LeaseLostError
from ._hold import BaseHold
from ._lease import Lease
from ._lease_group import LeaseGroup
from ._renewer import Renewer

if TYPE_CHECKING:
    from ._client import Client

_RESOURCES_MAX = 64


class GroupHold(BaseHold[LeaseGroup]):
    """Like `Hold`, but entering returns a `LeaseGroup`. `Client.hold_all` creates it.

    If a lock is not acquired, or is lost before the block starts, entering releases the others and
    raises `NotAcquiredError`.
    """

    def __init__(
        self, client: "Client", resources: Iterable[str], ttl: float | timedelta, wait: float
    ) -> None:
        if isinstance(resources, str | bytes) or not isinstance(resources, Iterable):
            reason = f"must be a list of names, not {type(resources).__name__}"
            raise InvalidArgumentError("resources", reason)
        # The order of code points is that of UTF-8 bytes, which clients in all languages use.
        self._resources = sorted({_validate.name("resource", name) for name in resources})
        if not 1 <= len(self._resources) <= _RESOURCES_MAX:
            reason = f"must be 1 to {_RESOURCES_MAX} different names, not {len(self._resources)}"
            raise InvalidArgumentError("resources", reason)
        super().__init__(client, ", ".join(self._resources), ttl, wait)

    def _operation(self, holder: str) -> Holding:
        return _GroupAcquisition(self._resources, holder, self._ttl, self._wait)

    def _value(self, leases: list[Lease]) -> LeaseGroup:
        return LeaseGroup(leases)


class _GroupAcquisition(Composite):
    def __init__(self, resources: list[str], holder: str, ttl: float, wait: float) -> None:
        super().__init__(holder, ttl, wait)
        self._resources = resources

    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        loop = asyncio.get_running_loop()

        def on_lost(loss: LeaseLostError) -> None:
            # Until there is a result, this runs in the loop. A closing client ends the leases just
            # before it stops its operations, and its reason must come first.
            if not self.result.done():
                loop.call_soon(self._give_up, loss)

        try:
            for resource in self._resources:
                part = Acquisition(resource, self._holder, self._ttl, self._remaining_wait())
                self._held[part] = await self._acquire(part, cluster, renewer)
                self._held[part].listen(on_lost)
        except FencepostError as error:
            # Unlike a raised error, this reaches the caller only after the releases.
            self.stop(error)
        await self._hold()
