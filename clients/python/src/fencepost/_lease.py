"""A lease: its deadline, and the notification of its loss."""

import asyncio
import os
import threading
from collections.abc import Callable
from contextlib import suppress

from . import _clock, _validate
from ._errors import LeaseLostError
from .guard._fence import Fence

_RELEASED = "it was released"


class Grant:
    """The state of a lease, which the application's threads share with the client's thread."""

    def __init__(self, fence: Fence, holder: str, sent: _clock.Instant, lease_ms: int) -> None:
        self.fence = fence
        self.holder = holder
        self.sent = sent  # of the last acknowledged request
        self.ttl = lease_ms / 1000
        self.failure = ""  # of the last attempt to renew
        self._pid = os.getpid()
        self._lock = threading.RLock()
        self._end_reason: str | None = None
        self._listeners: list[Callable[[LeaseLostError], None]] = []

    def remaining(self, now: _clock.Instant) -> float:
        """Returns the seconds until the deadline, which is shortly before the lease expires."""
        return self.ttl - min(self.ttl / 20, 0.1) - now.since(self.sent)

    def loss(self) -> LeaseLostError | None:
        """Reads the clock, and returns an error if the lease has ended."""
        # This comes first, because a forked child may have inherited the lock in a locked state.
        if os.getpid() != self._pid:
            return LeaseLostError(self.fence.resource, "it belongs to the parent process")
        # A live lease needs no lock: a signal handler that interrupts `check` may wait for `close`.
        if not self._end_reason and self.remaining(_clock.now()) <= 0:
            with self._lock:
                if self.remaining(_clock.now()) <= 0:
                    cause = self.failure and f": {self.failure}"
                    self.end(f"no renewal was acknowledged in time{cause}")
        reason = self._end_reason
        return LeaseLostError(self.fence.resource, reason) if reason else None

    def extend(self, sent: _clock.Instant, lease_ms: int) -> None:
        with self._lock:
            if not self.loss():
                self.sent, self.ttl, self.failure = sent, lease_ms / 1000, ""

    def end(self, reason: str = _RELEASED) -> None:
        """Ends the lease. The first reason is final."""
        with self._lock:
            self._end_reason = self._end_reason or reason
            listeners, self._listeners = self._listeners, []
        if reason != _RELEASED:
            for listener in listeners:
                listener(LeaseLostError(self.fence.resource, reason))

    def listen(self, listener: Callable[[LeaseLostError], None]) -> None:
        """Calls `listener`, which must not block, once the lease is lost."""
        if not (loss := self.loss()):
            with self._lock:
                if not (loss := self.loss()):
                    self._listeners.append(listener)
        if loss and loss.reason != _RELEASED:
            listener(loss)


class Lease:
    """A lock that is held. Entering a `Hold` returns it; any thread may use it."""

    def __init__(self, grant: Grant, loop: asyncio.AbstractEventLoop | None) -> None:
        self._grant = grant
        self._loop = loop

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write."""
        return self._grant.fence.token

    @property
    def resource(self) -> str:
        """The name of the locked resource."""
        return self._grant.fence.resource

    @property
    def issuer(self) -> str:
        """The name of the cluster's issuer. Only tokens of one issuer can be compared."""
        return self._grant.fence.issuer or ""

    @property
    def holder(self) -> str:
        """The name of this holder, without the caller's name that access control puts before it."""
        return self._grant.holder

    def headers(self) -> dict[str, str]:
        """Returns the HTTP headers for a request to a guarded service."""
        return self._grant.fence.headers()

    def check(self) -> None:
        """Raises `LeaseLostError` if the lease has ended. It does not contact the cluster.

        The process can be paused right after the check, so writes still need a guard.
        """
        if loss := self._grant.loss():
            raise loss

    def on_lost(self, callback: Callable[[LeaseLostError], object]) -> None:
        """Calls `callback` once if the lease is lost, or was lost already. A release is no loss.

        After `with`, it runs in a new thread. After `async with`, it runs in that event loop.
        """
        _validate.callback(callback)

        def notify(loss: LeaseLostError) -> None:
            if self._loop is None:
                try:
                    threading.Thread(target=callback, args=[loss], daemon=True).start()
                except RuntimeError:  # No thread can start, and the holder must still stop.
                    with suppress(Exception):
                        callback(loss)
            else:
                with suppress(RuntimeError):  # The loop is closed, so the block has stopped.
                    self._loop.call_soon_threadsafe(callback, loss)

        self._grant.listen(notify)

    def __repr__(self) -> str:
        return f"<Lease of {self.resource!r} with token {self.token}>"
