"""What the holder of one lock gets."""

from collections.abc import Callable

from . import _callbacks, _validate
from ._core import Call, Held
from ._errors import LeaseLostError
from ._holding import Holding
from ._terms import AT_MOST_MAX, Duration
from ._waiting import aresult, result
from .guard._fence import Fence


class Lease:
    """A lock that is held. Entering a `Hold` returns it; any thread may use it.

    A copy is the same lease. An unpickled one has the token and the headers, but fails its check.
    """

    def __init__(self, holding: Holding, index: int, grant: tuple[int, str, str, str]) -> None:
        self._holding = holding
        self._index = index  # among the leases of its hold
        self._token, self._resource, self._issuer, self._holder = grant

    @property
    def token(self) -> int:
        """The fencing token. Send it with every write."""
        return self._token

    @property
    def resource(self) -> str:
        """The name of the locked resource."""
        return self._resource

    @property
    def issuer(self) -> str:
        """The name of the cluster's issuer. Only tokens of one issuer can be compared."""
        return self._issuer

    @property
    def holder(self) -> str:
        """The name of this holder, without the caller's name that access control puts before it.

        After a resume, it is the name in the ticket, which may include that of the caller.
        """
        return self._holder

    def headers(self) -> dict[str, str]:
        """Returns the headers for a request or a message; see `guard.Fence.headers`."""
        return Fence(token=self._token, resource=self._resource, issuer=self._issuer).headers()

    def check(self) -> None:
        """Raises `LeaseLostError` if the lease has ended. It does not contact the cluster.

        The process can be paused right after the check, so writes still need a guard.
        """
        self._holding.held.check(self._index)

    def on_lost(self, callback: Callable[[LeaseLostError], object]) -> None:
        """Calls `callback` once if the lease is lost, or was lost already. A release is no loss.

        After `with`, it runs in a new thread. After `async with`, it runs in that event loop.
        """
        _callbacks.on_lost(self._holding, self._index, callback)

    def remaining(self) -> float:
        """Returns the seconds until the lease counts as lost, or reaches its maximum hold.

        It reads the clock, and returns zero once the lease has ended. Renewals raise the result.
        """
        return self._holding.held.remaining(self._index)

    def running_out(self, notice: Duration, callback: Callable[[], object]) -> Callable[[], None]:
        """Calls `callback` once when `remaining` falls below `notice`, or the lease is lost.

        This is no loss, and renewals continue. The callback runs where that of `on_lost` does.

        Args:
            notice: The seconds that your work needs to stop: a little less than the two thirds of
                the TTL that are left at each renewal, at most. Half of the TTL is always valid.

        Returns:
            A function that cancels the notice, unless it was given already. The end of the hold
            does so too, but a job that asks for a notice at each step should cancel it itself.
        """
        return _callbacks.running_out(self._holding, self._index, notice, callback)

    def move_at_most(self, at_most: Duration) -> None:
        """Moves the maximum of the hold to this many seconds from now, also if it had none.

        Call it after each step of a job, so that a job that is stuck loses its lock. It does not
        contact the cluster. It raises `LeaseLostError` as `check` does.
        """
        self.check()
        seconds = _validate.seconds("at_most", at_most, 0, AT_MOST_MAX)
        self._holding.held.move_at_most(seconds)

    def mark_failed(self) -> None:
        """Reports that the work has failed, so that the end of the hold ignores `at_least`.

        Call it before `Hold.release`, or in a block that fails without an exception.
        """
        self._holding.held.mark_failed()

    def detach(self, keep: Duration) -> str:
        """Ends this lease but keeps the lock, and returns a ticket for `Client.resume`.

        Stop writing before you call it. The end of the hold then releases nothing. If the call to
        the cluster fails or is cancelled, the lease has ended too, and the lock is released.

        Args:
            keep: The seconds until the lock expires, unless the ticket is resumed: 0.1 to 86,400.

        Raises:
            InvalidArgumentError: The lease is of `hold_all` or `hold_shared`, or within its
                minimum hold.
            LeaseLostError: The lease has ended.
            CallFailedError: The cluster has refused `keep`, or has not answered in time.
        """
        return result(self._detach(keep))

    async def adetach(self, keep: Duration) -> str:
        """`detach` for asyncio."""
        return await aresult(self._detach(keep))

    def _detach(self, keep: Duration) -> Call[str]:
        self.check()
        call = self._holding.held.detach(_validate.seconds("keep", keep, 0.1))
        self._holding.end()
        return call

    def __repr__(self) -> str:
        return f"<Lease of {self.resource!r} with token {self.token}>"

    def __copy__(self) -> Lease:
        return self

    def __deepcopy__(self, _: object) -> Lease:
        return self

    def __reduce__(self) -> tuple[object, ...]:
        return _unpickle, (self._token, self._resource, self._issuer, self._holder)


def _unpickle(token: int, resource: str, issuer: str, holder: str) -> Lease:
    return Lease(Holding(Held.unpickled(resource)), 0, (token, resource, issuer, holder))
