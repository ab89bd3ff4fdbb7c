"""Statements that raise the marks of several resources at once.

The fences are sorted, and each resource appears once. A refusal fails the statement. A function
returns True only if it also has proof that all tokens were admitted, because a trigger or a policy
can skip a row. Otherwise it may have raised some marks, and the caller raises each half by itself:
that admits an equal token again, and finds the first refusal.
"""

import json
from collections.abc import Iterator, Sequence

from .._errors import FencepostError
from ._cursor import Executor, Steps
from ._driver_errors import MYSQL_OVERFLOW, code_of
from ._fence import Fence

# With the longest names, a statement has 2.1 MB. MySQL's smallest default for a packet is 4 MB.
_MYSQL_MARKS_MAX = 1000


def raise_in_postgres(
    executor: Executor, table: str, fences: Sequence[Fence], on_conflict: str
) -> Steps[bool]:
    # With one text parameter, all groups and drivers share a statement, and no codec applies.
    rows = [{"resource": f.resource, "issuer": f.issuer, "token": f.token} for f in fences]
    count = yield from executor.count(
        f"INSERT INTO {table} AS mark (resource, issuer, token) SELECT resource, issuer, token"
        " FROM ROWS FROM (json_to_recordset(CAST(CAST(? AS TEXT) AS JSON))"
        " AS (resource TEXT, issuer TEXT, token BIGINT)) WITH ORDINALITY"
        f" ORDER BY ordinality {on_conflict}",
        (json.dumps(rows, ensure_ascii=False),),
    )
    return count == len(fences)


def lock_in_mysql(executor: Executor, table: str, fences: Sequence[Fence]) -> Steps[None]:
    """Locks the marks, and creates the missing ones. Here, a resource may repeat."""
    for batch in _batches(fences):
        rows = ", ".join(f"({literal(f.resource)}, {literal(f.issuer)}, 0, 0)" for f in batch)
        count = yield from executor.count(
            f"INSERT INTO {table} (resource, issuer, token, admissions) VALUES {rows}"
            " ON DUPLICATE KEY UPDATE resource = resource",
            (),
        )
        # Only a changed row counts twice. A transaction sees its own change in any snapshot.
        if count is not None and count > len(batch):
            raise FencepostError(
                f"a trigger or system versioning changes the rows of {table}, which hides an old"
                " snapshot from the guard; remove it from this table"
            )


def raise_locked_in_mysql(executor: Executor, table: str, fences: Sequence[Fence]) -> Steps[bool]:
    for batch in _batches(fences):
        # This reads the transaction's snapshot, and the upsert compares it with the newest rows.
        # With IN, the server may scan the table, which at SERIALIZABLE locks all marks.
        rows = yield from executor.rows(
            f"SELECT (SELECT CAST(admissions AS CHAR) FROM {table} WHERE resource = for_resource)"
            f" AS admissions FROM {_presented(batch)}",
            (),
        )
        seen = [int(admissions) for (admissions,) in rows if admissions is not None]
        if len(seen) != len(batch):
            return False
        if not (yield from _upsert(executor, table, batch, seen)):
            return False
    return True


def _upsert(
    executor: Executor, table: str, batch: Sequence[Fence], seen: Sequence[int]
) -> Steps[bool]:
    """Unlike an UPDATE, an INSERT locks exactly the listed rows, in their order."""
    admits = "issuer = by_issuer AND token <= with_token AND admissions = seen_admissions"
    count = yield from count_unless_refused(
        executor,
        f"INSERT INTO {table} (resource, issuer, token, admissions)"
        f" SELECT for_resource, by_issuer, with_token, 0 FROM {_presented(batch, seen)}"
        f" ON DUPLICATE KEY UPDATE {set_or_refuse(admits, 'with_token')}",
    )
    # An updated row counts twice, with or without CLIENT_FOUND_ROWS.
    return count == 2 * len(batch)


def set_or_refuse(admits: str, token: str) -> str:
    """Returns MySQL's assignments. A refusal overflows, which is an error in every SQL mode.

    The row count alone is no proof: a trigger or system versioning can change a refused row, which
    then counts like an admitted one.
    """
    return f"token = IF({admits}, {token}, ~0 + LENGTH(resource)), admissions = admissions + 1"


def count_unless_refused(executor: Executor, statement: str) -> Steps[int | None]:
    try:
        return (yield from executor.count(statement, ()))
    except Exception as error:
        if code_of(error) != MYSQL_OVERFLOW:
            raise
        return None


def _presented(batch: Sequence[Fence], seen: Sequence[int] = ()) -> str:
    """Returns the fences as a sorted table.

    With a list of VALUES, the upsert would need `VALUES()`, of which MySQL warns, or a row alias,
    which MariaDB lacks.
    """
    rows = " UNION ALL ".join(
        f"SELECT {index + 1} AS at_position, {literal(fence.resource)} AS for_resource,"
        f" {literal(fence.issuer)} AS by_issuer, {fence.token:d} AS with_token,"
        f" {seen[index] if seen else 'NULL'} AS seen_admissions"
        for index, fence in enumerate(batch)
    )
    return f"({rows}) AS presented ORDER BY at_position"


def literal(name: str | None) -> str:
    """In this form, a name needs no escaping, and has the same bytes with every character set."""
    return f"X'{str(name).encode().hex()}'"


def _batches(fences: Sequence[Fence]) -> Iterator[Sequence[Fence]]:
    for start in range(0, len(fences), _MYSQL_MARKS_MAX):
        yield fences[start : start + _MYSQL_MARKS_MAX]
