"""Ends a transaction that the application has begun, after the guard has failed in it.

A rollback unlocks the marks, and removes the savepoints, which could revive the transaction. The
owner does not know this, so a *replacement* transaction awaits its commit or rollback. The
replacement stores nothing. If the rollback has undone writes, its commit also fails, because a
success would say that they are stored.

A savepoint in each replacement says whether writes were lost. Unlike a note on the connection, it
cannot outlive the transaction, however the owner ends that.
"""

from collections.abc import Sequence
from contextlib import suppress

from ._cursor import Executor, Steps

WRITES_LOST = "fencepost_writes_lost"
NOTHING_LOST = "fencepost_nothing_lost"

_REPLACE = {
    "postgresql": ["ROLLBACK AND CHAIN", "SET TRANSACTION READ ONLY"],
    "mysql": ["ROLLBACK", "START TRANSACTION READ ONLY"],
    "sqlite": ["ROLLBACK", "BEGIN"],
}
# The server runs the query of such a cursor at COMMIT. `random` keeps the planner from doing so.
_FAIL_COMMIT_IN_POSTGRES = (
    "DECLARE fencepost_refused CURSOR WITH HOLD FOR SELECT CAST('fencepost: a refusal has undone"
    " the writes of this transaction' || left(CAST(random() AS TEXT), 0) AS BIGINT)"
)


def abort(
    executor: Executor, dialect: str, has_written: bool | None, savepoints: Sequence[str] = ()
) -> Steps[None]:
    """Replaces the transaction. In MySQL, the caller must make the commit fail.

    Args:
        has_written: None if that is unknown.
        savepoints: The owner's, outermost first and quoted. If it rolls back to a missing one,
            PostgreSQL's transaction fails, and then answers COMMIT with a silent rollback.
    """
    if has_written is None and (yield from has_savepoint(executor, NOTHING_LOST)):
        has_written = False
    statements = [*_REPLACE[dialect]]
    if has_written is not False and dialect == "postgresql":
        statements.append(_FAIL_COMMIT_IN_POSTGRES)
    names = [NOTHING_LOST if has_written is False else WRITES_LOST, *savepoints]
    for statement in (*statements, *(f"SAVEPOINT {name}" for name in names)):
        with suppress(Exception):
            yield from executor.count(statement, ())


def has_savepoint(executor: Executor, name: str) -> Steps[bool]:
    """Rolls back to the savepoint. If it is missing, a transaction of PostgreSQL fails."""
    with suppress(Exception):
        yield from executor.count(f"ROLLBACK TO SAVEPOINT {name}", ())
        return True
    return False
