"""The hold of several resources, which are acquired one after the other."""

import asyncio
from collections.abc import Iterable
from datetime import timedelta
from typing import NoReturn

from . import _validate
from ._errors import InvalidArgumentError, LeaseLostError
from ._hold import BaseHold
from ._holding import Holding, Terms, incomplete
from ._lease import Lease
from ._lease_group import LeaseGroup
from ._limits import Duration, Limits
from ._operation import Services
from ._runtime import Owner

_RESOURCES_MAX = 64


class GroupHold(BaseHold[LeaseGroup]):
    """Like `Hold`, but entering returns a `LeaseGroup`. `Client.hold_all` creates it.

    If a lock is not acquired, or is lost before the block starts, entering releases the others and
    raises `NotAcquiredError`.
    """

    def __init__(
        self,
        client: Owner,
        resources: Iterable[str],
        ttl: float | timedelta | None,
        wait: float,
        limits: Limits | None = None,
    ) -> None:
        if isinstance(resources, str | bytes) or not isinstance(resources, Iterable):
            reason = f"must be a list of names, not {type(resources).__name__}"
            raise InvalidArgumentError("resources", reason)
        # The order of code points is that of UTF-8 bytes, which clients in all languages use.
        self._resources = sorted({_validate.name("resource", name) for name in resources})
        if not 1 <= len(self._resources) <= _RESOURCES_MAX:
            reason = f"must be 1 to {_RESOURCES_MAX} different names, not {len(self._resources)}"
            raise InvalidArgumentError("resources", reason)
        super().__init__(client, ", ".join(self._resources), ttl, wait, limits)

    def _holding(self, terms: Terms) -> Holding:
        return _GroupHolding(self._resources, terms)

    def _value(self, leases: list[Lease]) -> LeaseGroup:
        return LeaseGroup(leases)

    def _detaching(self, keep: Duration) -> NoReturn:
        reason = "the locks of `hold_all` cannot be detached, because each would be resumed alone"
        raise InvalidArgumentError("lease", reason)


class _GroupHolding(Holding):
    async def work(self, services: Services) -> None:
        loop = asyncio.get_running_loop()

        def give_up(loss: LeaseLostError) -> None:
            if not self.result.is_done():
                self.stop(incomplete(loss.resource, loss))

        def on_lost(loss: LeaseLostError) -> None:
            # A closing client ends the leases just before it stops its operations, and its reason
            # must come first.
            if not self.result.is_done():
                loop.call_soon_threadsafe(give_up, loss)

        for resource in self._names:
            grant = await self._take(services, resource, self._remaining_wait())
            self._report_acquired()
            grant.listen(on_lost)
        self._require_leases()
        await self._hold()
