"""Keeps `atomic` from reporting success for a fenced transaction that has lost its writes.

If the program catches an error that has ended the transaction, the outermost `atomic` rolls back
and raises nothing. For a fenced transaction, it raises `TransactionError` instead, unless there
was nothing to lose, or the program has asked for the rollback with `set_rollback`.

The writes may precede the first fence, so those of every `atomic` block are noted.
"""

import re
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any

from django.db import transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.utils import CursorWrapper

from .._block import _COMMENTS, is_write
from .._drivers import IN_ERROR
from .._errors import TransactionError
from ._commits import current_part, parts_of
from ._hooks import Method, wrap

_LOST = (
    "the transaction was not committed, because a refusal or an error has undone its writes or"
    " `on_commit` callbacks; let that error leave `atomic`, or call `set_rollback(True)`"
)
# Any other statement counts as a write, and so does a WITH that contains one.
_STORES_NOTHING = re.compile(
    _COMMENTS + r"(?:\(|(?:SELECT|WITH|VALUES|TABLE|SHOW|EXPLAIN|PRAGMA"
    r"|SET(?!\s+STATEMENT)|SAVEPOINT|RELEASE|ROLLBACK)\b)",
    re.IGNORECASE,
)
# Django's rollback flag stops neither COPY nor the driver's own cursors. They get a transaction
# that Django will roll back.
_REPLACE = {
    "postgresql": "SET TRANSACTION READ ONLY",
    "mysql": "START TRANSACTION READ ONLY",
    "sqlite": "BEGIN",
}


@dataclass(slots=True)
class _FencedTransaction:
    # The length of `atomic_blocks` directly inside the block that commits the transaction.
    depth: int
    # The error after which the guard or the database has rolled the transaction back.
    ended_by: BaseException | None = None
    had_work_at_end: bool = False
    is_rollback_wanted: bool = False


class MarkCallback:
    """An `on_commit` callback. Django drops it when a commit or rollback unlocks the mark."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def __call__(self) -> None:
        pass

    @property
    def is_active(self) -> bool:
        return any(self in entry for entry in self._connection.run_on_commit)


def install() -> None:
    wrap(transaction.Atomic, "__exit__", _exit)
    wrap(BaseDatabaseWrapper, "set_rollback", _set_rollback)
    # An `atomic` that was entered before the import ends without `_exit`.
    for name in "commit", "rollback", "connect":
        wrap(BaseDatabaseWrapper, name, _forgetting)
    # An execute wrapper would miss `callproc`, and stay visible on every connection.
    wrap(CursorWrapper, "execute", _noting_writes)
    for name in "executemany", "callproc":
        wrap(CursorWrapper, name, _noting_calls)


def blocks_of_tests(connection: Any) -> int:
    """Returns how many `atomic` blocks a TestCase has opened. The guard acts as without them."""
    return sum(getattr(block, "_from_testcase", False) for block in connection.atomic_blocks)


def has_failed(connection: Any) -> bool:
    """Returns whether Django or PostgreSQL would roll back without an error, instead of commit."""
    is_postgres = connection.vendor == "postgresql"
    return bool(
        connection.needs_rollback
        or connection.closed_in_transaction
        or (is_postgres and connection.connection.info.transaction_status == IN_ERROR)
    )


def protect(connection: Any) -> _FencedTransaction:
    """Counts the open transaction as fenced, until it ends."""
    depth = min(len(connection.atomic_blocks), blocks_of_tests(connection) + 1)
    fenced = _fenced_on(connection)
    if fenced is None or (fenced.depth != depth and fenced.ended_by is None):
        fenced = connection.fencepost_transaction = _FencedTransaction(depth)
    return fenced


def is_protected(connection: Any) -> bool:
    return _fenced_on(connection) is not None


def note_end(connection: Any, error: BaseException) -> None:
    """Stops all further statements of a transaction that is rolled back because of this error."""
    fenced = protect(connection)
    if fenced.ended_by is None:
        fenced.ended_by, fenced.had_work_at_end = error, _has_work(connection, fenced)
    connection.needs_rollback = True


def roll_back(connection: Any, error: BaseException) -> None:
    """Ends the caller's transaction at once, which unlocks its marks."""
    has_ended = protect(connection).ended_by is not None
    note_end(connection, error)
    if has_ended:
        return
    with suppress(Exception):
        if tests := blocks_of_tests(connection):
            connection.needs_rollback = False  # Django would refuse the statement.
            connection.savepoint_rollback(connection.savepoint_ids[tests - 1])
        else:
            connection.connection.rollback()
            with closing(connection.connection.cursor()) as cursor:
                cursor.execute(_REPLACE[connection.vendor])
    connection.needs_rollback = True


