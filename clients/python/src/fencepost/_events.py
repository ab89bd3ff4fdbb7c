"""The events of a client, and their queue to the listener."""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from . import _clock, _validate
from ._threads import Notifier, warn
from .guard._fence import Fence

# Bounds the memory behind a blocked listener.
_QUEUE_MAX = 65_536
_WARNING_INTERVAL = 60.0


@dataclass(frozen=True, kw_only=True)
class Event:
    """What the `listener` of a client gets. Later versions may add kinds and fields.

    Attributes:
        kind: "acquired", "not_acquired", "renewed", "renewal_failed", "lost", "released" or
            "node_changed".
        resource: The lock, or the name of a semaphore or a shared lock that was not acquired.
        token: The token of the lease.
        duration: In seconds: the wait ("acquired", "not_acquired"), the time left until the
            previous deadline ("renewed", "renewal_failed"), or the time held ("lost", "released").
        ttl: The TTL of the lease, in seconds.
        node: For "node_changed", the host:port of the node that answers now.
        error: Why a hold or a renewal failed, or a lease was lost. None for a busy lock.
        reason: For "not_acquired": "busy" if the lock is held, "unavailable" if the cluster has
            not answered, or "other", such as for a cancellation or a missing permission.
    """

    kind: str
    resource: str | None = None
    token: int | None = None
    duration: float = 0.0
    ttl: float = 0.0
    node: str | None = None
    error: Exception | None = None
    reason: str | None = None


Listener = Callable[[Event], object]


class EventQueue:
    """Calls the listener in a separate thread. Any thread may emit, without a mutex."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._warned_at: dict[str, float] = {}
        self._notifier = Notifier("fencepost-events")

    def close(self) -> None:
        self._notifier.close()

    def emit(self, event: Event, lease: LeaseEvents | None = None) -> None:
        with suppress(MemoryError):
            if self._notifier.backlog() < _QUEUE_MAX:
                self._notifier.put(partial(self._deliver, event, lease))
            else:
                self._warn("the listener is too slow; events are dropped")

    def _deliver(self, event: Event, lease: LeaseEvents | None) -> None:
        if lease:
            # One thread can end a lease while another reports its renewal, or its end too.
            if lease.is_end_delivered:
                return
            lease.is_end_delivered = event.kind in ("lost", "released")
        try:
            _validate.sync_result("listener", self._listener(event))
        except BaseException as error:
            self._warn("the listener has failed", error)

    def _warn(self, message: str, error: BaseException | None = None) -> None:
        now = _clock.monotonic()
        if now - self._warned_at.get(message, -math.inf) >= _WARNING_INTERVAL:
            self._warned_at[message] = now
            warn(message, error=error)


class LeaseEvents:
    """Emits the events of one lease. The listener gets none after the first end."""

    def __init__(self, events: EventQueue, fence: Fence, ttl: float) -> None:
        self.is_end_delivered = False
        self._is_end_emitted = False
        self._events = events
        self._event = partial(Event, resource=fence.resource, token=fence.token, ttl=ttl)
        self._acquired = _clock.now()

    def emit(self, kind: str, duration: float, error: Exception | None = None) -> None:
        if not self._is_end_emitted:
            event = self._event(kind=kind, duration=max(duration, 0.0), error=error)
            self._events.emit(event, self)

    def end(self, loss: Exception | None) -> None:
        self.emit("lost" if loss else "released", _clock.now().since(self._acquired), loss)
        self._is_end_emitted = True
