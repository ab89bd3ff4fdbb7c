"""Fenced transactions for connections of psycopg, psycopg2, PyMySQL, mysqlclient and sqlite3."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress

from ._abort import abort
from ._block import IN_SAVEPOINT, IS_ASYNC, IS_SYNC, NO_TRANSACTION, Block
from ._cursor import Session, arun, run
from ._drivers import Driver, Psycopg, driver_of
from ._errors import TransactionError
from ._marks import TABLE, Marks, Tokens

__all__ = ["araise_mark", "fenced", "raise_mark"]


# The ids of the connections whose transaction a block has begun. Some have no weak references.
_owned: set[int] = set()


def fenced[C](
    connection: C, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> Block[C]:
    """Returns a block that begins or joins a transaction, and first raises the marks of `tokens`.

    Args:
        connection: With psycopg's `AsyncConnection`, enter the block with `async with`.
        tokens: A lease, an `ExclusiveLease`, a `Fence`, the group of `hold_all`, or a list.
        table: The table of marks: its name, or "schema.name".
        issuer: The only issuer to accept. It is assumed for a token without one.
    """
    marks = Marks(tokens, table, issuer)
    if driver_of(connection).is_async:
        return Block(_ablock(connection, marks))
    return Block(_block(connection, marks))


def raise_mark(
    connection: object, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> None:
    """Fences the rest of a transaction that you commit. The arguments are those of `fenced`."""
    driver = driver_of(connection)
    if driver.is_async:
        raise TransactionError(IS_ASYNC)
    _require_transaction(driver)
    with _aborting(driver):
        if driver.in_savepoint():
            raise TransactionError(IN_SAVEPOINT)
        _raise(driver, Marks(tokens, table, issuer))


async def araise_mark(
    connection: object, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> None:
    """`raise_mark` for psycopg's `AsyncConnection`."""
    driver = driver_of(connection)
    if not driver.is_async:
        raise TransactionError(IS_SYNC)
    _require_transaction(driver)
    async with _aaborting(driver):
        if driver.in_savepoint():
            raise TransactionError(IN_SAVEPOINT)
        await _araise(driver, Marks(tokens, table, issuer))


def _require_transaction(driver: Driver) -> None:
    # Without autocommit, the guard's statement begins the transaction.
    if driver.autocommits() and not driver.in_transaction():
        raise TransactionError(NO_TRANSACTION)


@contextmanager
def _block[C](connection: C, marks: Marks) -> Iterator[C]:
    driver = driver_of(connection)
    if id(connection) in _owned or driver.has_owner():
        with _aborting(driver):
            _raise(driver, marks)
        yield connection
        driver.check_still_open()
        return
    # An error also undoes the writes before the block, so the later ones must not commit alone.
    takes_over = isinstance(driver, Psycopg) and driver.in_transaction()
    _owned.add(id(connection))
    try:
        with _aborting(driver) if takes_over else nullcontext(), driver.transaction():
            _raise(driver, marks)
            yield connection
    finally:
        _owned.discard(id(connection))


@asynccontextmanager
async def _ablock[C](connection: C, marks: Marks) -> AsyncIterator[C]:
    driver = Psycopg(connection)
    if driver.has_owner():
        async with _aaborting(driver):
            await _araise(driver, marks)
        yield connection
        driver.check_still_open()
        return
    takes_over = driver.in_transaction()
    async with _aaborting(driver) if takes_over else nullcontext(), driver.atransaction():
        await _araise(driver, marks)
        yield connection


def _raise(driver: Driver, marks: Marks) -> None:
    with closing(driver.connection.cursor()) as cursor:
        run(marks.raise_all(Session(cursor, driver.dialect), driver.dialect))


async def _araise(driver: Driver, marks: Marks) -> None:
    async with driver.connection.cursor() as cursor:
        await arun(marks.raise_all(Session(cursor, driver.dialect), driver.dialect))


@contextmanager
def _aborting(driver: Driver) -> Iterator[None]:
    try:
        yield
    except BaseException:
        with suppress(Exception), closing(driver.connection.cursor()) as cursor:
            run(abort(Session(cursor, driver.dialect), driver.dialect, None))
        raise


@asynccontextmanager
async def _aaborting(driver: Driver) -> AsyncIterator[None]:
    try:
        yield
    except BaseException:
        with suppress(Exception):
            async with driver.connection.cursor() as cursor:
                await arun(abort(Session(cursor, driver.dialect), driver.dialect, None))
        raise
