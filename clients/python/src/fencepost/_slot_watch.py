"""Tells the first waiter of a semaphore which slots have become free."""

import asyncio
from contextlib import suppress

from . import _clock
from ._call import Calls
from ._holders import ENDS
from ._operation import Services
from ._promise import Promise
from .v1 import issuer_pb2 as pb

POLL_INTERVAL = 0.1
# With a watch, a List only guards against a node that reports late.
_WATCHED_POLL_INTERVAL = 1.0
# For each client. It leaves most of a node's 1,000 watches to callers that cannot poll instead.
_WATCHES_MAX = 100


class SlotWatch:
    """Follows the slots from a List on. It is only a hint: after any failure, its waiter polls."""

    def __init__(
        self, services: Services, prefix: str, slots: list[str], listed: pb.ResponseHeader
    ) -> None:
        self._slots = slots
        self._freed: set[str] = set()
        self._interval = POLL_INTERVAL
        self._change: Promise[None] = Promise()
        after = pb.Cursor(cluster_id=listed.cluster_id, index=listed.applied_index)
        request = pb.WatchRequest(prefix=prefix, after=after)
        self._task: asyncio.Task[None] | None = None
        if len(services.slot_watches) < _WATCHES_MAX:
            self._task = asyncio.create_task(self._run(services.calls, request))
            self._task.add_done_callback(services.slot_watches.discard)
            services.slot_watches.add(self._task)

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    async def next_free(self, wait: float) -> str | None:
        """Returns the lowest slot that has become free, or None when it is time for a List."""
        began = _clock.monotonic()
        while not self._freed:
            rest = began + min(wait, self._interval) - _clock.monotonic()
            if rest <= 0:
                return None
            self._change = Promise()
            await self._change.await_within(rest)
        freed, self._freed = self._freed, set()
        return min(freed, key=self._slots.index)

    async def _run(self, calls: Calls, request: pb.WatchRequest) -> None:
        with suppress(Exception):
            await calls.watch_once(request, self._receive)
        self._interval = POLL_INTERVAL
        self._change.set(None)

    def _receive(self, response: pb.WatchResponse) -> None:
        self._interval = _WATCHED_POLL_INTERVAL
        for event in response.events:
            if event.kind == pb.WATCH_EVENT_KIND_GRANTED:
                self._freed.discard(event.resource)
            elif event.kind in ENDS and event.resource in self._slots:
                self._freed.add(event.resource)
        if self._freed:
            self._change.set(None)
