"""Fenced transactions for asyncpg."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

import asyncpg

from .._errors import InvalidArgumentError
from ._abort import Abort, owning
from ._block import ENDED_INSIDE, NO_TRANSACTION, NOT_COMMITTED, Block
from ._commit_hooks import hook_asyncpg
from ._cursor import Row, Steps, arun, numbered
from ._errors import TransactionError
from ._marks import TABLE, Marks, Tokens

__all__ = ["araise_mark", "fenced"]

_DIALECT = "postgresql"


def fenced(
    connection: Any, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> Block["asyncpg.Connection[Any]"]:
    """Returns a block that begins or joins a transaction, and first raises the marks of `tokens`.

    Args:
        connection: A connection, or a pool. `async with` returns the connection of the transaction.
        tokens: A lease, an `ExclusiveLease`, a `Fence`, the group of `hold_all`, or a list.
        table: The table of marks: its name, or "schema.name".
        issuer: The only issuer to accept. It is assumed for a token without one.
    """
    marks = Marks(tokens, table, issuer)
    block = _pooled_block if _is_pool(connection) else _block
    return Block(block(connection, marks))


async def araise_mark(
    connection: Any, tokens: Tokens, *, table: str = TABLE, issuer: str | None = None
) -> None:
    """Fences the rest of a transaction that you commit. The arguments are those of `fenced`."""
    if _is_pool(connection) or not connection.is_in_transaction():
        raise TransactionError(NO_TRANSACTION)
    async with _aborting(connection) as abort:
        abort.marks = marks = Marks(tokens, table, issuer)
        await arun(marks.raise_all(_Executor(connection), _DIALECT, abort.question()))


def _is_pool(connection: object) -> bool:
    if not isinstance(connection, asyncpg.Connection | asyncpg.Pool):
        reason = f"must be a connection or a pool of asyncpg, not {type(connection).__name__}"
        raise InvalidArgumentError("connection", reason)
    return isinstance(connection, asyncpg.Pool)


@asynccontextmanager
async def _pooled_block(pool: Any, marks: Marks) -> AsyncIterator[Any]:
    async with pool.acquire() as connection, _block(connection, marks):
        yield connection


@asynccontextmanager
async def _block(connection: Any, marks: Marks) -> AsyncIterator[Any]:
    # asyncpg begins no transaction by itself, so an open one has an owner.
    if connection.is_in_transaction():
        async with _aborting(connection, marks) as abort:
            await arun(marks.raise_all(_Executor(connection), _DIALECT, abort.question()))
        yield connection
        _require_open(connection)
        return
    async with _transaction(connection):
        with owning(connection):
            await arun(marks.raise_all(_Executor(connection), _DIALECT))
            yield connection
        _require_open(connection)


def _require_open(connection: Any) -> None:
    if not connection.is_in_transaction():
        raise TransactionError(ENDED_INSIDE)


@asynccontextmanager
async def _transaction(connection: Any) -> AsyncIterator[None]:
    """Like asyncpg's own, but raises an error if PostgreSQL answers the COMMIT with a rollback."""
    transaction = connection.transaction()
    # Only asyncpg's object lets the block nest transactions, but it discards that answer.
    owner: Any = getattr(transaction, "_connection", None)

    def detach() -> bool:
        is_attached = getattr(owner, "_top_xact", None) is transaction
        if is_attached:
            owner._top_xact = None
        return is_attached

    try:
        await transaction.start()
        yield
        if detach():
            answer = await connection.execute("COMMIT")
        else:
            answer = await connection.execute("COMMIT AND CHAIN")
            await transaction.commit()
    except BaseException:
        # After a cancelled BEGIN, the object refuses to roll back.
        with suppress(Exception):
            await (connection.execute("ROLLBACK") if detach() else transaction.rollback())
        raise
    if answer != "COMMIT":
        raise TransactionError(NOT_COMMITTED)


@asynccontextmanager
async def _aborting(connection: Any, marks: Marks | None = None) -> AsyncIterator[Abort]:
    abort = Abort(connection, marks, has_written=lambda: None)
    try:
        yield abort
    except BaseException as error:
        abort.fail_enclosing_block()
        with suppress(Exception):
            hook_asyncpg(connection, abort.earlier)
            await arun(abort.in_postgres(_Executor(connection), connection.execute))
        abort.explain(error)
        raise


class _Executor:
    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def count(self, update: str, parameters: Sequence[object]) -> Steps[int | None]:
        status = yield self._connection.execute(numbered(update, "$"), *parameters)
        return int(status.removeprefix("INSERT 0 ")) if status.startswith("INSERT 0 ") else None

    def rows(self, select: str, parameters: Sequence[object]) -> Steps[list[Row]]:
        records = yield self._connection.fetch(numbered(select, "$"), *parameters)
        return [list(record) for record in records]