def _fenced_on(connection: Any) -> _FencedTransaction | None:
    fenced: _FencedTransaction | None = vars(connection).get("fencepost_transaction")
    return fenced


def _has_work(connection: Any, fenced: _FencedTransaction) -> bool:
    """Returns whether the transaction has writes, or callbacks of the program for its commit."""
    parts, callbacks = parts_of(connection), connection.run_on_commit
    if fenced.depth > 1:  # In a TestCase, a savepoint stands for the transaction.
        sid = connection.savepoint_ids[fenced.depth - 2]
        start = next((at for at, part in enumerate(parts) if part.savepoint == sid), 0)
        parts, callbacks = parts[start:], [entry for entry in callbacks if sid in entry[0]]
    return any(part.has_writes for part in parts) or not all(
        isinstance(callback, MarkCallback) for _, callback, _ in callbacks
    )


def _exit(leave: Method) -> Method:
    def wrapper(self: Any, exc_type: Any, exc_value: Any, traceback: Any) -> Any:
        connection: Any = transaction.get_connection(self.using)
        fenced = _fenced_on(connection)
        if fenced is None:
            return leave(self, exc_type, exc_value, traceback)
        if len(connection.atomic_blocks) > fenced.depth:
            try:
                return leave(self, exc_type, exc_value, traceback)
            finally:  # The end of a nested block may clear this flag.
                connection.needs_rollback |= fenced.ended_by is not None
        connection.fencepost_transaction = None
        is_lost = exc_type is None and _loses_work(connection, fenced)
        if is_lost:  # After PostgreSQL's silent rollback, Django would run the callbacks.
            connection.needs_rollback = True
        result = leave(self, exc_type, exc_value, traceback)
        if is_lost:
            raise TransactionError(_LOST) from fenced.ended_by
        return result

    return wrapper


def _loses_work(connection: Any, fenced: _FencedTransaction) -> bool:
    if fenced.is_rollback_wanted or not has_failed(connection):
        return False
    # `close` forgets what the transaction had done.
    is_unknown = connection.closed_in_transaction
    return bool(fenced.had_work_at_end or is_unknown or _has_work(connection, fenced))


def _set_rollback(set_rollback: Method) -> Method:
    def wrapper(self: Any, rollback: bool) -> None:
        set_rollback(self, rollback)
        if fenced := _fenced_on(self):
            # In a nested block with a savepoint, the program gives up only that block's writes.
            if not any(block.savepoint for block in self.atomic_blocks[fenced.depth :]):
                fenced.is_rollback_wanted = rollback
            # No savepoint is left to which the program could have recovered.
            self.needs_rollback = rollback or fenced.ended_by is not None

    return wrapper


def _forgetting(end: Method) -> Method:
    def wrapper(self: Any) -> None:
        end(self)
        self.fencepost_transaction = None

    return wrapper


def _noting_writes(execute: Method) -> Method:
    def wrapper(self: Any, sql: Any, *arguments: Any, **options: Any) -> Any:
        result = execute(self, sql, *arguments, **options)
        if self.db.in_atomic_block and not (part := current_part(self.db)).has_writes:
            part.has_writes = _may_write(sql, self.cursor)
        return result

    return wrapper


def _may_write(sql: Any, cursor: Any) -> bool:
    if hasattr(sql, "as_string"):  # From `psycopg.sql`.
        with suppress(Exception):
            sql = sql.as_string(cursor)
    if not isinstance(sql, str) or not _STORES_NOTHING.match(sql):
        return True
    return is_write(sql) or any(map(is_write, sql.split(";")[1:]))


def _noting_calls(call: Method) -> Method:
    """Such a call runs several statements, so it may have written even if it fails."""

    def wrapper(self: Any, *arguments: Any, **options: Any) -> Any:
        if self.db.in_atomic_block and not self.db.needs_rollback:
            current_part(self.db).has_writes = True
        return call(self, *arguments, **options)

    return wrapper
