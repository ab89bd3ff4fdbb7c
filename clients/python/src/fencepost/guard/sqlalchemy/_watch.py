"""Listens to SQLAlchemy's events, and stops commits and writes that the guard does not cover.

The import adds the listeners for all sessions. Any listener slows each statement of its connection,
so a connection gets them only when the guard has seen it, or one of its sessions.
"""

import inspect
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.orm import Session, SessionTransaction, SessionTransactionOrigin
from sqlalchemy.pool import SingletonThreadPool, StaticPool

from .._block import ENDED_INSIDE, NEEDS_ROLLBACK, NOT_COMMITTED, is_read, is_write, refuse_write
from .._dialects import dialect_named
from .._drivers import has_lost_transaction
from .._errors import TransactionError
from .._marks import Marks
from .._replicas import is_replica, log_read, replica_error

Handle = Session | Connection

STAY_ON_PRIMARY = (
    "use the primary for the whole transaction, as `RoutingSession` in the Python library's README"
    " does"
)
_COMMIT_INSIDE = "a commit inside the block would leave its later writes unfenced; remove it"


class Call(NamedTuple):
    """The arguments of `fenced`."""

    marks: Marks
    bind: Engine | None
    unfenced: Collection[Engine] = ()


class Watch:
    """What the guard knows about one session or connection. It keeps neither of them alive."""

    def __init__(self) -> None:
        self.blocks: list[Call] = []
        # Whether a statement has failed since the outermost block began.
        self.has_failed = False
        # The engines that the calls of the last fenced transaction have listed in `unfenced`.
        self.unfenced: set[Engine] = set()
        self._refused: ref[object] | None = None
        # The connections with a raised mark, and the handle's transaction at that time.
        self._fenced: dict[ref[Connection], ref[object]] = {}

    def fence(self, handle: Handle, connection: Connection, unfenced: Collection[Engine]) -> None:
        now: ref[object] = ref(handle.get_transaction())
        self._fenced = {other: then for other, then in self._fenced.items() if then == now}
        self.unfenced = self.unfenced.union(unfenced) if self._fenced else set(unfenced)
        self._fenced[ref(connection)] = now
        if isinstance(handle, Session):  # It may have begun before the import.
            _on_begin(handle, None, connection)

    def fenced(self, handle: Handle) -> list[Connection]:
        alive = (connection for reference in self._fenced if (connection := reference()))
        return [connection for connection in alive if self.is_fenced(handle, connection)]

    def is_fenced(self, handle: Handle, connection: Connection) -> bool:
        return _is_current(self._fenced.get(ref(connection)), handle)

    def is_refused(self, handle: Handle) -> bool:
        return _is_current(self._refused, handle)

    def forbid_commit(self, handle: Handle) -> None:
        if transaction := handle.get_transaction():
            self._refused = ref(transaction)

    def refuse(self, handle: Handle, *, unlock: bool) -> None:
        """Keeps the handle's transaction from a commit. Unlock its marks if no rollback follows."""
        self.forbid_commit(handle)
        for connection in self.fenced(handle):
            if isinstance(handle, Session) and handle.bind is connection:
                # The connection may have its own transaction. That of a test must stay usable.
                watch_of(connection).forbid_commit(connection)
            # A database in memory would end with its connection.
            elif unlock and not isinstance(
                connection.engine.pool, SingletonThreadPool | StaticPool
            ):
                with suppress(Exception):
                    connection.connection.rollback()
                # All statements fail now, until the owner rolls back, also after a savepoint.
                with suppress(Exception):
                    connection.invalidate()


_watches: WeakKeyDictionary[Handle, Watch] = WeakKeyDictionary()
# An attribute of a connection with the sessions that have used it, and one of a session with its
# connections. Each transaction adds to them, and weak dictionaries would be slower.
_PARTNERS = "fencepost_partners"
# An attribute of a connection that has the listeners.
_IS_WATCHED = "fencepost_is_watched"
# The transactions that `begin_nested()` has begun, around its savepoint.
begun_by_savepoint: WeakSet[SessionTransaction] = WeakSet()


def watch_of(handle: Handle) -> Watch:
    if not (watch := _watches.get(handle)):
        watch = _watches[handle] = Watch()
        for connection in _partners(handle) if isinstance(handle, Session) else [handle]:
            _listen_to(connection)
    return watch


def _partners(handle: Handle) -> list[Any]:
    alive = (partner for each in vars(handle).get(_PARTNERS, ()) if (partner := each()) is not None)
    return [partner for partner in alive if not getattr(partner, "closed", False)]


