"""Whether a transaction had written anything but marks before the guard rolled it back."""

from dataclasses import dataclass


@dataclass
class EarlierWrites:
    """Receives the answer from `Marks.raise_all`. Treat None, which means unknown, like True."""

    exist: bool | None = None


def written_in_postgres(marks: str) -> str:
    """Returns a condition for earlier writes. `marks` is SQL for the oid of the table of marks.

    A write locks its table until the transaction ends, or a savepoint undoes the write. Without
    the CASE, `pg_get_indexdef` would also get other sessions' indexes, and wait for their DDL.
    """
    return (
        "EXISTS (SELECT FROM pg_catalog.pg_locks WHERE CASE WHEN pid = pg_backend_pid()"
        f" AND relation <> {marks}"
        " AND mode NOT IN ('AccessShareLock', 'RowShareLock', 'SIReadLock')"
        " THEN pg_get_indexdef(relation) IS NULL END)"
    )
