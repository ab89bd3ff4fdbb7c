"""The table of marks: its statements, their order, and the verdict. Adapters run the statements."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache, lru_cache, partial
from itertools import groupby
from typing import Literal, Protocol

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError
from . import _mark_groups as groups
from ._cursor import Executor, Steps
from ._dialects import check_dialect, quote_name, table_parts
from ._driver_errors import is_missing_table, is_old_snapshot, is_sqlite_refusal, refusing_mark
from ._earlier_writes import EarlierWrites, written_in_postgres
from ._errors import (
    ForeignTokenError,
    MissingIssuerError,
    MissingTableError,
    OldSnapshotError,
    RefusalError,
    name_resource,
)
from ._exclusive import ExclusiveFences, refuse_exclusive
from ._fence import Fence, StaleTokenError

TABLE = "fencing_marks"

_CREATE = {
    "postgresql": """CREATE TABLE IF NOT EXISTS {} (
    "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
    "issuer" text COLLATE "C" NOT NULL,
    "token" bigint NOT NULL CHECK ("token" > 0)
)""",
    "mysql": """CREATE TABLE IF NOT EXISTS {} (
    `resource` VARBINARY(640) NOT NULL PRIMARY KEY,
    `issuer` VARBINARY(320) NOT NULL,
    `token` BIGINT NOT NULL CHECK (`token` >= 0),
    `admissions` BIGINT NOT NULL
) ENGINE=InnoDB""",
    "sqlite": """CREATE TABLE IF NOT EXISTS {} (
    "resource" TEXT NOT NULL PRIMARY KEY,
    "issuer" TEXT NOT NULL,
    "token" INTEGER NOT NULL CHECK ("token" > 0)
) STRICT, WITHOUT ROWID""",
}

_OLD_SNAPSHOT = (
    "the transaction has read before it was fenced, and another one was admitted since;"
    " run it again, and fence it before its first read"
)


class Token(Protocol):
    """A `Lease` or a `Fence`."""

    @property
    def token(self) -> int: ...
    @property
    def resource(self) -> str: ...
    @property
    def issuer(self) -> str | None: ...


_Held = Token | ExclusiveFences
Tokens = _Held | Iterable[_Held] | Mapping[str, _Held]


def create_table_sql(
    dialect: Literal["postgresql", "postgres", "mysql", "mariadb", "sqlite"], table: str = TABLE
) -> str:
    """Returns the statement that creates a table of marks, unless it exists."""
    name = {"postgres": "postgresql", "mariadb": "mysql"}.get(str(dialect), dialect)
    check_dialect(name)
    _check_table(table)
    return _CREATE[name].format(_quote_table(table, name))


class Marks:
    """The marks that one call raises. `other_step` is a further way to create their table."""

    def __init__(
        self, tokens: Tokens, table: str, issuer: str | None, other_step: str = ""
    ) -> None:
        _check_table(table)
        if issuer is not None:
            _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        self._table = table
        self._issuer = issuer
        self._other_step = other_step
        self._fences = _fences(tokens, issuer)

    def rows(self) -> set[tuple[str, str]]:
        """Returns the table and the resource of each mark."""
        return {(self._table, fence.resource) for fence in self._fences}

    def tokens(self) -> list[tuple[object, ...]]:
        """Returns the content of each mark, in standard types."""
        return [(self._table, each.resource, each.issuer, each.token) for each in self._fences]

    def raise_all(
        self, executor: Executor, dialect: str, earlier: EarlierWrites | None = None
    ) -> Steps[None]:
        """Raises the marks. After an error, the caller must keep the transaction from a commit.

        A refusal fails the transaction in PostgreSQL, which then answers no query. So the statement
        itself reports `earlier` writes. That takes 0.1 ms, so ask only if you need the answer.
        """
        for fence in self._fences:
            if self._issuer not in (None, fence.issuer):
                with _naming(fence, self._fences):
                    raise ForeignTokenError(str(fence.issuer), str(self._issuer))
        table = _quote_table(self._table, dialect)
        try:
            if dialect == "mysql":
                yield from _raise_in_mysql(executor, table, self._fences)
            else:
                yield from _raise_by_upsert(executor, dialect, table, self._fences, earlier)
        except Exception as error:
            if is_missing_table(error, self._table):
                raise MissingTableError(self._missing(dialect)) from error
            if is_old_snapshot(error):
                raise OldSnapshotError(_OLD_SNAPSHOT) from error
            raise

    def ask_postgres(self, executor: Executor, earlier: EarlierWrites) -> Steps[None]:
        """Looks for earlier writes that are still unknown. A failed transaction gives no answer."""
        if earlier.exist is None:
            marks = f"COALESCE(to_regclass('{_quote_table(self._table, 'postgresql')}'), 0)"
            with suppress(Exception):
                query = f"SELECT 1 AS written WHERE {written_in_postgres(marks)}"
                earlier.exist = bool((yield from executor.rows(query, ())))

    def _missing(self, dialect: str) -> str:
        name = "postgres" if dialect == "postgresql" else dialect
        options = "--no-triggers --idle-timeout 30s" if name == "postgres" else "--no-triggers"
        return (
            f"the table of marks {self._table} does not exist; {self._other_step}apply the output"
            f" of `fencepost guard sql --dialect {name} --guard-table {self._table} {options}`"
        )


def _is_group(fences: list[Fence]) -> bool:
    """A resource with two tokens or issuers needs a verdict on each, so it prevents a group."""
    return 1 < len(fences) == len({fence.resource for fence in fences})


@contextmanager
def _naming(fence: Fence, fences: list[Fence]) -> Iterator[None]:
    try:
        yield
    except RefusalError as error:
        name_resource(error, fence.resource, (each.resource for each in fences))
        raise


def _raise_in_order(
    raise_one: Callable[[Fence], Steps[None]],
    raise_group: Callable[[list[Fence]], Steps[bool]] | None,
    fences: list[Fence],
) -> Steps[None]:
    """Halves a refused group, so that a stale holder keeps its marks locked for few round trips."""
    parts = [fences]  # The last one is next.
    while parts:
        part = parts.pop()
        if raise_group and _is_group(part):
            if not (yield from raise_group(part)):
                half = len(part) // 2
                parts += part[half:], part[:half]
            continue
        for fence in part:
            with _naming(fence, fences):
                yield from raise_one(fence)


@cache
def _on_conflict(dialect: str, reports_writes: bool) -> str:
    """A refusal fails the statement, with the mark in the message.

    So a commit cannot overtake the verdict. Neither database has a function that raises an error.
    """
    if dialect == "sqlite":
        refusal = (
            "json_extract('{}', 'fencepost refuses: ' || mark.token"
            " || ' ' || lower(hex(mark.issuer)) || ' ' || lower(hex(mark.resource)))"
        )
    else:
        fields = ["mark.token"]
        fields += (f"encode(convert_to(mark.{n}, 'UTF8'), 'hex')" for n in ("issuer", "resource"))
        if reports_writes:
            fields.append(written_in_postgres("mark.tableoid"))
        refusal = f"CAST(concat_ws(' ', 'fencepost refuses:', {', '.join(fields)}) AS BIGINT)"
    return (
        "ON CONFLICT (resource) DO UPDATE SET token = CASE WHEN mark.issuer = excluded.issuer"
        f" AND mark.token <= excluded.token THEN excluded.token ELSE {refusal} END"
    )


def _raise_by_upsert(
    executor: Executor, dialect: str, table: str, fences: list[Fence], earlier: EarlierWrites | None
) -> Steps[None]:
    on_conflict = _on_conflict(dialect, earlier is not None)

    def judge_failure(error: Exception, presented: list[Fence]) -> None:
        if not (mark := refusing_mark(error)):
            return
        if earlier:
            earlier.exist = mark.has_written
        for fence in presented:
            if fence.resource == mark.resource:
                with _naming(fence, fences):
                    _judge(fence, mark.issuer, mark.token)

    def raise_group(group: list[Fence]) -> Steps[bool]:
        try:
            return (yield from groups.raise_in_postgres(executor, table, group, on_conflict))
        except Exception as error:
            judge_failure(error, group)
            raise

    def raise_one(fence: Fence) -> Steps[None]:
        try:
            count = yield from executor.count(
                f"INSERT INTO {table} AS mark (resource, issuer, token) VALUES (?, ?, ?)"
                f" {on_conflict}",
                (fence.resource, fence.issuer, fence.token),
            )
            if count == 1:
                return
        except Exception as error:
            if not is_sqlite_refusal(error):
                judge_failure(error, [fence])
                raise
        [(issuer, mark)] = yield from executor.rows(
            "SELECT MAX(issuer) AS issuer, CAST(MAX(token) AS TEXT) AS token"
            f" FROM {table} WHERE resource = ?",
            (fence.resource,),
        )
        _judge(fence, issuer, mark)
        raise FencepostError(f"{table} did not store the token; check its triggers and policies")

    yield from _raise_in_order(raise_one, raise_group if dialect == "postgresql" else None, fences)


def _raise_in_mysql(executor: Executor, table: str, fences: list[Fence]) -> Steps[None]:
    """Locks all marks, and raises them if the snapshot has their current `admissions`.

    This prevents a lost update: an older snapshot would hide the writes of the previous holder.
    See "Why MySQL needs three statements" in docs/reference/sql.md.
    """
    yield from groups.lock_in_mysql(executor, table, fences)
    yield from _raise_in_order(
        partial(_raise_locked, executor, table),
        partial(groups.raise_locked_in_mysql, executor, table),
        fences,
    )


def _raise_locked(executor: Executor, table: str, fence: Fence) -> Steps[None]:
    row = f"WHERE resource = {groups.literal(fence.resource)}"
    # This reads the transaction's snapshot, and the UPDATE compares it with the newest row.
    [(admissions,)] = yield from executor.rows(
        f"SELECT CAST(MAX(admissions) AS CHAR) AS admissions FROM {table} {row}", ()
    )
    admits = (
        f"issuer = {groups.literal(fence.issuer)} AND token <= {fence.token:d}"
        f" AND admissions = {'NULL' if admissions is None else int(admissions)}"
    )
    update = f"UPDATE {table} SET {groups.set_or_refuse(admits, f'{fence.token:d}')} {row}"
    if (yield from groups.count_unless_refused(executor, update)) == 1:
        return
    [(stored, mark)] = yield from executor.rows(
        "SELECT HEX(MAX(issuer)) AS issuer, CAST(MAX(token) AS CHAR) AS token"
        f" FROM {table} {row} FOR UPDATE",
        (),
    )
    _judge(fence, stored and bytes.fromhex(stored).decode(errors="replace"), mark)
    raise OldSnapshotError(_OLD_SNAPSHOT)


def _judge(fence: Fence, issuer: str | None, mark: str | None) -> None:
    if issuer is not None and issuer != fence.issuer:
        raise ForeignTokenError(str(fence.issuer), issuer) from None
    if mark is not None and int(mark) > fence.token:
        raise StaleTokenError(fence.token, int(mark)) from None


def _fences(tokens: Tokens, issuer: str | None) -> list[Fence]:
    """Returns the tokens with their issuers, in the order in which all languages raise them."""
    fences = []
    for fence in _flatten(tokens):
        if fence.issuer is None and issuer is None:
            raise MissingIssuerError("issuer", "the token has none, and the guard assumes none")
        fences.append(fence if fence.issuer else replace(fence, issuer=issuer))
    if not fences:
        raise InvalidArgumentError("tokens", "must not be empty")
    # The order of code points is also that of UTF-8 bytes.
    fences.sort(key=lambda fence: fence.resource)
    return [fence for fence, _duplicates in groupby(fences)]


def _flatten(tokens: Tokens) -> Iterator[Fence]:
    if isinstance(tokens, Mapping):
        tokens = tokens.values()
    for item in tokens if isinstance(tokens, Iterable) else [tokens]:
        if isinstance(item, ExclusiveFences):
            yield from item.fences()
        else:
            yield item if isinstance(item, Fence) else to_fence(item, "tokens")


def to_fence(lease: Token, field: str) -> Fence:
    refuse_exclusive(field, lease)
    try:
        return Fence(token=lease.token, resource=lease.resource, issuer=lease.issuer or None)
    except AttributeError:
        reason = f"must be leases or fences, not {type(lease).__name__}"
        raise InvalidArgumentError(field, reason) from None


def _check_table(table: object) -> None:
    if not isinstance(table, str):
        raise InvalidArgumentError("table", f"must be a str, not {type(table).__name__}")
    _quote_table(table, "postgresql")


@lru_cache(maxsize=64)
def _quote_table(table: str, dialect: str) -> str:
    quote = "`" if dialect == "mysql" else '"'
    return ".".join(quote_name("table", part, quote) for part in table_parts(table))
