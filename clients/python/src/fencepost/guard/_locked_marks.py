"""The marks that open transactions keep locked, so that `hold` can detect a deadlock.

If a block joins a transaction, its mark outlives the lock, and the next holder waits for that mark.
If the first one then waits for the lock again, neither the database nor the cluster sees the cycle.
"""

import asyncio
import threading
from typing import Any
from weakref import WeakValueDictionary

from ._marks import Marks

# By caller and resource. A transaction has the attribute `is_active`.
_transactions: WeakValueDictionary[tuple[int, str], Any] = WeakValueDictionary()


def current_caller() -> int:
    """Identifies the current task, or the thread if it has no event loop."""
    try:
        return id(asyncio.current_task())
    except RuntimeError:
        return threading.get_ident()


def record_locked(marks: Marks, transaction: object) -> None:
    caller = current_caller()
    for _, resource in marks.rows():
        if not has_locked(caller, resource):
            _transactions[caller, resource] = transaction


def has_locked(caller: int, resource: str) -> bool:
    transaction = _transactions.get((caller, resource))
    return transaction is not None and transaction.is_active


def has_locked_under(caller: int, prefix: str) -> bool:
    return any(
        owner == caller and resource.startswith(prefix) and has_locked(owner, resource)
        for owner, resource in _transactions.copy()
    )
