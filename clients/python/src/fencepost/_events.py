"""The events of a client."""

from collections.abc import Callable
from dataclasses import dataclass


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
