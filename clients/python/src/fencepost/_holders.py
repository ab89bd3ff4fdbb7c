"""Follows the holder of a resource."""

import math
import os
import weakref
from dataclasses import dataclass

from . import _clock, _validate
from ._attempt_error import Code
from ._budget import Budget
from ._errors import CallFailedError, HoldCancelledError
from ._operation import Operation, Services
from ._promise import Promise
from ._runtime import ParentClient
from ._threads import require_waiting
from .v1 import issuer_pb2 as pb

ENDS = {
    pb.WATCH_EVENT_KIND_RELEASED: pb.ENDED_HOW_RELEASED,
    pb.WATCH_EVENT_KIND_EXPIRED: pb.ENDED_HOW_EXPIRED,
    pb.WATCH_EVENT_KIND_REVOKED: pb.ENDED_HOW_REVOKED,
    pb.WATCH_EVENT_KIND_SUPERSEDED: pb.ENDED_HOW_SUPERSEDED,
}
_RESTART_PAUSE = 0.25


@dataclass(frozen=True, kw_only=True)
class CurrentHolder:
    """The holder of a resource, and the token of its grant."""

    holder: str
    token: int


# Empty before the first response.
_Seen = tuple[CurrentHolder | None, ...]


class Holders:
    """An iterator for `for` and `async for`, with one reader. `Client.holders` creates it.

    It follows the resource until it is closed or unreachable, or its `with` block ends.
    """

    def __init__(self, client: ParentClient, resource: str) -> None:
        self._client = client  # keeps it from being closed as unreachable
        self._resource = _validate.name("resource", resource)
        # By process: a forked child starts again.
        self._following: dict[int, _Following] = {}
        self._returned: _Seen = ()
        self._is_closed = False
        runtime, following = client._runtime, self._following

        def stop() -> None:
            for operation in list(following.values()):
                runtime.stop(operation, HoldCancelledError(), 0)

        self._stop = stop
        weakref.finalize(self, stop).atexit = False

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._is_closed = True
        self._stop()

    def __enter__(self) -> Holders:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Holders:
        return self

    def __aiter__(self) -> Holders:
        return self

    def __next__(self) -> CurrentHolder | None:
        require_waiting()
        while change := self._advance():
            change.wait()
        if self._is_closed:
            raise StopIteration
        return self._returned[0]

    async def __anext__(self) -> CurrentHolder | None:
        while change := self._advance():
            await change.await_done()
        if self._is_closed:
            raise StopAsyncIteration
        return self._returned[0]

    def _advance(self) -> Promise[None] | None:
        """Takes the next value, or returns what to wait for."""
        if not self._is_closed and os.getpid() not in self._following:
            operation = _Following(self._resource)
            self._client._runtime.start(operation)
            self._following[os.getpid()] = operation
        if self._is_closed:
            self._stop()  # A concurrent `close` may have found nothing to stop.
            return None
        operation = self._following[os.getpid()]
        change, seen = operation.change, operation.seen
        if operation.result.is_done() and not self._is_closed:
            # After an error, the caller may try again.
            self._following.pop(os.getpid()).result.get()
        if seen in ((), self._returned):
            return change
        self._returned = seen
        return None


class _Following(Operation[None]):
    def __init__(self, resource: str) -> None:
        super().__init__()
        self._resource = resource
        self.seen: _Seen = ()
        # Done when `seen` changes, or the operation fails.
        self.change: Promise[None] = Promise()

    def finish(self, error: Exception | None = None) -> None:
        super().finish(error)
        self.change.set(None)

    async def work(self, services: Services) -> None:
        calls = services.calls
        inspect, budget = pb.InspectRequest(resource=self._resource), Budget(calls.timeout)
        while True:
            state, _ = await calls.call(lambda: inspect, budget)
            self._publish(_holder(state.grant) if state.HasField("grant") else None)
            budget = Budget(math.inf)
            after = pb.Cursor(cluster_id=state.header.cluster_id, index=state.header.applied_index)
            watch = pb.WatchRequest(resource=self._resource, after=after)
            try:
                await calls.watch(watch, self._receive, budget)
            except CallFailedError as error:
                if error.code != Code.OUT_OF_RANGE.value[0]:  # HISTORY_LOST
                    raise
            await _clock.sleep(_RESTART_PAUSE)

    def _receive(self, response: pb.WatchResponse) -> None:
        (current,) = self.seen
        for event in response.events:
            if event.kind == pb.WATCH_EVENT_KIND_GRANTED:
                current = _holder(event)
            elif event.kind in ENDS and current and event.token.value >= current.token:
                current = None
        self._publish(current)

    def _publish(self, current: CurrentHolder | None) -> None:
        if self.seen != (current,):
            self.seen = (current,)
            change, self.change = self.change, Promise()
            change.set(None)


def _holder(grant: pb.Grant | pb.WatchEvent) -> CurrentHolder:
    return CurrentHolder(holder=grant.holder, token=grant.token.value)
