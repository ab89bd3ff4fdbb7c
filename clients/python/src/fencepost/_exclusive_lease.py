"""What the exclusive holder of a shared lock gets."""

from collections.abc import Callable

from ._core import resources_of_shared_lock
from ._errors import LeaseLostError
from ._lease import Lease
from ._terms import Duration
from .guard._exclusive import ExclusiveFences
from .guard._fence import Fence


class ExclusiveLease(ExclusiveFences):
    """The exclusive side of a shared lock. Pass it to `fenced` or `raise_mark`.

    It has no `token` or `headers`, because a single mark would not fence the shared holders.
    """

    def __init__(self, name: str, lease: Lease) -> None:
        self._name = name
        self._lease = lease

    @property
    def name(self) -> str:
        """The name of the shared lock."""
        return self._name

    def fences(self) -> list[Fence]:
        """Returns 257 fences for plain SQL. Raise all marks in this order, in one transaction."""
        token, issuer = self._lease.token, self._lease.issuer
        resources = resources_of_shared_lock(self._name)
        return [Fence(token=token, resource=resource, issuer=issuer) for resource in resources]

    def check(self) -> None:
        """Raises `LeaseLostError` if the lease has ended. It does not contact the cluster."""
        self._lease.check()

    def on_lost(self, callback: Callable[[LeaseLostError], object]) -> None:
        """Like `Lease.on_lost`."""
        self._lease.on_lost(callback)

    def remaining(self) -> float:
        """Like `Lease.remaining`."""
        return self._lease.remaining()

    def running_out(self, notice: Duration, callback: Callable[[], object]) -> Callable[[], None]:
        """Like `Lease.running_out`."""
        return self._lease.running_out(notice, callback)

    def move_at_most(self, at_most: Duration) -> None:
        """Like `Lease.move_at_most`."""
        self._lease.move_at_most(at_most)

    def mark_failed(self) -> None:
        """Like `Lease.mark_failed`."""
        self._lease.mark_failed()

    def __repr__(self) -> str:
        return f"<ExclusiveLease of {self.name!r} with token {self._lease.token}>"
