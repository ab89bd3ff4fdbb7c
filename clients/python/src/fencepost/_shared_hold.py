"""The context managers of a shared lock, which refuse the options that would break its order."""

from typing import NoReturn

from ._errors import InvalidArgumentError
from ._exclusive_lease import ExclusiveLease
from ._hold import BaseHold, Hold
from ._holding import Holding, Terms
from ._lease import Lease
from ._limits import Duration, Limits
from ._runtime import ParentClient
from ._shared_holding import ExclusiveHolding, SharedHolding
from ._shared_names import SharedNames

_ORDER = "because a resumed lock has a new token, and so loses its position in the order"
_MINIMUM = (
    "the exclusive hold of %s has a minimum hold, which blocks all shared holders for that time,"
    " even if this process dies while it waits: put the minimum hold on a separate plain lock, and"
    " take the exclusive side inside it"
)
_FINAL_SLASH = (
    "the shared lock %s ends with a slash, so it is a different lock from %s: only access rules"
    " need the slash"
)


class _SideHold[T](BaseHold[T]):
    def __init__(
        self,
        client: ParentClient,
        name: str,
        ttl: Duration | None,
        wait: float,
        limits: Limits,
        owner: object,
    ) -> None:
        self._lock = SharedNames(name)
        if owner is not None:
            raise InvalidArgumentError("owner", f"a shared lock cannot have one, {_ORDER}")
        super().__init__(client, name, ttl, wait, limits)
        if limits.at_least:  # The shared side has refused it.
            self._runtime.warn_once(_MINIMUM, name)
        if name.endswith("/"):
            self._runtime.warn_once(_FINAL_SLASH, name, name.rstrip("/"))

    def _detaching(self, keep: Duration) -> NoReturn:
        raise InvalidArgumentError("lease", f"a shared lock cannot be detached, {_ORDER}")


class SharedHold(_SideHold[Lease], Hold):
    def _holding(self, terms: Terms) -> Holding:
        return SharedHolding(self._lock, terms)


class ExclusiveHold(_SideHold[ExclusiveLease]):
    """Like `Hold`, but entering returns an `ExclusiveLease`. `Client.hold_exclusive` creates it."""

    def _holding(self, terms: Terms) -> Holding:
        return ExclusiveHolding(self._lock, terms)

    def _value(self, leases: list[Lease]) -> ExclusiveLease:
        return ExclusiveLease(self._lock, leases[0])
