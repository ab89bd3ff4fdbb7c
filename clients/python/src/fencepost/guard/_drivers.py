"""How each DB-API driver shows and aborts a transaction, and begins one for a block."""

import re
import warnings
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterator
from contextlib import (
    AbstractContextManager,
    asynccontextmanager,
    closing,
    contextmanager,
    suppress,
)
from functools import cache, lru_cache, partial
from typing import Any

from .._errors import InvalidArgumentError
from . import _abort, _sqlite_abort
from ._abort import Abort
from ._block import ENDED_INSIDE, NEEDS_ROLLBACK, NOT_COMMITTED, UNKNOWN_OWNER
from ._commit_hooks import hook_mysql, hook_psycopg
from ._cursor import Session, Steps, arun, run
from ._driver_errors import MYSQL_IN_TRANSACTION, MYSQL_NO_VARIABLE, code_of, is_missing_savepoint
from ._errors import TransactionError

# The states of a transaction in libpq.
_IDLE = 0
IN_ERROR = 3
_UNKNOWN = 4


def autocommits(connection: Any, dialect: str) -> bool:
    """Returns whether the driver begins no transactions. An unknown driver counts as such."""
    if dialect == "sqlite":
        # In sqlite3, True or False overrides the isolation level.
        mode = getattr(connection, "autocommit", None)
        return mode if isinstance(mode, bool) else connection.isolation_level is None
    if hasattr(connection, "get_autocommit"):
        return bool(connection.get_autocommit())
    return bool(getattr(connection, "autocommit", True))


def has_lost_transaction(connection: Any, dialect: str) -> bool:
    """Returns whether an error has ended the transaction, so that later statements begin another.

    PostgreSQL refuses the later statements. In MySQL, it depends on the error and on settings.
    """
    if dialect == "postgresql":
        return False
    with suppress(Exception):
        return not (_MySql if dialect == "mysql" else _Sqlite)(connection).in_transaction()
    return True


class Driver(ABC):
    dialect: str
    is_async = False

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    @abstractmethod
    def in_transaction(self) -> bool: ...

    @abstractmethod
    def transaction(self) -> AbstractContextManager[None]:
        """Commits at its end, or rolls back and raises an error."""

    @abstractmethod
    def abort(self, abort: Abort) -> None:
        """Replaces the transaction, as `_abort.py` describes."""

    def has_written(self) -> bool | None:
        """Returns whether the transaction has written, or None if that takes a round trip."""
        return None

    def takes_over(self) -> bool:
        """Returns whether a block without an owner would also end earlier statements."""
        return False

    def autocommits(self) -> bool:
        return autocommits(self.connection, self.dialect)

    def in_savepoint(self) -> bool:
        return False

    def has_owner(self) -> bool:
        """Returns whether the application has begun a transaction, which it will also end."""
        if not self.in_transaction():
            return False
        if not self.autocommits():
            raise TransactionError(UNKNOWN_OWNER)
        return True

    def check_still_open(self) -> None:
        """Raises an error if the transaction that a block has joined has ended."""
        if not self.in_transaction():
            raise TransactionError(ENDED_INSIDE)

    def _execute(self, statement: str) -> None:
        with closing(self.connection.cursor()) as cursor:
            cursor.execute(statement)

    @contextmanager
    def _watched_transaction(self) -> Iterator[None]:
        """A transaction with a savepoint, which disappears if anything else ends it."""
        try:
            self._execute("SAVEPOINT fencepost")
            yield
            try:
                self._execute("RELEASE SAVEPOINT fencepost")
            except Exception as error:
                if is_missing_savepoint(error):
                    raise TransactionError(ENDED_INSIDE) from None
                raise
            self.connection.commit()
        except BaseException:
            try:
                self._roll_back()
            except Exception:
                # For example, a cursor has unread rows. A later commit would keep the writes.
                with suppress(Exception):
                    self.connection.close()
            raise

    def _roll_back(self) -> None:
        self.connection.rollback()


