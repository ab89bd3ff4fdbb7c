"""What the owner of a transaction sees if it catches the guard's error, and then commits."""

# The tests take the fixtures of `test_dbapi` as arguments.
# ruff: noqa: F811

import asyncio
from contextlib import closing, nullcontext, suppress

import psycopg
import pytest
import wrapt
from support import fence, only
from test_dbapi import (
    assert_is_as_before,
    autocommit,  # noqa: F401
    begin,
    connection,  # noqa: F401
    drivers,
    execute,
    insert,
)

from fencepost import FencepostError
from fencepost.guard import ForeignTokenError, MissingTableError, StaleTokenError, TransactionError
from fencepost.guard.dbapi import araise_mark, fenced, raise_mark


@pytest.fixture(autouse=True)
def newer_holder(db):
    db.deposit(fence(5))


def commit(connection, autocommit):
    # With autocommit, psycopg2 does not know of the transaction.
    is_psycopg2 = type(connection).__module__.startswith("psycopg2")
    execute(connection, "COMMIT") if autocommit and is_psycopg2 else connection.commit()


def failing_commit(connection):
    reasons = "not committed|has undone the writes|FOREIGN KEY"
    return pytest.raises((TransactionError, connection.Error), match=reasons)


def stale(connection):
    with pytest.raises(StaleTokenError):
        raise_mark(connection, fence(4))


def stale_in_group(connection):
    with pytest.raises(StaleTokenError):
        raise_mark(connection, [fence(1, "a"), fence(4)])


def foreign(connection):
    """The guard refuses this one without a statement."""
    with pytest.raises(ForeignTokenError):
        raise_mark(connection, fence(5), issuer="other")


def twice(connection):
    stale(connection)
    with pytest.raises((TransactionError, connection.Error)):
        raise_mark(connection, fence(5))
    foreign(connection)


def missing_table(connection):
    with pytest.raises(MissingTableError):
        raise_mark(connection, fence(5), table="missing")


@drivers()
@pytest.mark.parametrize("failure", [stale, stale_in_group, foreign, twice, missing_table])
def test_commit_fails_if_writes_were_undone(db, connection, autocommit, failure):
    begin(connection, autocommit)
    insert(connection, 1)
    failure(connection)
    with failing_commit(connection):
        commit(connection, autocommit)
    connection.rollback()
    assert (db.entries(), db.marks()) == ([], [5])
    assert_is_as_before(db, connection, autocommit)


@drivers("psycopg", "pymysql", "mysqlclient", "sqlite3")
def test_commit_also_fails_after_a_later_write(db, connection, autocommit):
    begin(connection, autocommit)
    insert(connection, 1)
    stale(wrapt.ObjectProxy(connection))
    with pytest.raises(connection.Error):
        insert(connection, 2)
    with failing_commit(connection):
        connection.commit()
    connection.rollback()
    assert db.entries() == []


@drivers("psycopg", "psycopg2", "sqlite3")
@pytest.mark.parametrize("failure", [stale, stale_in_group, foreign, twice])
@pytest.mark.parametrize("reads", [True, False])
def test_commit_succeeds_if_nothing_was_written(db, connection, autocommit, failure, reads):
    begin(connection, autocommit)
    if reads:
        execute(connection, "SELECT * FROM accounts WHERE id = 1")
    failure(connection)
    with pytest.raises(connection.Error):
        insert(connection, 1)
    commit(connection, autocommit)
    assert (db.entries(), db.marks()) == ([], [5])
    assert_is_as_before(db, connection, autocommit)


@drivers()
@pytest.mark.parametrize("in_sql", [True, False])
def test_rollback_leaves_a_clean_connection(db, connection, driver, autocommit, in_sql):
    attributes = set(getattr(connection, "__dict__", ()))
    begin(connection, autocommit)
    insert(connection, 1)
    twice(connection)
    # psycopg2 knows only of the transactions that it begins and ends itself.
    if autocommit if driver == "psycopg2" else in_sql:
        execute(connection, "ROLLBACK")
    else:
        connection.rollback()
    begin(connection, autocommit)
    insert(connection, 2)
    commit(connection, autocommit)
    assert db.entries() == [2]
    assert not {"commit", "rollback", "_exec_command"} & (
        set(getattr(connection, "__dict__", ())) - attributes
    )


