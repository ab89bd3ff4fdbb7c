"""Follows the grants that the caller of a shared lock waits for, until all have ended."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager

from ._holders import ENDS
from ._jitter import uniform
from ._lease import Grant
from ._loss import REPLACED, REVOKED
from ._operation import Services
from ._prefix import Listing, PrefixWatch
from ._promise import Promise
from ._renewal import end_reason
from .v1 import issuer_pb2 as pb

# Between two reads. All 256 shared callers may wait for an hour.
_PAUSE_FIRST = 0.1
_PAUSE_MAX = 1.0

_Read = Callable[[], Awaitable[Listing]]


class EarlierGrants:
    """The grants in a read of the other side whose tokens are below that of `own`."""

    def __init__(self, own: Grant, read: Listing) -> None:
        # Those that may still be held, by token.
        self.held = {g.token.value: g for g in read.grants if g.token.value < own.fence.token}
        # A read has shown an end before the watch, which may also have missed that of `own`.
        self.relies_on_read = False
        self._own = own
        self._header = read.header
        self._ended: Promise[None] = Promise()

    @contextmanager
    def following(self, services: Services, prefix: str, read: _Read) -> Iterator[None]:
        """Watches and polls during the block. An event that ends `own` also ends its lease."""
        with closing(PrefixWatch(services, prefix, self._header, self._receive)) as watch:
            polling = asyncio.create_task(self._poll(watch, read))
            try:
                yield
            finally:
                polling.cancel()

    async def wait(self, seconds: float) -> None:
        """Returns when none is held or the time is over, or raises the error of a read."""
        await self._ended.await_within(seconds)
        if self._ended.is_done():
            self._ended.get()

    async def _poll(self, watch: PrefixWatch, read: _Read) -> None:
        def seconds() -> float:
            return jitter * (_PAUSE_MAX if watch.is_live else pause)

        pause = _PAUSE_FIRST
        try:
            while self.held:
                jitter = uniform(0.5, 1)
                await watch.pause(seconds)
                pause = min(2 * pause, _PAUSE_MAX)
                listed = {grant.token.value for grant in (await read()).grants}
                for token in self.held.keys() - listed:
                    del self.held[token]
                    self.relies_on_read = True
            self._ended.set(None)
        except Exception as error:
            self._ended.fail(error)

    def _receive(self, response: pb.WatchResponse) -> None:
        if response.header.cluster_id != self._header.cluster_id:
            self._own.end(REPLACED)
            return
        for event in response.events:
            is_own = event.token.value == self._own.fence.token
            # An earlier holder may still work while its revocation is pending.
            if event.kind == pb.WATCH_EVENT_KIND_REVOCATION_PENDING and is_own:
                self._own.end(REVOKED)
            elif event.kind in ENDS:
                if is_own:
                    self._own.end(end_reason(pb.Ended(how=ENDS[event.kind])))
                self.held.pop(event.token.value, None)
        if not self.held:
            self._ended.set(None)
