"""The two forms of the guard, for a synchronous session or connection."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from sqlalchemy import Connection, Engine
from sqlalchemy.exc import DBAPIError, UnboundExecutionError
from sqlalchemy.orm import Session, SessionTransactionOrigin

from ..._errors import InvalidArgumentError
from .._block import ENDED_INSIDE, IN_SAVEPOINT, NO_TRANSACTION, NOT_COMMITTED, UNKNOWN_OWNER
from .._cursor import Row, Steps, as_texts, numbered, run
from .._dialects import dialect_named
from .._driver_errors import is_read_only
from .._drivers import autocommits
from .._errors import TransactionError
from .._locked_marks import record_locked
from ._attached import begin_period
from ._filters import expire_all
from ._reload import reload
from ._replaced import replacing_values
from ._watch import STAY_ON_PRIMARY, Call, Handle, Watch, begun_by_savepoint, watch_of

_UNSAVED = (
    "the session has unsaved changes to rows that it read before the mark was raised;"
    " change them after the call"
)
_BEGUN_BY_SAVEPOINT = (
    "`begin_nested()` has begun the session's transaction, and does not commit it; put"
    " `with session.begin()` around both, or call `raise_mark` and commit it yourself"
)
_ROUTED_TO_REPLICA = (
    f"the session's `get_bind` has sent the mark to a read-only database; {STAY_ON_PRIMARY}"
)
_AUTOCOMMIT = "the connection commits each statement; use another isolation level than AUTOCOMMIT"


@contextmanager
def block(handle: Handle, call: Call) -> Iterator[Handle]:
    watch = watch_of(handle)
    joins = bool(watch.blocks) or _has_owner(handle)
    was_open = handle.in_transaction()
    transaction = handle.get_transaction() or handle.begin()
    savepoint = handle.get_nested_transaction()
    if not joins:
        watch.has_failed = False
    try:
        try:
            connection = _raise(handle, watch, call)
        except BaseException:
            watch.refuse(handle, unlock=joins)
            raise
        on_connection = connection.get_transaction()
        watch.blocks.append(call)
        try:
            try:
                yield handle
            finally:
                # A rollback has undone the mark, but not the writes that came after it.
                has_ended = (
                    handle.get_transaction() is not transaction
                    or connection.get_transaction() not in (None, on_connection)
                    or (savepoint is not None and not _is_open(savepoint, handle))
                )
                if has_ended:
                    watch.refuse(handle, unlock=joins)
            if has_ended:
                raise TransactionError(ENDED_INSIDE)
            if not joins:
                _check_before_commit(handle, watch, connection)
            if isinstance(handle, Session) and not watch.is_refused(handle):
                handle.flush()
        finally:
            watch.blocks.pop()
        if not joins:
            handle.commit()
    except BaseException:
        if not joins:
            with suppress(Exception):
                handle.rollback()
            if was_open:
                # The writes before the block are lost, so the later ones must not commit alone.
                if not handle.in_transaction():
                    handle.begin()
                watch.forbid_commit(handle)
        raise


def raise_only(handle: Handle, make_call: Callable[[], Call]) -> None:
    if not handle.in_transaction():
        raise TransactionError(NO_TRANSACTION)
    watch = watch_of(handle)
    try:
        if handle.in_nested_transaction():
            raise TransactionError(IN_SAVEPOINT)
        _raise(handle, watch, make_call())
    except BaseException:
        watch.refuse(handle, unlock=True)
        raise


def _is_open(savepoint: Any, handle: Handle) -> bool:
    # After a failed flush, a session's savepoint is inactive, and takes no writes until its end.
    return bool(savepoint.is_active or handle.get_nested_transaction() is savepoint)


def _has_owner(handle: Handle) -> bool:
    """Returns whether the application has begun the transaction, and will also end it."""
    if isinstance(handle, Session):
        transaction = handle.get_transaction()
        if transaction and transaction.origin is not SessionTransactionOrigin.AUTOBEGIN:
            if transaction in begun_by_savepoint and not _is_in_with_block(handle):
                raise TransactionError(_BEGUN_BY_SAVEPOINT)
            return True
        if not handle.in_nested_transaction():
            return False
    elif handle.get_transaction() is None:
        return False
    elif _is_in_with_block(handle):  # A connection does not record who has begun its transaction.
        return True
    raise TransactionError(UNKNOWN_OWNER)


def _is_in_with_block(handle: Handle) -> bool:
    """Returns whether a `with` will end the transaction."""
    manager = getattr(handle, "_trans_context_manager", None)
    while manager is not None and manager is not handle.get_transaction():
        manager = getattr(manager, "_outer_trans_ctx", None)
    return manager is not None


def _raise(handle: Handle, watch: Watch, call: Call) -> Connection:
    connection = _connection(handle, call.bind)
    dialect, pooled = dialect_named(connection.dialect.name), connection.connection
    # SQLAlchemy's wrapper has the setting of asyncpg, and the drivers have all others.
    driver: Any = pooled.dbapi_connection if dialect == "postgresql" else pooled.driver_connection
    # For SQLite, SQLAlchemy's manual suggests autocommit with an event that sends BEGIN.
    if not (dialect == "sqlite" and driver.in_transaction) and autocommits(driver, dialect):
        raise TransactionError(_AUTOCOMMIT)
    watch.fence(handle, connection, call.unfenced)
    try:
        run(call.marks.raise_all(_Executor(connection), dialect))
    except DBAPIError as error:
        if is_read_only(error) and _has_own_routing(handle):
            raise TransactionError(_ROUTED_TO_REPLICA) from error
        raise
    record_locked(call.marks, connection.get_nested_transaction() or connection.get_transaction())
    # If an enclosing block has raised the same marks, the session has read its rows after that.
    if isinstance(handle, Session) and not any(
        outer.bind is call.bind and outer.marks.rows() >= call.marks.rows()
        for outer in watch.blocks
    ):
        if handle.deleted or any(handle.is_modified(row) for row in handle.dirty):
            raise TransactionError(_UNSAVED)
        begin_period(handle)
        # Asynchronous code cannot load on access, and neither can code after the session's end.
        with replacing_values(handle):
            if connection.dialect.is_async or not handle.expire_on_commit:
                reload(handle)
            else:
                expire_all(handle)
    return connection


def _has_own_routing(handle: Handle) -> bool:
    return isinstance(handle, Session) and type(handle).get_bind is not Session.get_bind


def _connection(handle: Handle, bind: Engine | None) -> Connection:
    if isinstance(handle, Connection):
        if bind is not None:
            raise InvalidArgumentError("bind", "is only for a session")
        return handle
    try:
        return handle.connection(bind_arguments={"bind": bind} if bind else None)
    except UnboundExecutionError:
        raise InvalidArgumentError("bind", "is needed: the session has no default engine") from None


def _check_before_commit(handle: Handle, watch: Watch, connection: Connection) -> None:
    # A session is inactive after a failed flush.
    if watch.is_refused(handle) or connection.invalidated or not getattr(handle, "is_active", True):
        raise TransactionError(NOT_COMMITTED)
    if watch.has_failed and connection.dialect.name == "postgresql":
        # Unless a savepoint has undone the failure, the COMMIT would roll back without an error.
        try:
            connection.exec_driver_sql("SELECT 1").close()
        except DBAPIError as error:
            raise TransactionError(NOT_COMMITTED) from error


class _Executor:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def count(self, update: str, parameters: Sequence[object]) -> Steps[int | None]:
        count: int = yield self._execute(update, parameters).rowcount
        return count

    def rows(self, select: str, parameters: Sequence[object]) -> Steps[list[Row]]:
        rows = yield self._execute(select, parameters).all()
        return [as_texts(row) for row in rows]

    def _execute(self, statement: str, parameters: Sequence[object]) -> Any:
        style = self._connection.dialect.paramstyle
        if style == "numeric_dollar":
            statement = numbered(statement, "$")
        elif style in ("format", "pyformat"):
            statement = statement.replace("?", "%s")
        return self._connection.exec_driver_sql(statement, tuple(parameters))
