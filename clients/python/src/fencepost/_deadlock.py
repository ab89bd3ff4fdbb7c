"""Finds the holders that may wait for a mark which the caller's open transaction has locked."""

from ._core import resources_of_shared_lock
from ._errors import NotAcquiredError
from ._terms import Target
from .guard._locked_marks import has_locked, has_locked_under

# How long a caller waits for such a holder, which may not need that mark.
DEADLOCK_SECONDS = 2.0

_ADVICE = (
    "your open transaction has locked its mark, so that holder cannot write;"
    " take the lock outside the transaction, which may be that of Django's ATOMIC_REQUESTS"
)


def blocked_resources(target: Target, caller: int) -> list[str]:
    """Returns the resources for which the hold can wait, and whose holders the caller blocks."""
    if target.kind in ("lock", "group"):
        return [name for name in target.names if has_locked(caller, name)]
    (name,) = target.names
    if target.kind not in ("shared", "exclusive") or not has_locked_under(caller, f"{name}/"):
        return []
    exclusive, *slots = resources_of_shared_lock(name)
    locked = [slot for slot in slots if has_locked(caller, slot)]
    if not (locked or has_locked(caller, exclusive)):
        return []
    # An exclusive holder needs all marks, and only an exclusive caller waits for shared holders.
    return [exclusive, *locked] if target.kind == "exclusive" else [exclusive]


def deadlocked(error: NotAcquiredError) -> NotAcquiredError:
    return NotAcquiredError(error.resource, error.holder, message=f"{error}; {_ADVICE}")
