"""Fenced transactions for connections of psycopg, psycopg2, PyMySQL, mysqlclient and sqlite3."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress

from ._abort import Abort, is_owned, owning
from ._block import IN_SAVEPOINT, IS_ASYNC, IS_SYNC, NO_TRANSACTION, Block
from ._cursor import Session, arun, run
from ._drivers import Driver, Psycopg, driver_of
from ._earlier_writes import EarlierWrites
from ._errors import TransactionError
from ._marks import TABLE, Marks, Tokens

__all__ = ["araise_mark", "fenced", "raise_mark"]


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
    with _aborting(driver) as abort:
        abort.marks = marks = Marks(tokens, table, issuer)
        if driver.in_savepoint():
            raise TransactionError(IN_SAVEPOINT)
        _raise(driver, marks, abort.question())


async def araise_mark(
    connection: object, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> None:
    """`raise_mark` for psycopg's `AsyncConnection`."""
    driver = driver_of(connection)
    if not (isinstance(driver, Psycopg) and driver.is_async):
        raise TransactionError(IS_SYNC)
    _require_transaction(driver)
    async with _aaborting(driver) as abort:
        abort.marks = marks = Marks(tokens, table, issuer)
        if driver.in_savepoint():
            raise TransactionError(IN_SAVEPOINT)
        await _araise(driver, marks, abort.question())


def _require_transaction(driver: Driver) -> None:
    # Without autocommit, the guard's statement begins the transaction.
    if driver.autocommits() and not driver.in_transaction():
        raise TransactionError(NO_TRANSACTION)


@contextmanager
def _block[C](connection: C, marks: Marks) -> Iterator[C]:
    driver = driver_of(connection)
    if is_owned(connection) or driver.has_owner():
        with _aborting(driver, marks) as abort:
            _raise(driver, marks, abort.question())
        yield connection
        driver.check_still_open()
        return
    # An error also undoes the writes before the block, so the later ones must not commit alone.
    aborting = _aborting(driver, marks) if driver.takes_over() else nullcontext()
    with aborting, driver.transaction(), owning(connection):
        _raise(driver, marks)
        yield connection


@asynccontextmanager
async def _ablock[C](connection: C, marks: Marks) -> AsyncIterator[C]:
    driver = Psycopg(connection)
    if driver.has_owner():
        async with _aaborting(driver, marks) as abort:
            await _araise(driver, marks, abort.question())
        yield connection
        driver.check_still_open()
        return
    aborting = _aaborting(driver, marks) if driver.takes_over() else nullcontext()
    async with aborting, driver.atransaction():
        with owning(connection):
            await _araise(driver, marks)
            yield connection


def _raise(driver: Driver, marks: Marks, earlier: EarlierWrites | None = None) -> None:
    with closing(driver.connection.cursor()) as cursor:
        run(marks.raise_all(Session(cursor, driver.dialect), driver.dialect, earlier))


async def _araise(driver: Driver, marks: Marks, earlier: EarlierWrites | None = None) -> None:
    async with driver.connection.cursor() as cursor:
        await arun(marks.raise_all(Session(cursor, driver.dialect), driver.dialect, earlier))


@contextmanager
def _aborting(driver: Driver, marks: Marks | None = None) -> Iterator[Abort]:
    abort = Abort(driver.connection, marks, driver.has_written)
    try:
        yield abort
    except BaseException as error:
        abort.fail_enclosing_block()
        with suppress(Exception):
            driver.abort(abort)
        abort.explain(error)
        raise


@asynccontextmanager
async def _aaborting(driver: Psycopg, marks: Marks | None = None) -> AsyncIterator[Abort]:
    abort = Abort(driver.connection, marks, driver.has_written)
    try:
        yield abort
    except BaseException as error:
        abort.fail_enclosing_block()
        with suppress(Exception):
            await driver.aabort(abort)
        abort.explain(error)
        raise
