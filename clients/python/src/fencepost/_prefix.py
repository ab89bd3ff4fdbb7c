"""Lists and watches the resources below a prefix, for semaphores and shared locks."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from . import _clock
from ._budget import Budget
from ._call import Calls
from ._operation import Services
from ._promise import Promise
from .v1 import issuer_pb2 as pb

# For each client. It leaves most of a node's 1,000 watches to callers that cannot poll instead.
_WATCHES_MAX = 100


class Listing(NamedTuple):
    grants: list[pb.Grant]
    header: pb.ResponseHeader  # of the first page


async def list_grants(
    calls: Calls,
    prefix: str,
    page_size: int,
    page_budget: Callable[[], Budget],
    after_token: int = 0,
) -> Listing:
    """A node counts a List against its limits by the `page_size` that it asks for."""
    request = pb.ListRequest(prefix=prefix, page_size=page_size, after_token=after_token)
    pages: list[pb.ListResponse] = []
    while not pages or request.page_token:
        page, _ = await calls.call(lambda: request, page_budget())
        pages.append(page)
        request.page_token = page.next_page_token
    return Listing([grant for page in pages for grant in page.grants], pages[0].header)


class PrefixWatch:
    """Passes on the events after a read. It ends quietly at any failure, so its user also polls."""

    def __init__(
        self,
        services: Services,
        prefix: str,
        read: pb.ResponseHeader,
        receive: Callable[[pb.WatchResponse], None],
    ) -> None:
        self.is_live = False  # It has answered, and is still open.
        self._receive = receive
        self._change: Promise[None] = Promise()
        after = pb.Cursor(cluster_id=read.cluster_id, index=read.applied_index)
        request = pb.WatchRequest(prefix=prefix, after=after, pending_revocations=True)
        self._task: asyncio.Task[None] | None = None
        if len(services.prefix_watches) < _WATCHES_MAX:
            self._task = asyncio.create_task(self._run(services.calls, request))
            self._task.add_done_callback(services.prefix_watches.discard)
            services.prefix_watches.add(self._task)

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    async def pause(self, seconds: Callable[[], float]) -> None:
        """Sleeps for a time that can change. If it becomes shorter, call `wake`."""
        began = _clock.monotonic()
        while (rest := began + seconds() - _clock.monotonic()) > 0:
            self._change = Promise()
            await self._change.await_within(rest)

    def wake(self) -> None:
        self._change.set(None)

    async def _run(self, calls: Calls, request: pb.WatchRequest) -> None:
        def receive(response: pb.WatchResponse) -> None:
            self.is_live = True
            self._receive(response)

        with suppress(Exception):
            await calls.watch_once(request, receive)
        self.is_live = False
        self.wake()
