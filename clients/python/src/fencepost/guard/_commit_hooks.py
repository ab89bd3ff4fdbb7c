"""Makes a driver's own commit fail after an abort has undone writes, where SQL cannot do that.

No statement fails a COMMIT in MySQL. PostgreSQL answers it with a silent rollback once a further
statement has failed, such as a later write, or a rollback to a savepoint whose name the guard
cannot learn. None of these drivers has a callback for a commit.

Each hook changes one object, and only from an abort until the end of that transaction.
"""

from collections.abc import Callable, Generator
from contextlib import closing
from typing import Any

from ._abort import WRITES_LOST
from ._block import NOT_COMMITTED
from ._driver_errors import is_missing_savepoint
from ._earlier_writes import EarlierWrites
from ._errors import TransactionError


def hook_mysql(connection: Any) -> None:
    """Overrides `commit` and `rollback` of a connection of PyMySQL or mysqlclient."""

    def rollback() -> None:
        _restore(connection, "commit")
        _restore(connection, "rollback")
        connection.rollback()

    def commit() -> None:
        try:
            with closing(connection.cursor()) as cursor:
                cursor.execute(f"RELEASE SAVEPOINT {WRITES_LOST}")
        except Exception as error:
            if not is_missing_savepoint(error):
                raise
        else:
            rollback()
            raise TransactionError(NOT_COMMITTED)
        # The owner has ended the replacement with SQL, so this is a later transaction.
        _restore(connection, "commit")
        _restore(connection, "rollback")
        connection.commit()

    _Override(connection, "commit", commit)
    _Override(connection, "rollback", rollback)


def hook_psycopg(connection: Any, earlier: EarlierWrites) -> None:
    """Overrides `_exec_command`, through which `commit()` and `transaction()` send COMMIT."""
    _restore(connection, "_exec_command")
    if not (send := getattr(connection, "_exec_command", None)):
        return

    def send_and_check(command: object, *more: Any, **named: Any) -> Generator[Any, Any, Any]:
        text = command if isinstance(command, bytes) else b""
        if text in (b"COMMIT", b"ROLLBACK") or text.startswith(b"BEGIN"):
            _restore(connection, "_exec_command")
        result = yield from send(command, *more, **named)
        is_undone = text == b"COMMIT" and getattr(result, "command_status", None) == b"ROLLBACK"
        if is_undone and earlier.exist is not False:
            raise TransactionError(NOT_COMMITTED)
        return result

    _Override(connection, "_exec_command", send_and_check)


def hook_asyncpg(connection: Any, earlier: EarlierWrites) -> None:
    """Puts a proxy between the outermost `transaction()` and its connection."""
    transaction = getattr(connection, "_top_xact", None)
    if transaction and (inner := getattr(transaction, "_connection", None)):
        transaction._connection = _AsyncpgProxy(inner, earlier)


class _AsyncpgProxy:
    def __init__(self, connection: Any, earlier: EarlierWrites) -> None:
        if type(connection) is _AsyncpgProxy:
            connection = connection._target
        vars(self).update(_target=connection, _earlier=earlier)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._target, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._target, name, value)

    async def execute(self, query: str) -> Any:
        # The abort itself may have failed, because another task was using the connection.
        if query.startswith("COMMIT") and self._earlier.exist is not False:
            await self._target.execute("ROLLBACK")
            raise TransactionError(NOT_COMMITTED)
        return await self._target.execute(query)


class _Override:
    """Takes the place of a method on one connection, until `_restore`."""

    def __init__(self, connection: object, name: str, function: Callable[..., Any]) -> None:
        _restore(connection, name)
        self._function = function
        # A tracer may have overridden the method in the same way.
        self.hidden = vars(connection).get(name)
        vars(connection)[name] = self

    def __call__(self, *arguments: object, **named: object) -> Any:
        return self._function(*arguments, **named)


def _restore(connection: object, name: str) -> None:
    attributes = vars(connection)  # mysqlclient forbids `delattr`.
    if isinstance(override := attributes.get(name), _Override):
        del attributes[name]
        if override.hidden:
            attributes[name] = override.hidden
