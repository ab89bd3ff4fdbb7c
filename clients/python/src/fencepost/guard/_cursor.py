"""Gets row counts and plain rows from the cursors of different drivers and frameworks."""

import inspect
import itertools
import re
from collections.abc import Generator, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, Protocol

from .._errors import InvalidArgumentError

# Yields what a cursor's method has returned, and receives its awaited value or error. So `run`
# and `arun` share all logic.
type Steps[T] = Generator[Any, Any, T]
Row = list[str | None]


class Cursor(Protocol):
    @property
    def rowcount(self) -> int: ...
    def execute(self, statement: Any, parameters: Any, /) -> Any: ...
    def fetchall(self) -> Any: ...


class Executor(Protocol):
    """Runs statements with ? as their placeholder. A query returns its rows as texts."""

    def count(self, update: str, parameters: Sequence[object], /) -> Steps[int | None]: ...
    def rows(self, select: str, parameters: Sequence[object], /) -> Steps[list[Row]]: ...


def run(steps: Steps[None]) -> None:
    with closing(steps), suppress(StopIteration):
        result = next(steps)
        while not inspect.isawaitable(result):
            result = steps.send(result)
        if inspect.iscoroutine(result):
            result.close()
        raise InvalidArgumentError("cursor", "is asynchronous; use aupdate")


async def arun(steps: Steps[None]) -> None:
    with closing(steps), suppress(StopIteration):
        result = next(steps)
        while inspect.isawaitable(result):
            try:
                value = await result
            except Exception as error:
                result = steps.throw(error)
            else:
                result = steps.send(value)
        raise InvalidArgumentError("cursor", "is not asynchronous; roll back, and use update")


class Session:
    """Runs statements with ? as their placeholder, in the transaction of the caller's cursor."""

    def __init__(self, cursor: Any, dialect: str) -> None:
        if not hasattr(cursor, "fetchall"):
            raise InvalidArgumentError("cursor", "must be a cursor, such as connection.cursor()")
        self._is_sqlite = dialect == "sqlite"
        self._is_pipelined = False
        if dialect == "postgresql":
            connection: Any = getattr(cursor, "connection", None)
            status = getattr(getattr(connection, "pgconn", None), "pipeline_status", 0)
            self._is_pipelined = isinstance(status, int) and status != 0
            # In psycopg's pipeline mode, a cursor also gets the results of its earlier statements.
            # A named cursor can run only queries.
            if self._is_pipelined:
                cursor = connection.cursor(row_factory=lambda _: tuple)
            elif isinstance(getattr(cursor, "name", None), str):
                cursor = connection.cursor()
        self._cursor = cursor

    def count(self, update: str, parameters: Sequence[object]) -> Steps[int | None]:
        """Returns the row count of an UPDATE, or None if the driver does not know it."""
        if self._is_pipelined:
            # Fetching waits for the result. Unlike a sync, it does not end an implicit transaction.
            yield self._execute(f"{update} RETURNING 1", parameters)
            return len((yield self._cursor.fetchall()))
        yield self._execute(update, parameters)
        count = getattr(self._cursor, "rowcount", None)
        return count if isinstance(count, int) and count >= 0 else None

    def rows(self, select: str, parameters: Sequence[object]) -> Steps[list[Row]]:
        """Returns the rows of a query as texts, whatever the cursor's row factory is."""
        cursor = self._cursor
        factory = getattr(cursor, "row_factory", None) if self._is_sqlite else None
        try:
            if factory:
                cursor.row_factory = None
            yield self._execute(select, parameters)
            result = None if self._is_pipelined else getattr(cursor, "pgresult", None)
            if result is not None and isinstance(result.nfields, int):
                columns = range(result.nfields)
                rows = [[result.get_value(n, c) for c in columns] for n in range(result.ntuples)]
            else:
                rows = yield cursor.fetchall()
        finally:
            if factory:
                cursor.row_factory = factory
        return [as_texts(row) for row in rows]

    def _execute(self, statement: str, parameters: Sequence[object]) -> Any:
        cursor = self._cursor
        is_django = getattr(getattr(cursor, "db", None), "vendor", None) == "sqlite"
        if any(kind.__name__ in ("RawCursor", "AsyncRawCursor") for kind in type(cursor).__mro__):
            statement = numbered(statement, "$")
        elif is_django or not self._is_sqlite:
            # Django accepts ? for SQLite, but with DEBUG it then fails after the statement has run.
            statement = statement.replace("?", "%s")
        return cursor.execute(statement, tuple(parameters))


def numbered(statement: str, prefix: str) -> str:
    """Replaces each ? with the prefix and its number, from 1."""
    numbers = itertools.count(1)
    return re.sub(r"\?", lambda _: f"{prefix}{next(numbers)}", statement)


def as_texts(row: Any) -> Row:
    return [_text(cell) for cell in (row.values() if isinstance(row, Mapping) else row)]


def _text(cell: object) -> str | None:
    if isinstance(cell, bytes | bytearray):
        return cell.decode(errors="replace")
    return None if cell is None else str(cell)
