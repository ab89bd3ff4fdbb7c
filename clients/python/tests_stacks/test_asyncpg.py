import asyncio
from contextlib import closing, nullcontext, suppress

import asyncpg
import pytest
from support import fence, only

from fencepost import InvalidArgumentError
from fencepost.guard import (
    RESOURCE_OF_TOKEN,
    StaleTokenError,
    TransactionError,
    WSGIFencingMiddleware,
    dbapi,
)
from fencepost.guard.asyncpg import araise_mark, fenced

pytestmark = [pytest.mark.anyio, only("postgresql")]


@pytest.fixture
async def pool(db):
    async with asyncpg.create_pool(db.url(), min_size=1, max_size=1) as pool:
        yield pool


@pytest.fixture
async def connection(db):
    connection = await asyncpg.connect(db.url())
    yield connection
    await connection.close()


async def insert(target, tokens, entry):
    async with fenced(target, tokens) as connection:
        await connection.execute("INSERT INTO entries VALUES ($1)", entry)


async def test_wrong_use(pool):
    with pytest.raises(TransactionError, match="async with"), fenced(pool, fence(5)):
        pass
    with pytest.raises(TransactionError, match="needs a transaction"):
        await araise_mark(pool, fence(5))
    with pytest.raises(InvalidArgumentError, match="connection"):
        fenced(None, fence(5))


async def test_block_sends_one_more_statement(connection):
    queries = []
    with connection.query_logger(lambda record: queries.append(record.query.split()[0])):
        await insert(connection, fence(5), 1)
        await asyncio.sleep(0)
    assert queries == ["BEGIN;", "INSERT", "INSERT", "COMMIT"]


@pytest.mark.parametrize("knows_internals", [True, False])
async def test_swallowed_error_fails_the_block(db, connection, monkeypatch, knows_internals):
    class Opaque:
        def __init__(self, connection):
            inner = asyncpg.transaction.Transaction(connection, None, False, False)
            self.start, self.commit, self.rollback = inner.start, inner.commit, inner.rollback

    async def swallow():
        async with fenced(connection, fence(6)):
            with suppress(asyncpg.PostgresError):
                await connection.execute("SELECT 1 / 0")

    if not knows_internals:
        monkeypatch.setattr(asyncpg.Connection, "transaction", lambda self: Opaque(self))
    with pytest.raises(TransactionError, match="not committed"):
        await swallow()
    await insert(connection, fence(5), 1)
    with pytest.raises(StaleTokenError):
        await insert(connection, fence(4), 2)
    assert (db.entries(), connection.is_in_transaction()) == ([1], False)


async def test_refusal_in_a_savepoint_ends_the_transaction_and_gets_409(db, connection):
    async def nest():
        async with connection.transaction():
            await insert(connection, fence(4), 2)

    db.deposit(fence(5))
    transaction = connection.transaction()
    await transaction.start()
    await connection.execute("INSERT INTO entries VALUES (1)")
    with pytest.raises(asyncpg.PostgresError) as caught:
        await nest()
    with pytest.raises(TransactionError, match="not committed"):
        await transaction.commit()
    assert db.entries() == []

    def app(*_):
        raise caught.value

    statuses = []
    WSGIFencingMiddleware(app, resource_of=RESOURCE_OF_TOKEN)(
        {"REQUEST_METHOD": "GET"}, lambda status, _: statuses.append(status)
    )
    assert statuses == ["409 Conflict"]


async def write(connection, entry):
    await connection.execute("INSERT INTO entries VALUES ($1)", entry)


async def refuse(connection):
    with pytest.raises(StaleTokenError):
        await araise_mark(connection, fence(4))


async def refuse_twice(connection):
    await refuse(connection)
    with pytest.raises(TransactionError, match="rollback"):
        await araise_mark(connection, fence(5))


async def refuse_and_write(connection):
    await refuse(connection)
    with pytest.raises(asyncpg.ReadOnlySQLTransactionError):
        await write(connection, 2)


async def refuse_in_savepoint(connection):
    with pytest.raises(asyncpg.InvalidSavepointSpecificationError):
        async with connection.transaction():
            await araise_mark(connection, fence(4))


@pytest.mark.parametrize("step", [refuse, refuse_twice, refuse_and_write, refuse_in_savepoint])
@pytest.mark.parametrize("writes", [True, False])
async def test_commit_after_a_refusal_fails_only_if_writes_are_lost(db, pool, step, writes):
    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="not committed") if writes else nullcontext():
        async with pool.acquire() as connection, connection.transaction():
            await araise_mark(connection, fence(1, "valid"))
            if writes:
                await write(connection, 1)
            await step(connection)
    await insert(pool, fence(5), 3)
    assert (db.entries(), db.marks()) == ([3], [5])


async def test_commit_in_sql_fails_after_a_refusal(db, connection):
    db.deposit(fence(5))
    await connection.execute("BEGIN; INSERT INTO entries VALUES (1)")
    await refuse(connection)
    with pytest.raises(asyncpg.DataError, match="has undone the writes"):
        await connection.execute("COMMIT")
    assert not connection.is_in_transaction()


async def test_swallowed_refusal_fails_the_enclosing_block(db, pool):
    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="not committed"):
        async with fenced(pool, fence(1, "valid")) as connection:
            await refuse(connection)


async def test_commit_fails_if_a_write_has_overtaken_the_mark(db, connection):
    async def forget_to_wait():
        async with connection.transaction():
            tasks.append(asyncio.create_task(araise_mark(connection, fence(4))))
            await write(connection, 1)

    db.deposit(fence(5))
    tasks = []
    with pytest.raises(TransactionError, match="not committed"):
        await forget_to_wait()
    with pytest.raises(asyncpg.InterfaceError, match="another operation"):
        await tasks[0]
    await insert(connection, fence(5), 2)
    assert db.entries() == [2]


@pytest.mark.parametrize("target", ["pool", "connection"])
async def test_cancellation_leaves_no_transaction(db, pool, connection, target):
    target = pool if target == "pool" else connection
    with closing(db.connect()) as holder, dbapi.fenced(holder, fence(5)):
        task = asyncio.create_task(insert(target, fence(9), 1))
        await asyncio.to_thread(db.wait_for_waiter)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    # This one is cancelled at its first wait, which on a connection is that for BEGIN.
    task = asyncio.create_task(insert(target, fence(9), 2))
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await insert(target, fence(6), 3)
    assert db.entries() == [3]
