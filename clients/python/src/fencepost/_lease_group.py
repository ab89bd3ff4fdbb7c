"""The leases of several resources that are held together."""

from collections.abc import Callable, Iterator, Mapping

from . import _callbacks
from ._errors import LeaseLostError
from ._lease import Lease
from ._terms import Duration


class LeaseGroup(Mapping[str, Lease]):
    """Maps the resources of `Client.hold_all` to their leases, in sorted order.

    Present each token to the mark of its own resource, in this order and in one transaction. If one
    lease is lost, the group is lost, but the others are renewed until the block ends.
    """

    def __init__(self, leases: list[Lease]) -> None:
        self._leases = {lease.resource: lease for lease in leases}
        self._first = leases[0]

    def __getitem__(self, resource: str) -> Lease:
        return self._leases[resource]

    def __iter__(self) -> Iterator[str]:
        return iter(self._leases)

    def __len__(self) -> int:
        return len(self._leases)

    def check(self) -> None:
        """Raises `LeaseLostError` if any lease has ended. It does not contact the cluster."""
        for lease in self.values():
            lease.check()

    def move_at_most(self, at_most: Duration) -> None:
        """Like `Lease.move_at_most`. All leases of the group have one maximum."""
        self.check()
        self._first.move_at_most(at_most)

    def mark_failed(self) -> None:
        """Like `Lease.mark_failed`. It applies to all leases of the group."""
        self._first.mark_failed()

    def on_lost(self, callback: Callable[[LeaseLostError], object]) -> None:
        """Like `Lease.on_lost`: calls `callback` once, for the first lease that is lost."""
        _callbacks.on_lost(self._first._holding, None, callback)

    def remaining(self) -> float:
        """Returns the smallest `Lease.remaining` of the group."""
        return min(lease.remaining() for lease in self.values())

    def running_out(self, notice: Duration, callback: Callable[[], object]) -> Callable[[], None]:
        """Like `Lease.running_out`: calls `callback` once, for the first lease that runs out."""
        return _callbacks.running_out(self._first._holding, None, notice, callback)

    def __repr__(self) -> str:
        return f"<LeaseGroup of {list(self.values())}>"