@drivers()
def test_swallowed_refusal_fails_the_enclosing_block(db, connection, autocommit):
    with pytest.raises(TransactionError, match="not committed"), fenced(connection, fence(1, "a")):
        stale(connection)
    assert db.marks() == [5]
    assert_is_as_before(db, connection, autocommit)


@drivers("psycopg")
@pytest.mark.parametrize("names", [[None], [None, None], ["mine"], [None, "mine"]], ids=str)
@pytest.mark.parametrize("writes", [True, False])
def test_refusal_that_is_caught_outside_a_nested_transaction(
    db, connection, autocommit, names, writes
):
    def nest(names):
        with connection.transaction(names[0]):
            if names[1:]:
                return nest(names[1:])
            with fenced(connection, fence(4)):
                return None

    with failing_commit(connection) if writes else nullcontext(), connection.transaction():
        with connection.transaction(), fenced(connection, fence(1, "a")):
            if writes:
                insert(connection, 1)
        with pytest.raises(StaleTokenError):
            nest(names)
    assert (db.entries(), db.marks()) == ([], [5])
    assert_is_as_before(db, connection, autocommit)


@drivers("psycopg")
@pytest.mark.parametrize("autocommit", [False])
@pytest.mark.parametrize("token", [4, 5], ids=["refusal", "own error"])
@pytest.mark.parametrize("writes", [True, False])
def test_commit_after_a_failed_takeover(db, connection, autocommit, token, writes):
    def fail():
        with fenced(connection, fence(token)):
            insert(connection, 2)
            raise KeyError

    insert(connection, 1) if writes else execute(connection, "SELECT 1")
    with pytest.raises((StaleTokenError, KeyError)):
        fail()
    with failing_commit(connection) if writes else nullcontext():
        connection.commit()
    assert db.entries() == []
    assert_is_as_before(db, connection, autocommit)


@only("postgresql")
def test_abort_works_if_psycopg_prepares_each_statement(db):
    with closing(db.connect(prepare_threshold=0)) as connection:
        for _ in range(2):
            connection.execute("BEGIN")
            insert(connection, 1)
            stale(connection)
            with failing_commit(connection):
                connection.execute("COMMIT")


@only("postgresql")
def test_commit_in_a_pipeline_fails(db):
    with closing(db.connect()) as connection:
        connection.execute("BEGIN")
        insert(connection, 1)
        stale(connection)
        with failing_commit(connection), connection.pipeline():
            connection.commit()


@only("postgresql")
def test_refusal_does_not_wait_for_a_migration(db):
    with closing(db.connect()) as migration, closing(db.connect()) as connection:
        migration.execute("BEGIN; TRUNCATE entries")
        connection.execute("BEGIN; SET lock_timeout = '5s'")
        stale(connection)


@only("postgresql")
@pytest.mark.anyio
async def test_commit_cannot_overtake_the_refusal_of_another_task(db, autocommit):
    async def forget_to_wait():
        async with connection.transaction():
            tasks.append(asyncio.create_task(araise_mark(connection, fence(4))))
            # The task's statement is next, and the commit follows it.
            await connection.execute("INSERT INTO entries SELECT 1 FROM pg_sleep(0.2)")

    tasks = []
    async with await psycopg.AsyncConnection.connect(db.url(), autocommit=autocommit) as connection:
        with pytest.raises(TransactionError, match="not committed"):
            await forget_to_wait()
        with pytest.raises(StaleTokenError):
            await tasks[0]
        await connection.rollback()
    assert db.entries() == []


def test_refusal_is_an_error_of_the_database(db):
    errors = []

    class Cursor(wrapt.ObjectProxy):
        def execute(self, statement, *parameters):
            try:
                return self.__wrapped__.execute(statement, *parameters)
            except Exception:
                errors.append(statement)
                raise

    class Connection(wrapt.ObjectProxy):
        def cursor(self):
            return Cursor(self.__wrapped__.cursor())

    with (
        closing(db.connect()) as connection,
        suppress(FencepostError),
        fenced(Connection(connection), fence(4)),
    ):
        pass
    assert ["fencing_marks" in statement for statement in errors] == [True]
