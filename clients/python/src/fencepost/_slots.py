"""A semaphore: the hold of one of several slots, each of which is an ordinary lock.

Waiters queue for a separate lock, and only its holder polls the slots. That lock only makes the
order fair, so its loss is ignored. Clients in all languages follow the same steps.
"""

import asyncio
import time
from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING

from . import _validate
from ._acquire import Acquisition, Holding
from ._cluster import Cluster, log
from ._composite import Composite
from ._errors import InvalidArgumentError, NotAcquiredError
from ._hold import Hold
from ._renewer import Renewer
from .v1.issuer_pb2 import ListRequest

if TYPE_CHECKING:
    from ._client import Client

_SLOTS_MAX = 64
_NAME_CHARS_MAX = _validate.RESOURCE_CHARS_MAX - len("/slots/queue")
_QUEUE_TTL = 5
_LIST_INTERVAL = 0.1
# The limit of a ListRequest.
_PAGE_SIZE = 1000
# How long the caller waits for the release of the queue lock.
_QUEUE_RELEASE_SECONDS = 1.0


class SlotHold(Hold):
    def __init__(
        self, client: "Client", resource: str, slots: int, ttl: float | timedelta, wait: float
    ) -> None:
        super().__init__(client, _validate.name("resource", resource, _NAME_CHARS_MAX), ttl, wait)
        if isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= _SLOTS_MAX:
            reason = f"must be an integer from 1 to {_SLOTS_MAX}, not {slots!r}"
            raise InvalidArgumentError("slots", reason)
        self._slots = slots

    def _operation(self, holder: str) -> Holding:
        return _SlotSearch(self._name, self._slots, holder, self._ttl, self._wait)


class _SlotSearch(Composite):
    def __init__(self, name: str, slots: int, holder: str, ttl: float, wait: float) -> None:
        super().__init__(holder, ttl, wait)
        self._name = name
        self._prefix = f"{name}/slots/"
        self._queue = f"{self._prefix}queue"
        resources = [f"{self._prefix}{n}" for n in range(_SLOTS_MAX)]
        self._slots, self._beyond = resources[:slots], resources[slots:]
        self._waits = wait > 0
        self._warned = False

    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        held = await self._list(cluster)
        if self._queue not in held:
            await self._try_slots(held, cluster, renewer)
        if not self._held and self._waits:
            with suppress(NotAcquiredError):
                await self._wait(cluster, renewer)
        if not self._held:
            raise NotAcquiredError(self._name, None, message=f"{self._name} has no free slot")
        await self._hold()

    async def _wait(self, cluster: Cluster, renewer: Renewer) -> None:
        queue = Acquisition(self._queue, self._holder, _QUEUE_TTL, self._remaining_wait())
        await self._acquire(queue, cluster, renewer)
        try:
            while True:
                await self._try_slots(await self._list(cluster), cluster, renewer)
                if self._held or not self._remaining_wait():
                    return
                await asyncio.sleep(min(_LIST_INTERVAL, self._remaining_wait()))
        finally:
            await self._release([queue], _QUEUE_RELEASE_SECONDS)

    async def _try_slots(self, held: set[str], cluster: Cluster, renewer: Renewer) -> None:
        """Acquires the lowest free slot, if there is one."""
        for slot in self._slots:
            if slot not in held:
                part = Acquisition(slot, self._holder, self._ttl, 0)
                with suppress(NotAcquiredError):
                    self._held[part] = await self._acquire(part, cluster, renewer)
                    return

    async def _list(self, cluster: Cluster) -> set[str]:
        """Returns the held resources below the prefix. Outlasts an outage until the wait ends."""
        held: set[str] = set()
        request = ListRequest(prefix=self._prefix, page_size=_PAGE_SIZE)
        while True:
            deadline = max(self._wait_end, time.monotonic() + cluster.timeout)
            page, _ = await cluster.call(lambda: request, deadline=deadline)
            held.update(grant.resource for grant in page.grants)
            if not page.next_page_token:
                break
            request.page_token = page.next_page_token
        if not self._warned and (beyond := held.intersection(self._beyond)):
            self._warned = True
            log.warning(
                "%s is held, but this client uses %d slots; the largest number is the limit",
                min(beyond),
                len(self._slots),
            )
        return held
