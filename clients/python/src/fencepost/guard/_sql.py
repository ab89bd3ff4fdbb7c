"""An UPDATE that compares the token in the same statement, for DB-API drivers."""

import inspect
import re
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, Protocol

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError
from ._fence import StaleTokenError


class RowNotFoundError(FencepostError, LookupError):
    """The table has no row with this key."""


class Cursor(Protocol):
    @property
    def rowcount(self) -> int: ...
    def execute(self, statement: Any, parameters: Any, /) -> Any: ...
    def fetchall(self) -> Any: ...


class _Dialect(NamedTuple):
    quote: str
    placeholder: str


_DIALECTS = {
    "postgresql": _Dialect('"', "%s"),
    "mysql": _Dialect("`", "%s"),
    # SQLite would take a misspelled column in double quotes for a string.
    "sqlite": _Dialect("`", "?"),
}


class GuardedTable:
    """A table whose rows store the highest token that has written them.

    Args:
        table: Its name, or "schema.name".
        dialect: "postgresql" for psycopg, "mysql" for PyMySQL and mysqlclient, or "sqlite".
        key_column: A unique column.
        token_column: A BIGINT column. NULL admits any token.
    """

    def __init__(
        self,
        table: str,
        *,
        dialect: Literal["postgresql", "mysql", "sqlite"],
        key_column: str = "id",
        token_column: str = "fencing_token",
    ) -> None:
        if not isinstance(dialect, str) or dialect not in _DIALECTS:
            raise InvalidArgumentError("dialect", f"must be one of {', '.join(_DIALECTS)}")
        self._dialect = _DIALECTS[dialect]
        self._is_mysql = dialect == "mysql"
        parts = table.split(".", 1) if isinstance(table, str) else [table]
        self._table = ".".join(self._quote("table", part) for part in parts)
        self._key = self._quote("key_column", key_column)
        self._mark = self._quote("token_column", token_column)
        if self._key.lower() == self._mark.lower():
            raise InvalidArgumentError("token_column", "must differ from key_column")
        self._where = f"WHERE {self._key} = {self._dialect.placeholder}"
        # A plain SELECT in MySQL reads an older snapshot than the UPDATE has compared with.
        lock = " FOR UPDATE" if self._is_mysql else ""
        self._select = f"SELECT {self._mark} FROM {self._table} {self._where}{lock}"

    def update(
        self, cursor: Cursor, *, key: object, token: int, values: Mapping[str, object]
    ) -> None:
        """Sets columns of a row, unless a higher token has written it. The caller commits.

        Empty `values` store only the token. Do that before reading a value that you will change.

        Raises:
            StaleTokenError: A higher token has written the row.
            RowNotFoundError: No row has this key.
            FencepostError: Several rows have this key, and were updated. Roll back.
        """
        update = self._update(cursor, key, token, values)
        for is_last in (False, True):
            if inspect.isawaitable(cursor.execute(*update)):
                raise InvalidArgumentError("cursor", "is asynchronous; use aupdate")
            if self._has_written(cursor):
                return
            cursor.execute(self._select, (key,))
            self._raise_refusal(cursor.fetchall(), key, token, is_last)

    async def aupdate(
        self, cursor: Cursor, *, key: object, token: int, values: Mapping[str, object]
    ) -> None:
        """`update` for a cursor whose methods are async, such as psycopg's `AsyncCursor`."""
        update = self._update(cursor, key, token, values)
        for is_last in (False, True):
            if not inspect.isawaitable(executing := cursor.execute(*update)):
                raise InvalidArgumentError(
                    "cursor", "is not asynchronous; roll back, and use update"
                )
            await executing
            if self._has_written(cursor):
                return
            await cursor.execute(self._select, (key,))
            self._raise_refusal(await cursor.fetchall(), key, token, is_last)

    def _update(
        self, cursor: Cursor, key: object, token: int, values: Mapping[str, object]
    ) -> tuple[str, tuple[object, ...]]:
        if not hasattr(cursor, "fetchall"):
            raise InvalidArgumentError("cursor", "must be a cursor, such as connection.cursor()")
        if isinstance(key, Mapping):
            raise InvalidArgumentError("key", "must be the value of key_column, not a mapping")
        if key is None:
            raise InvalidArgumentError("key", "must not be None")
        _validate.token("token", token)
        if not isinstance(values, Mapping):
            raise InvalidArgumentError("values", "must map names of columns to values")
        columns = [self._quote("values", column) for column in values]
        if {self._key.lower(), self._mark.lower()} & {column.lower() for column in columns}:
            raise InvalidArgumentError("values", "must not set the key column or the token column")
        placeholder = self._dialect.placeholder
        assignments = ", ".join(f"{column} = {placeholder}" for column in [*columns, self._mark])
        statement = (
            f"UPDATE {self._table} SET {assignments} {self._where}"
            f" AND ({self._mark} IS NULL OR {self._mark} <= {placeholder})"
        )
        return statement, (*values.values(), token, key, token)

    def _has_written(self, cursor: Cursor) -> bool:
        if cursor.rowcount > 1:
            raise FencepostError(
                f"the key is not unique: {cursor.rowcount} rows of {self._table} were updated"
            )
        return cursor.rowcount == 1

    def _raise_refusal(self, rows: Any, key: object, token: int, is_last: bool) -> None:
        """Raises the reason why an UPDATE has changed no row.

        If the row admits the token, it may have been inserted since, and the UPDATE is repeated.
        """
        if not rows:
            raise RowNotFoundError(f"{self._table} has no row with the key {key!r}")
        (stored,) = rows[0].values() if isinstance(rows[0], Mapping) else rows[0]
        mark = int(stored or 0)
        if mark > token:
            raise StaleTokenError(token, mark)
        # MySQL does not count a row that already had these values.
        if is_last and not (self._is_mysql and mark == token):
            raise FencepostError(
                f"{self._table} ignored an update; check its triggers and policies"
            )

    def _quote(self, field: str, name: object) -> str:
        # PostgreSQL cuts names after 63 bytes, so that two longer ones could become one.
        if not isinstance(name, str) or not re.fullmatch("[A-Za-z_][A-Za-z0-9_]{0,62}", name):
            rule = "1 to 63 ASCII letters, digits and underscores, with no digit first"
            raise InvalidArgumentError(field, f"the name {name!r} must be {rule}")
        return f"{self._dialect.quote}{name}{self._dialect.quote}"