class _Postgres(Driver):
    dialect = "postgresql"

    @abstractmethod
    def _status(self) -> int: ...

    def in_transaction(self) -> bool:
        return self._status() != _IDLE

    def has_written(self) -> bool | None:
        return None if self.in_transaction() else False

    def check_still_open(self) -> None:
        # On a lost connection, psycopg's `transaction()` would end without an error.
        if self._status() == _UNKNOWN:
            raise TransactionError(NOT_COMMITTED)
        super().check_still_open()

    def _check_before_commit(self) -> None:
        status = self._status()
        # The COMMIT of a failed transaction rolls back without an error.
        if status in (IN_ERROR, _UNKNOWN):
            raise TransactionError(NOT_COMMITTED)
        if status == _IDLE:
            raise TransactionError(ENDED_INSIDE)


@cache
def _warn_of_hidden_savepoints() -> None:
    message = (
        "this psycopg has no `_num_transactions`, so `raise_mark` cannot refuse a nested"
        " transaction, whose rollback would undo the mark; update fencepost"
    )
    warnings.warn(message, RuntimeWarning, stacklevel=2)


class Psycopg(_Postgres):
    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self.is_async = hasattr(connection.__class__, "__aenter__")
        if connection.pgconn.pipeline_status:
            raise TransactionError("a pipeline hides the transaction; enter it after the guard")
        # The number of open `transaction()` blocks.
        self._depth: int | None = getattr(connection, "_num_transactions", None)
        if self._depth is None:
            _warn_of_hidden_savepoints()

    def _status(self) -> int:
        return int(self.connection.pgconn.transaction_status)

    def in_savepoint(self) -> bool:
        return (self._depth or 0) > 1

    def has_owner(self) -> bool:
        if self._depth is None or self.autocommits():
            return super().has_owner()
        # A `transaction()` that fails to begin would forbid rollback() from then on.
        if self._depth == 0 and self._status() == IN_ERROR:
            raise TransactionError(NEEDS_ROLLBACK)
        return self._depth > 0

    def takes_over(self) -> bool:
        return self.in_transaction()

    def abort(self, abort: Abort) -> None:
        with closing(self.connection.cursor()) as cursor:
            run(self._abort_steps(abort, cursor))

    async def aabort(self, abort: Abort) -> None:
        async with self.connection.cursor() as cursor:
            await arun(self._abort_steps(abort, cursor))

    def _abort_steps(self, abort: Abort, cursor: Any) -> Steps[None]:
        if abort.earlier.exist is None and not self.in_transaction():  # A commit has failed.
            abort.earlier.exist = True
        if abort.earlier.exist is not False:
            # This comes first, because the commit of another task may be waiting.
            hook_psycopg(self.connection, abort.earlier)
        # The names that `transaction()` chooses.
        savepoints = [f"_pg3_{level + 1}" for level in range(self._depth or 0)]
        run_script = partial(cursor.execute, prepare=False, binary=False)
        return abort.in_postgres(Session(cursor, self.dialect), run_script, savepoints)

    @contextmanager
    def transaction(self) -> Iterator[None]:
        is_finished, takes_over = False, self.takes_over()
        try:
            # This forbids commit() and rollback(). In an implicit transaction, it is a savepoint.
            with self.connection.transaction():
                yield
                self._check_before_commit()
                is_finished = True
            if not is_finished:  # It has swallowed psycopg.Rollback.
                raise TransactionError(NOT_COMMITTED)
            if self.in_transaction():
                self.connection.commit()
        except BaseException:
            if not takes_over:  # Otherwise, the abort must see the earlier writes.
                with suppress(Exception):
                    self.connection.rollback()
            raise

    @asynccontextmanager
    async def atransaction(self) -> AsyncIterator[None]:
        is_finished, takes_over = False, self.takes_over()
        try:
            async with self.connection.transaction():
                yield
                self._check_before_commit()
                is_finished = True
            if not is_finished:
                raise TransactionError(NOT_COMMITTED)
            await self.connection.commit()
        except BaseException:
            if not takes_over:
                with suppress(Exception):
                    await self.connection.rollback()
            raise


