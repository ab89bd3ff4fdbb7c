"""Tells the first waiter of a semaphore which slots have become free."""

from ._holders import ENDS
from ._operation import Services
from ._prefix import PrefixWatch
from .v1 import issuer_pb2 as pb

POLL_INTERVAL = 0.1
# With a watch, a List only guards against a node that reports late.
_WATCHED_POLL_INTERVAL = 1.0


class SlotWatch:
    """Follows the slots from a List on. It is only a hint: after any failure, its waiter polls."""

    def __init__(
        self, services: Services, prefix: str, slots: list[str], listed: pb.ResponseHeader
    ) -> None:
        self._slots = slots
        self._freed: set[str] = set()
        self._watch = PrefixWatch(services, prefix, listed, self._receive)

    def close(self) -> None:
        self._watch.close()

    async def next_free(self, wait: float) -> str | None:
        """Returns the lowest slot that has become free, or None when it is time for a List."""

        def seconds() -> float:
            interval = _WATCHED_POLL_INTERVAL if self._watch.is_live else POLL_INTERVAL
            return 0 if self._freed else min(wait, interval)

        await self._watch.pause(seconds)
        freed, self._freed = self._freed, set()
        return min(freed, key=self._slots.index, default=None)

    def _receive(self, response: pb.WatchResponse) -> None:
        for event in response.events:
            if event.kind == pb.WATCH_EVENT_KIND_GRANTED:
                self._freed.discard(event.resource)
            elif event.kind in ENDS and event.resource in self._slots:
                self._freed.add(event.resource)
        if self._freed:
            self._watch.wake()
