"""Each DB-API driver, with autocommit on and off."""

import asyncio
import sqlite3
from contextlib import closing, suppress

import MySQLdb.cursors
import psycopg
import psycopg2.extras
import pymysql
import pytest
import wrapt
from support import SERVERS, fence, only

from fencepost.guard import (
    MissingTableError,
    OldSnapshotError,
    StaleTokenError,
    TransactionError,
    create_table_sql,
)
from fencepost.guard.dbapi import araise_mark, fenced, raise_mark

DRIVERS = {
    "psycopg": "postgresql",
    "psycopg2": "postgresql",
    "pymysql": "mysql",
    "mysqlclient": "mysql",
    "sqlite3": "sqlite",
}


def drivers(*names):
    return pytest.mark.parametrize(
        ("driver", "dialect"), [(n, DRIVERS[n]) for n in names or DRIVERS]
    )


@pytest.fixture(params=[True, False], ids=["autocommit", "implicit"])
def autocommit(request):
    return request.param


@pytest.fixture
def connection(db, driver, autocommit):
    """Has unusual rows and settings, on which the guard must not depend."""
    mysql = {**SERVERS["mysql"], "database": db.name, "autocommit": autocommit, "charset": "latin1"}
    match driver:
        case "psycopg":
            options = {"row_factory": psycopg.rows.scalar_row, "cursor_factory": psycopg.RawCursor}
            connection = psycopg.connect(db.url(), autocommit=autocommit, **options)
        case "psycopg2":
            connection = psycopg2.connect(db.url(), cursor_factory=psycopg2.extras.RealDictCursor)
            connection.autocommit = autocommit
        case "pymysql":
            flag = pymysql.constants.CLIENT.FOUND_ROWS
            connection = pymysql.connect(
                **mysql, client_flag=flag, cursorclass=pymysql.cursors.SSDictCursor
            )
        case "mysqlclient":
            connection = MySQLdb.connect(**mysql)
        case "sqlite3":
            connection = sqlite3.connect(db.name, isolation_level=None if autocommit else "")
    yield connection
    with suppress(MySQLdb.Error):  # It is closed.
        connection.close()


def execute(connection, statement):
    with closing(connection.cursor()) as cursor:
        cursor.execute(statement)
        return cursor.description and cursor.fetchall()


def insert(connection, entry):
    execute(connection, f"INSERT INTO entries VALUES ({entry})")


def begin(connection, autocommit):
    if autocommit:
        execute(connection, "BEGIN")


def commit(connection, autocommit):
    execute(connection, "COMMIT") if autocommit else connection.commit()


def assert_is_as_before(db, connection, autocommit):
    insert(connection, 99)
    assert (99 in db.entries()) == autocommit
    connection.commit()
    assert 99 in db.entries()


@drivers()
def test_verdicts(db, connection, autocommit):
    name, token = "\u00e9\U0001f512", 2**63 - 1
    db.deposit(fence(token, name))
    with (
        pytest.raises(StaleTokenError, match=f"least {token}$"),
        fenced(connection, fence(token - 1, name)),
    ):
        insert(connection, 1)
    with pytest.raises(MissingTableError), fenced(connection, fence(1), table="no.marks"):
        insert(connection, 2)
    with fenced(connection, fence(token, name)), fenced(connection, fence(1)):
        insert(connection, 3)
    assert (db.entries(), db.marks()) == ([3], [1, token])
    assert_is_as_before(db, connection, autocommit)


@drivers()
@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_writes_after_an_ending_inside_the_block_do_not_arrive(db, connection, autocommit, ending):
    def run():
        with fenced(connection, fence(5)):
            getattr(connection, ending)()
            insert(connection, 1)

    with pytest.raises((TransactionError, psycopg.ProgrammingError, psycopg2.ProgrammingError)):
        run()
    assert db.entries() == []
    assert_is_as_before(db, connection, autocommit)


@drivers()
def test_refusal_unlocks_the_mark_and_ends_the_transaction(db, connection, autocommit):
    db.deposit(fence(5))
    begin(connection, autocommit)
    insert(connection, 1)
    execute(connection, "SAVEPOINT s")
    with pytest.raises(StaleTokenError):
        raise_mark(connection, fence(4))
    db.deposit(fence(6))
    for statement in ["ROLLBACK TO s", "INSERT INTO entries VALUES (2)"]:
        with pytest.raises(connection.Error):
            execute(connection, statement)
    with suppress(TransactionError, connection.Error):
        commit(connection, autocommit)
    connection.rollback()
    assert db.entries() == []
    assert_is_as_before(db, connection, autocommit)


@drivers()
def test_mark_needs_a_transaction(db, connection, autocommit):
    if autocommit:
        with pytest.raises(TransactionError, match="needs a transaction"):
            raise_mark(connection, fence(5))
    begin(connection, autocommit)
    raise_mark(connection, fence(5))
    assert db.marks() == []
    commit(connection, autocommit)
    assert db.marks() == [5]


@drivers()
def test_block_in_an_open_transaction(db, connection, driver, autocommit):
    begin(connection, autocommit)
    insert(connection, 1)
    if not autocommit and driver != "psycopg":
        with pytest.raises(TransactionError, match="raise_mark"), fenced(connection, fence(5)):
            pass
        return
    with fenced(connection, fence(5)):
        insert(connection, 2)
    assert db.entries() == ([] if autocommit else [1, 2])
    commit(connection, autocommit)
    assert db.entries() == [1, 2]


