"""Why a lease has ended."""

from typing import NamedTuple

from ._errors import LeaseLostError, LossCause


class Loss(NamedTuple):
    cause: LossCause
    message: str

    def error(self, resource: str) -> LeaseLostError:
        return LeaseLostError(resource, self.message, cause=self.cause)


# The holder has ended the lease itself.
RELEASED = Loss("released", "it was released")
DETACHED = Loss("released", "it was detached")

REVOKED = Loss("revoked", "an operator revoked it")
SUPERSEDED = Loss("superseded", "its ticket was resumed, or its holder's name took the lock over")
REPLACED = Loss("unknown", "the cluster was replaced by a new one")
FORKED = Loss("failed", "it belongs to the parent process")
UNPICKLED = Loss("failed", "this is an unpickled copy, which is not renewed")


def not_renewed(failure: str) -> Loss:
    """Returns the loss at the deadline. `failure` is that of the last attempt, or empty."""
    detail = failure and f": {failure}"
    return Loss("not_renewed", f"no renewal was acknowledged in time{detail}")


def stalled(seconds: float) -> Loss:
    return not_renewed(
        f"this process was stalled for {seconds:.1f} s; it may have been paused or suspended, short"
        " of CPU time, collecting garbage, or in long calls that keep the GIL; use a longer TTL"
    )
