"""Listens to SQLAlchemy's events, and stops commits and writes that the guard does not cover.

The listeners for all sessions and engines are added once, because adding them to each session would
cost as much as the guard's statement. They change nothing for transactions that are not fenced.
"""

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from weakref import WeakKeyDictionary, WeakSet, ref

from sqlalchemy import Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.pool import SingletonThreadPool, StaticPool

from .._block import NOT_COMMITTED, refuse_write
from .._dialects import dialect_named
from .._driver_errors import has_rolled_back
from .._errors import TransactionError

Handle = Session | Connection

_COMMIT_INSIDE = "a commit inside the block would leave its later writes unfenced; remove it"


class Watch:
    """What the guard knows about one session or connection. It keeps neither of them alive."""

    def __init__(self) -> None:
        # For each open block, the other engines that it may write to.
        self.blocks: list[Collection[Engine]] = []
        # Whether a statement has failed since the outermost block began.
        self.has_failed = False
        self._refused: WeakSet[object] = WeakSet()
        # The connections with a raised mark, and the handle's transaction at that time.
        self._fenced: WeakKeyDictionary[Connection, ref[object]] = WeakKeyDictionary()
        self._watched: WeakSet[Connection] = WeakSet()

    @contextmanager
    def block(self, unfenced: Collection[Engine]) -> Iterator[None]:
        if not self.blocks:
            self.has_failed = False
        self.blocks.append(unfenced)
        try:
            yield
        finally:
            self.blocks.pop()

    def fence(self, handle: Handle, connection: Connection) -> None:
        self._fenced[connection] = ref(handle.get_transaction())
        _handles[connection] = ref(handle)
        if isinstance(handle, Session):
            for other in _connections(handle):
                self.watch_writes(handle, other)

    def is_refused(self, handle: Handle) -> bool:
        return handle.get_transaction() in self._refused

    def forbid_commit(self, handle: Handle) -> None:
        if transaction := handle.get_transaction():
            self._refused.add(transaction)

    def refuse(self, handle: Handle, *, unlock: bool) -> None:
        """Keeps the handle's transaction from a commit. Unlock its marks if no rollback follows."""
        self.forbid_commit(handle)
        for connection in list(self._fenced):
            if not self.is_fenced(handle, connection):
                continue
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

    def watch_writes(self, session: Session, connection: Connection) -> None:
        if self.is_fenced(session, connection) or connection in self._watched:
            return
        self._watched.add(connection)
        handle = ref(session)

        def check(connection: Connection, _cursor: object, statement: str, *_: object) -> None:
            session, engine = handle(), connection.engine
            if session is None or not self.blocks or self.is_fenced(session, connection):
                return
            if not any(engine in unfenced for unfenced in self.blocks):
                refuse_write(statement, engine)

        event.listen(connection, "before_cursor_execute", check)

    def is_fenced(self, handle: Handle, connection: Connection) -> bool:
        transaction = self._fenced.get(connection, lambda: None)()
        return transaction is not None and transaction is handle.get_transaction()


_watches: WeakKeyDictionary[Handle, Watch] = WeakKeyDictionary()
_handles: WeakKeyDictionary[Connection, ref[Handle]] = WeakKeyDictionary()
_begun: WeakKeyDictionary[SessionTransaction, list[ref[Connection]]] = WeakKeyDictionary()


def watch_of(handle: Handle) -> Watch:
    if handle not in _watches:
        _watches[handle] = Watch()
        if isinstance(handle, Connection):
            event.listen(handle, "commit", _on_connection_commit)
    return _watches[handle]


def dialect_of(connection: Connection) -> str:
    return dialect_named(connection.dialect.name)


def _connections(session: Session) -> list[Connection]:
    transaction = session.get_transaction()
    begun = _begun.get(transaction, []) if transaction else []
    return [connection for reference in begun if (connection := reference())]


def _on_connection_commit(connection: Connection) -> None:
    watch = _watches[connection]
    is_refused = watch.is_refused(connection)
    if is_refused or watch.blocks:
        watch.forbid_commit(connection)
        # SQLAlchemy sends no rollback after a commit that has failed.
        with suppress(Exception):
            connection.connection.rollback()
        raise TransactionError(NOT_COMMITTED if is_refused else _COMMIT_INSIDE)


@event.listens_for(Session, "before_commit")
def _on_session_commit(session: Session) -> None:
    watch = _watches.get(session)
    if watch and watch.is_refused(session):
        raise TransactionError(NOT_COMMITTED)
    if watch and watch.blocks and not session.in_nested_transaction():
        raise TransactionError(_COMMIT_INSIDE)


@event.listens_for(Session, "after_begin")
def _on_begin(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    if transaction.parent is None:
        begun = _begun.setdefault(transaction, [])
        begun.append(ref(connection))
        # The first connection is the fenced one, or `Watch.fence` finds it.
        if len(begun) > 1 and (watch := _watches.get(session)):
            watch.watch_writes(session, connection)


@event.listens_for(Engine, "handle_error")
def _on_error(context: ExceptionContext) -> None:
    connection = context.connection
    handle = connection and _handles.get(connection, lambda: None)()
    if connection is None or handle is None or context.is_disconnect or connection.invalidated:
        return
    watch = _watches[handle]
    watch.has_failed = True
    if watch.is_fenced(handle, connection) and has_rolled_back(
        context.original_exception, dialect_of(connection), connection.connection.driver_connection
    ):
        watch.forbid_commit(handle)