@drivers("psycopg")
@pytest.mark.parametrize("autocommit", [False])
def test_connection_needs_a_rollback_after_a_failed_takeover(db, connection, autocommit):
    db.deposit(fence(5))
    insert(connection, 1)
    with pytest.raises(StaleTokenError), fenced(connection, fence(4)):
        pass
    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="rollback"), fenced(connection, fence(5)):
        pass
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        insert(connection, 2)
    with pytest.raises(TransactionError, match="rollback"), fenced(connection, fence(5)):
        pass
    connection.rollback()
    assert db.entries() == []
    assert_is_as_before(db, connection, autocommit)


@only("postgresql")
@pytest.mark.anyio
async def test_async_connection_needs_a_rollback_after_a_failed_takeover(db):
    db.deposit(fence(5))
    async with await psycopg.AsyncConnection.connect(db.url()) as connection:
        await connection.execute("INSERT INTO entries VALUES (1)")
        with pytest.raises(StaleTokenError):
            await fenced(connection, fence(4)).__aenter__()
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            await connection.execute("INSERT INTO entries VALUES (2)")
        with pytest.raises(TransactionError, match="not committed"):
            await connection.commit()
    assert db.entries() == []


@drivers("psycopg", "psycopg2")
def test_failed_transaction_and_failed_commit_are_errors(db, connection, autocommit):
    with pytest.raises(TransactionError), fenced(connection, fence(5)), suppress(connection.Error):
        execute(connection, "SELECT 1 / 0")
    db.run("CREATE TABLE late (id INT UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    with pytest.raises(connection.IntegrityError), fenced(connection, fence(5)):
        execute(connection, "INSERT INTO late VALUES (1), (1)")
    assert db.marks() == []
    assert_is_as_before(db, connection, autocommit)


@drivers("psycopg")
def test_rollback_and_pipeline_of_psycopg(db, connection):
    with pytest.raises(TransactionError, match="not committed"), fenced(connection, fence(5)):
        raise psycopg.Rollback
    with pytest.raises(TransactionError, match="pipeline"), connection.pipeline():
        raise_mark(connection, fence(5))
    with fenced(connection, fence(5)), connection.pipeline():
        insert(connection, 1)
    assert db.entries() == [1]


@drivers("pymysql", "mysqlclient")
def test_writes_after_a_swallowed_deadlock_do_not_arrive(db, connection):
    def run():
        with fenced(connection, fence(5)):
            db.lose_deadlock(lambda statement: execute(connection, statement))
            insert(connection, 1)

    with pytest.raises(TransactionError):
        run()
    assert db.entries() == []


@drivers("pymysql", "mysqlclient")
@pytest.mark.parametrize("server_checks", ["ON", "OFF"])
def test_old_snapshot(db, connection, autocommit, server_checks):
    execute(connection, f"SET innodb_snapshot_isolation = {server_checks}")
    db.deposit(fence(5))
    begin(connection, autocommit)
    execute(connection, "SELECT * FROM accounts")
    db.deposit(fence(5))
    with pytest.raises(OldSnapshotError):
        raise_mark(connection, fence(6))


@drivers("pymysql", "mysqlclient")
def test_guard_keeps_the_settings_of_the_next_transaction(db, connection):
    execute(connection, "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")
    with closing(db.connect()) as writer, fenced(connection, fence(5)):
        writer.begin()
        insert(writer, 1)
        assert execute(connection, "SELECT id FROM entries")
    execute(connection, "SET SESSION TRANSACTION READ ONLY")
    with pytest.raises(connection.Error, match="READ ONLY"), fenced(connection, fence(6)):
        pass


@drivers("mysqlclient")
def test_failed_rollback_leaves_no_transaction(db, connection):
    cursor = connection.cursor(MySQLdb.cursors.SSCursor)

    def run():
        with fenced(connection, fence(5)):
            insert(connection, 1)
            cursor.execute("SELECT * FROM accounts")  # Its unread rows block other statements.
            raise KeyError

    with pytest.raises(KeyError):
        run()
    with suppress(connection.Error):
        cursor.close()
    with suppress(connection.Error):
        connection.commit()
    assert db.entries() == []
    db.deposit(fence(4))


@drivers()
def test_connection_in_a_proxy_of_a_tracer(db, connection):
    traced = wrapt.ObjectProxy(connection)
    with fenced(traced, fence(5)):
        insert(traced, 1)
    assert db.entries() == [1]


@drivers("psycopg", "pymysql")
def test_table_in_another_schema(db, connection):
    table = f"{db.name}_schema.marks"
    db.run(f"CREATE SCHEMA {db.name}_schema", create_table_sql(db.dialect, table))
    with fenced(connection, fence(5), table=table):
        pass
    assert db.run(f"SELECT token FROM {table}") == [5]


@only("postgresql")
@pytest.mark.anyio
async def test_async_psycopg(db, autocommit):
    async with await psycopg.AsyncConnection.connect(db.url(), autocommit=autocommit) as connection:
        with pytest.raises(TransactionError, match="async with"), fenced(connection, fence(5)):
            pass
        with pytest.raises(TransactionError, match="araise_mark"):
            raise_mark(connection, fence(5))
        await connection.execute("SELECT 1")
        async with fenced(connection, fence(5)), fenced(connection, fence(5)):
            await connection.execute("INSERT INTO entries VALUES (1)")
        assert db.entries() == [1]

        async def swallow():
            async with connection.transaction():
                await connection.execute("INSERT INTO entries VALUES (2)")
                with pytest.raises(StaleTokenError):
                    await araise_mark(connection, fence(4))

        with pytest.raises(psycopg.DataError, match="has undone the writes"):
            await swallow()
        assert db.entries() == [1]

        async def wait():
            async with fenced(connection, fence(7)):
                pass

        with closing(db.connect()) as holder, fenced(holder, fence(6)):
            task = asyncio.create_task(wait())
            await asyncio.to_thread(db.wait_for_waiter)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
        assert db.marks() == [6]
