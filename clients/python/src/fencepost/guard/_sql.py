"""An UPDATE that compares the token in the same statement, for DB-API drivers."""

import math
from collections.abc import Mapping
from decimal import Decimal
from typing import Literal

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError
from ._cursor import Cursor, Session, Steps, arun, run
from ._dialects import DIALECTS, NAMED_TWICE, TOKEN_MAX, check_dialect, quote_name, table_parts
from ._exclusive import refuse_exclusive
from ._fence import StaleTokenError
from ._triggers import Triggers


class RowNotFoundError(FencepostError, LookupError):
    """The table has no row with this key."""


class GuardedTable:
    """A table whose rows store the highest token that has written them.

    Args:
        table: Its name, or "schema.name".
        dialect: "postgresql" for psycopg, "mysql" for PyMySQL and mysqlclient, or "sqlite".
        key_column: A unique column.
        token_column: A BIGINT column. NULL admits any token.
        unmapped_column: Declares that no ORM maps the token column. Otherwise the table must have
            the triggers of `fencepost guard sql --table`. MySQL, unlike MariaDB, shows their
            absence only to an account with the privilege TRIGGER.
    """

    def __init__(
        self,
        table: str,
        *,
        dialect: Literal["postgresql", "mysql", "sqlite"],
        key_column: str = "id",
        token_column: str = "fencing_token",
        unmapped_column: bool = False,
    ) -> None:
        check_dialect(dialect)
        self._dialect = DIALECTS[dialect]
        self._dialect_name = dialect
        parts = table_parts(table)
        self._table = ".".join(self._quote("table", part) for part in parts)
        self._key = self._quote("key_column", key_column)
        self._mark = self._quote("token_column", token_column)
        if self._key.lower() == self._mark.lower():
            raise InvalidArgumentError("token_column", "must differ from key_column")
        schema = f"'{parts[0]}'" if len(parts) == 2 else self._dialect.default_schema
        names = {"schema": schema, "table": f"'{parts[-1]}'", "column": f"'{token_column}'"}
        mark, highest, token = self._mark, f"MAX({self._mark})", self._dialect.token
        rows = f"FROM {self._table} WHERE {self._key} = ?{self._dialect.lock}"
        number = self._dialect.mark_as_number.format(mark=mark)
        self._condition = f"{self._key} = ? AND ({mark} IS NULL OR {number} <= {token})"
        # MySQL lets an UPDATE read its own table only through a derived table.
        # The count reads the mark: at SERIALIZABLE, PostgreSQL's index-only scans lock whole pages.
        matches = f"(SELECT n FROM (SELECT COUNT({mark} IS NULL) AS n {rows}) AS matches)"
        self._checks = f" AND {matches} = 1 AND {token} <= " + self._dialect.limit.format(
            mark=mark, **names
        )
        self._triggers = None
        if not unmapped_column:
            self._triggers = Triggers(dialect, parts, key_column, token_column)
            self._checks += f" AND {self._triggers.condition()}"
        self._catalog = self._dialect.catalog.format(**names)
        cells = {
            "n": "COUNT(*)",
            "fits": self._dialect.limit.format(mark=highest, **names),
            "mark": self._dialect.shown_mark.format(mark=highest),
        }
        # As texts, which no conversion in a driver rounds.
        texts = (f"CAST({sql} AS {self._dialect.text_type}) AS {as_}" for as_, sql in cells.items())
        self._select = f"SELECT {', '.join(texts)} {rows}"

    def update(
        self, cursor: Cursor, *, key: object, token: int, values: Mapping[str, object]
    ) -> None:
        """Sets columns of a row, unless a higher token has written it. The caller commits.

        Empty `values` store only the token. Do that before reading a value that you will change.

        Raises:
            StaleTokenError: A higher token has written the row.
            RowNotFoundError: No row has this key.
            FencepostError: Several rows have this key, or the token column cannot store the token
                exactly, or the table lacks its triggers. Or the cursor reports no row count: then
                roll back.
        """
        run(self._steps(cursor, key, token, values))

    async def aupdate(
        self, cursor: Cursor, *, key: object, token: int, values: Mapping[str, object]
    ) -> None:
        """`update` for a cursor whose methods are async, such as psycopg's `AsyncCursor`."""
        await arun(self._steps(cursor, key, token, values))

    def _steps(
        self, cursor: Cursor, key: object, token: int, values: Mapping[str, object]
    ) -> Steps[None]:
        update, parameters = self._update(key, token, values)
        session = Session(cursor, self._dialect_name)
        # The second UPDATE runs if the SELECT has made the checks, and the row admits the token.
        # The row may be new, or the token above a lower bound of the limit.
        attempts = [(update + self._checks, (*parameters, key, token)), (update, parameters)]
        if self._triggers and self._triggers.needs_query:
            yield from self._admitting_mark(session, key, token)  # This locks the row.
            yield from self._require_triggers(session)
        for attempt in attempts:
            try:
                count = yield from session.count(*attempt)
            except Exception as error:
                if attempt[0] == update or next(iter(error.args), None) not in NAMED_TWICE:
                    raise
                count = 0
            if count == 1:
                return
            mark = yield from self._admitting_mark(session, key, token)
            if count != 0:
                raise FencepostError(
                    f"the cursor reports no usable row count for {self._table} ({count}), so the"
                    " update may have been applied; roll back"
                )
            yield from self._require_triggers(session)
        # MySQL does not count a row that already had these values.
        if self._dialect_name != "mysql" or mark != token:
            raise FencepostError(
                f"{self._table} ignored an update; check its triggers and policies"
            )

    def _require_triggers(self, session: Session) -> Steps[None]:
        if self._triggers and not (yield from self._triggers.exist(session)):
            raise FencepostError(self._triggers.advice())

    def _update(
        self, key: object, token: int, values: Mapping[str, object]
    ) -> tuple[str, tuple[object, ...]]:
        if isinstance(key, Mapping):
            raise InvalidArgumentError("key", "must be the value of key_column, not a mapping")
        if key is None:
            raise InvalidArgumentError("key", "must not be None")
        refuse_exclusive("token", token)
        _validate.token("token", token)
        if not isinstance(values, Mapping):
            raise InvalidArgumentError("values", "must map names of columns to values")
        columns = [self._quote("values", column) for column in values]
        if {self._key.lower(), self._mark.lower()} & {column.lower() for column in columns}:
            raise InvalidArgumentError("values", "must not set the key column or the token column")
        assignments = [f"{column} = ?" for column in columns]
        assignments.append(f"{self._mark} = {self._dialect.token}")
        statement = f"UPDATE {self._table} SET {', '.join(assignments)} WHERE {self._condition}"
        return statement, (*values.values(), token, key, token)

    def _admitting_mark(self, session: Session, key: object, token: int) -> Steps[int]:
        """Returns the row's mark if it admits the token. Otherwise raises the reason."""
        [row] = yield from session.rows(self._select, (key,))
        rows, limit = (int(Decimal(cell or 0)) for cell in row[:2])
        if token > limit and self._catalog:
            [(declared,)] = yield from session.rows(self._catalog, ())
            # MySQL's catalog omits a temporary table, which only its own session can write.
            limit = int(Decimal(declared or (TOKEN_MAX if limit else 0)))
        column = f"the token column {self._mark} of {self._table}"
        if limit <= 0:
            raise FencepostError(f"{column} does not have an integer type; declare it BIGINT")
        if token > limit:
            raise FencepostError(
                f"{column} stores tokens exactly only up to {limit}, not {token}; declare it BIGINT"
            )
        if rows == 0:
            raise RowNotFoundError(f"{self._table} has no row with the key {key!r}")
        if rows > 1:
            raise FencepostError(f"the key is not unique: {rows} rows of {self._table} have it")
        try:
            mark = math.ceil(Decimal(row[2] or 0))
        except ArithmeticError, ValueError:
            raise FencepostError(f"{column} holds {row[2]:.80}, which is not a token") from None
        if mark > token:
            raise StaleTokenError(token, mark)
        return mark

    def _quote(self, field: str, name: object) -> str:
        return quote_name(field, name, self._dialect.quote)