def _add_partner(handle: Handle, partner: Handle) -> None:
    others = [ref(other) for other in _partners(handle) if other is not partner]
    setattr(handle, _PARTNERS, [*others, ref(partner)])


def _listen_to(connection: Connection) -> None:
    if getattr(connection, _IS_WATCHED, False):
        return
    setattr(connection, _IS_WATCHED, True)
    event.listen(connection, "commit", _on_commit)
    event.listen(connection, "before_cursor_execute", _on_statement, retval=True)


def _is_current(transaction: ref[object] | None, handle: Handle) -> bool:
    current = handle.get_transaction()
    return transaction is not None and current is not None and transaction() is current


def _watches_on(connection: Connection) -> Iterator[tuple[Handle, Watch]]:
    for handle in connection, *_partners(connection):
        if watch := _watches.get(handle):
            yield handle, watch


@event.listens_for(Session, "after_begin")
def _on_begin(session: Session, _transaction: object, connection: Connection) -> None:
    _add_partner(connection, session)
    _add_partner(session, connection)
    if session in _watches:
        _listen_to(connection)


@event.listens_for(Session, "after_transaction_create")
def _on_transaction(_session: Session, transaction: SessionTransaction) -> None:
    if transaction.origin is SessionTransactionOrigin.BEGIN and not _is_called_by_begin():
        begun_by_savepoint.add(transaction)


def _is_called_by_begin() -> bool:
    """`begin()` and `begin_nested()` give the same origin and events. Only the call differs."""
    frame = inspect.currentframe()
    while frame and not (frame.f_code.co_name == "begin" and "nested" in frame.f_code.co_varnames):
        frame = frame.f_back
    return frame is not None and not frame.f_locals["nested"]


@event.listens_for(Session, "before_commit")
def _on_session_commit(session: Session) -> None:
    watch = _watches.get(session)
    if watch and watch.is_refused(session):
        raise TransactionError(NEEDS_ROLLBACK)
    if watch and watch.blocks and not session.in_nested_transaction():
        raise TransactionError(_COMMIT_INSIDE)


def _on_commit(connection: Connection) -> None:
    for handle, watch in _watches_on(connection):
        is_refused = watch.is_refused(handle)
        if not (is_refused or watch.blocks):
            continue
        if handle is connection or watch.is_fenced(handle, connection):
            watch.forbid_commit(handle)
            # SQLAlchemy sends no rollback after a commit that has failed.
            with suppress(Exception):
                connection.connection.rollback()
            raise TransactionError(NOT_COMMITTED if is_refused else _COMMIT_INSIDE)


def _on_statement(
    connection: Connection, _cursor: object, statement: str, parameters: object, *_: object
) -> tuple[str, object]:
    if hasattr(connection, _PARTNERS):
        _check_statement(connection, statement)
    return statement, parameters


def _check_statement(connection: Connection, statement: str) -> None:
    for handle, watch in _watches_on(connection):
        if handle is not connection and watch.is_refused(handle) and is_write(statement):
            raise TransactionError(NEEDS_ROLLBACK)
        if watch.is_fenced(handle, connection):
            continue
        engine = connection.engine
        if watch.blocks and not any(engine in block.unfenced for block in watch.blocks):
            if not watch.fenced(handle):
                raise TransactionError(ENDED_INSIDE)
            refuse_write(statement, engine)
        # No block is open during the guard's reload, or after `raise_mark`.
        if engine not in watch.unfenced and (fenced := watch.fenced(handle)) and is_read(statement):
            # The text of a URL hides its password, but not one in its query.
            name, pooled = str(engine.url).partition("?")[0], connection.connection
            if any(is_replica(pooled, engine.name, other.dialect.name) for other in fenced):
                raise replica_error(name, STAY_ON_PRIMARY)
            log_read(engine.url, name)


@event.listens_for(Engine, "handle_error")
def _on_error(context: ExceptionContext) -> None:
    connection = context.connection
    if connection is None or context.is_disconnect or connection.invalidated:
        return
    for handle, watch in _watches_on(connection):
        if watch.is_fenced(handle, connection):
            watch.has_failed = True
            dialect, pooled = dialect_named(connection.dialect.name), connection.connection
            # SQLAlchemy's wrapper makes aiomysql synchronous, but hides the state of aiosqlite.
            driver = pooled.driver_connection if dialect == "sqlite" else pooled.dbapi_connection
            if has_lost_transaction(driver, dialect):
                watch.forbid_commit(handle)