class _Psycopg2(_Postgres):
    def _status(self) -> int:
        return int(self.connection.get_transaction_status())

    def abort(self, abort: Abort) -> None:
        with closing(self.connection.cursor()) as cursor:
            run(abort.in_postgres(Session(cursor, self.dialect), cursor.execute))

    @contextmanager
    def transaction(self) -> Iterator[None]:
        connection, autocommit = self.connection, self.autocommits()
        if autocommit:
            connection.autocommit = False
        try:
            # Without tpc_prepare, this is a plain transaction that forbids commit() and rollback().
            connection.tpc_begin("fencepost")
            yield
            self._check_before_commit()
            connection.tpc_commit()
        except BaseException:
            # After a failed commit, only the end of another such transaction allows them again.
            with suppress(Exception):
                connection.tpc_begin("fencepost")
            with suppress(Exception):
                connection.tpc_rollback()
            raise
        finally:
            if autocommit and not connection.closed:
                connection.autocommit = True


class _MySql(Driver):
    dialect = "mysql"

    def in_transaction(self) -> bool:
        # Neither driver knows this after a query, and only MariaDB has a variable for it.
        names = ["transaction_read_only", "tx_read_only"]
        # MariaDB before 11.1 has only the second name. A proxy may report another server's version.
        version = getattr(self.connection, "get_server_info", str)()
        if re.search(r"\b(10\.\d+|11\.0)\.\d+.*MariaDB", str(version)):
            names.reverse()
        try:
            return self._refuses_setting(names[0])
        except Exception as error:
            if code_of(error) != MYSQL_NO_VARIABLE:
                raise
        return self._refuses_setting(names[1])

    def abort(self, abort: Abort) -> None:
        # An ordinary account cannot ask whether the transaction has written, so it may have.
        hook_mysql(self.connection)
        with closing(self.connection.cursor()) as cursor:
            run(_abort.abort(Session(cursor, self.dialect), self.dialect, has_written=None))

    def _refuses_setting(self, name: str) -> bool:
        """Gives the next transaction the session's value, which fails inside a transaction."""
        try:
            self._execute(f"SET @@{name} = @@{name}")
        except Exception as error:
            if code_of(error) == MYSQL_IN_TRANSACTION:
                return True
            raise
        return False

    @contextmanager
    def transaction(self) -> Iterator[None]:
        # With autocommit, the writes after a commit inside the block could not be undone.
        autocommit = self.autocommits()
        self.connection.autocommit(False)
        try:
            with self._watched_transaction():
                yield
        finally:
            with suppress(Exception):  # The connection is lost.
                self.connection.autocommit(autocommit)


class _Sqlite(Driver):
    dialect = "sqlite"

    def in_transaction(self) -> bool:
        return bool(self.connection.in_transaction)

    def has_owner(self) -> bool:
        # With autocommit=False, the driver begins all transactions, and one is always open.
        return getattr(self.connection, "autocommit", None) is not False and super().has_owner()

    def has_written(self) -> bool:
        return _sqlite_abort.has_written(self.connection)

    def takes_over(self) -> bool:
        return self.has_written()

    def abort(self, abort: Abort) -> None:
        _sqlite_abort.abort_sqlite(self.connection, abort.earlier.exist)

    @contextmanager
    def transaction(self) -> Iterator[None]:
        # With a level, the writes after a commit inside the block begin another transaction.
        has_no_level = self.connection.isolation_level is None
        if has_no_level:
            self.connection.isolation_level = "DEFERRED"
        try:
            # An outermost savepoint takes the place of BEGIN and COMMIT.
            with self._watched_transaction():
                yield
        finally:
            if has_no_level:
                with suppress(Exception):  # The connection is closed.
                    self.connection.isolation_level = None

    def _roll_back(self) -> None:
        self.connection.rollback()
        if self.autocommits() and self.in_transaction():  # With autocommit=True, that did nothing.
            self._execute("ROLLBACK")


_DRIVERS: dict[str, type[Driver]] = {
    "psycopg": Psycopg,
    "psycopg2": _Psycopg2,
    "pymysql": _MySql,
    "MySQLdb": _MySql,
    "sqlite3": _Sqlite,
}


def driver_of(connection: object) -> Driver:
    # Unlike `type`, this sees through the proxies of tracers.
    kind: type = connection.__class__
    return _driver_for(kind)(connection)


@lru_cache(maxsize=16)
def _driver_for(kind: type) -> type[Driver]:
    for base in kind.__mro__:
        driver = _DRIVERS.get(base.__module__.partition(".")[0])
        if driver and hasattr(kind, "commit"):
            return driver
    reason = f"must be a connection of {', '.join(_DRIVERS)}, not {kind.__name__}"
    raise InvalidArgumentError("connection", reason)
