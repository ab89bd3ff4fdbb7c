"""Several marks in one step: the number of statements, and that each refusal stays the same."""

import asyncio
import os
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import asyncpg
import MySQLdb
import psycopg2
import pymysql
import pytest
from django.db import connection as django_connection
from django.db import transaction
from pymysql.constants.CLIENT import FOUND_ROWS
from sqlalchemy import NullPool
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from support import SERVERS, Database, fence, only

from fencepost import FencepostError
from fencepost.guard import (
    Fence,
    ForeignTokenError,
    OldSnapshotError,
    StaleTokenError,
    dbapi,
    django,
    sqlalchemy,
)
from fencepost.guard import asyncpg as asyncpg_guard

# aiomysql turns the warnings of the server into these.
pytestmark = pytest.mark.filterwarnings("error::pymysql.err.Warning")

# Runs an empty fenced transaction.
Stack = Callable[[Database, list[Fence]], None]


def group(size: int, token: int = 5) -> list[Fence]:
    return [fence(token, f"r{number:04}") for number in range(size)]


def with_dbapi(connect: Callable[[Database], Any], db: Database, fences: list[Fence]) -> None:
    with closing(connect(db)) as connection, dbapi.fenced(connection, fences):
        pass


def with_django(_: Database, fences: list[Fence]) -> None:
    with django.fenced(fences):
        pass


def with_sqlalchemy(db: Database, fences: list[Fence]) -> None:
    with Session(db.engine(poolclass=NullPool)) as session, sqlalchemy.fenced(session, fences):
        pass


def with_async_sqlalchemy(db: Database, fences: list[Fence]) -> None:
    async def run() -> None:
        engine = db.async_engine(poolclass=NullPool)
        async with AsyncSession(engine) as session, sqlalchemy.fenced(session, fences):
            pass

    asyncio.run(run())


def with_asyncpg(db: Database, fences: list[Fence]) -> None:
    async def run() -> None:
        connection = await asyncpg.connect(db.url())
        try:
            # Many applications have such a codec.
            await connection.set_type_codec("json", encoder=repr, decoder=str, schema="pg_catalog")
            async with asyncpg_guard.fenced(connection, fences):
                pass
        finally:
            await connection.close()

    asyncio.run(run())


def mysql(module: Any, **options: object) -> Stack:
    return partial(
        with_dbapi, lambda db: module.connect(**SERVERS["mysql"], database=db.name, **options)
    )


STATEMENTS = {"postgresql": 1, "mysql": 3}
# Each stack with its dialect.
STACKS: dict[str, tuple[Stack, str]] = {
    "psycopg": (partial(with_dbapi, Database.connect), "postgresql"),
    "psycopg2": (partial(with_dbapi, lambda db: psycopg2.connect(db.url())), "postgresql"),
    "asyncpg": (with_asyncpg, "postgresql"),
    "django-postgresql": (with_django, "postgresql"),
    "sqlalchemy-psycopg": (with_sqlalchemy, "postgresql"),
    "sqlalchemy-asyncpg": (with_async_sqlalchemy, "postgresql"),
    "pymysql": (mysql(pymysql, autocommit=True, charset="latin1", sql_mode=""), "mysql"),
    "pymysql-found-rows": (mysql(pymysql, autocommit=True, client_flag=FOUND_ROWS), "mysql"),
    "pymysql-implicit": (mysql(pymysql, cursorclass=pymysql.cursors.SSDictCursor), "mysql"),
    "mysqlclient": (mysql(MySQLdb, autocommit=True), "mysql"),
    "mysqlclient-implicit": (mysql(MySQLdb), "mysql"),
    "django-mysql": (with_django, "mysql"),
    "sqlalchemy-pymysql": (with_sqlalchemy, "mysql"),
    "sqlalchemy-aiomysql": (with_async_sqlalchemy, "mysql"),
}


def stacks(*names: str) -> pytest.MarkDecorator:
    cases = [pytest.param(name, STACKS[name][1], id=name) for name in names or STACKS]
    return pytest.mark.parametrize(("name", "dialect"), cases)


each_form = stacks("psycopg", "pymysql", "pymysql-found-rows", "sqlalchemy-pymysql")


@pytest.fixture
def run(name: str, db: Database, django_databases: None) -> Callable[[list[Fence]], None]:
    return partial(STACKS[name][0], db)


@pytest.fixture
def statements(db: Database) -> Iterator[Callable[[int], AbstractContextManager[None]]]:
    """Returns a block that checks how many statements for the marks the server receives."""
    if db.dialect == "postgresql":
        db.run(
            "CREATE TABLE statements ()",
            "CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql"
            " AS $$BEGIN INSERT INTO statements DEFAULT VALUES; RETURN NULL; END$$",
            "CREATE TRIGGER counted BEFORE INSERT ON fencing_marks EXECUTE FUNCTION counted()",
        )
        query = "SELECT COUNT(*) FROM statements"
    else:
        db.run("SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON")
        query = "SELECT COUNT(*) FROM mysql.general_log WHERE argument REGEXP '`fencing[_]marks`'"

    @contextmanager
    def expect(count: int) -> Iterator[None]:
        [before] = db.run(query)
        yield
        assert db.run(query) == [before + count]

    yield expect
    if db.dialect == "mysql":
        db.run("SET GLOBAL general_log = OFF", "TRUNCATE mysql.general_log")


@stacks()
def test_statements_do_not_depend_on_the_number_of_locks(
    db: Database, run: Any, statements: Any
) -> None:
    for size in (1, 10, 1000):
        for token in (size, size, size + 1):  # The first time, some marks are new.
            with statements(STATEMENTS[db.dialect]):
                run(group(size, token))
        assert db.marks() == [size + 1] * size


@stacks()
def test_each_name_keeps_its_own_exact_token(db: Database, run: Any) -> None:
    names = ["e", "E", "\u00e9", "1", "01", "NULL", "'\"`\\%s ? $1 :a {0} --", "\U0001f512" * 160]
    fences = [fence(2**63 - 1 - number, name) for number, name in enumerate(sorted(names))]
    run(fences[::-1])
    assert db.marks() == [each.token for each in fences]
    for each in fences:
        with pytest.raises(StaleTokenError, match=f"at least {each.token} "):
            run([fence(1, "another"), replace(each, token=each.token - 1)])


@each_form
def test_first_refusal_in_order_is_reported(db: Database, run: Any) -> None:
    run([fence(5, "a"), fence(6, "c"), fence(7, "d")])
    valid = [fence(9, "a"), fence(9, "b")]
    with pytest.raises(StaleTokenError, match=r"presented 2, required at least 6 \(resource c\)$"):
        run([Fence(token=9, resource="d", issuer="test"), fence(2, "c"), *valid])
    with pytest.raises(ForeignTokenError, match=r'issued by "test".* \(resource c\)$'):
        run([fence(2, "d"), Fence(token=9, resource="c", issuer="test"), *valid])
    assert db.marks() == [5, 6, 7]


@stacks("psycopg", "asyncpg", "pymysql", "django-mysql", "sqlalchemy-pymysql")
def test_refusal_is_not_taken_for_an_error_code(run: Any) -> None:
    run([fence(50_000, "1146")])
    for token in (1020, 1049, 1146, 1213, 1305, 1690, 40001):
        with pytest.raises(StaleTokenError):
            run([fence(token, "1146")])
    with pytest.raises(ForeignTokenError):
        run([Fence(token=1, resource="1146", issuer="42P01")])


@each_form
def test_duplicates_cost_nothing(dialect: str, run: Any, statements: Any) -> None:
    run(group(2))
    with statements(STATEMENTS[dialect]):
        run(group(2) * 3)


@each_form
def test_two_tokens_of_a_resource_are_presented_in_their_order(db: Database, run: Any) -> None:
    run([fence(5), fence(6), fence(8, "s")])
    for tokens in ([fence(7), fence(6)], [fence(6), fence(7), fence(6)]):
        with pytest.raises(StaleTokenError, match=r"presented 6, required at least 7$"):
            run(tokens)
    with pytest.raises(StaleTokenError, match=r"presented 1, required at least 8 \(resource s\)$"):
        run([fence(6), fence(7), fence(1, "s")])
    with pytest.raises(ForeignTokenError):
        run([fence(1, "new"), Fence(token=1, resource="new", issuer="test")])
    assert db.marks() == [6, 8]


@stacks("pymysql", "pymysql-implicit")
def test_large_group_is_split_to_fit_a_packet(db: Database, name: str, run: Any) -> None:
    padding, issuer = "\U0001f512" * 156, "\U0001f512" * 80
    fences = [Fence(token=5, resource=f"{n:04}{padding}", issuer=issuer) for n in range(2200)]
    db.run(f"SET GLOBAL max_allowed_packet = {4 << 20}")
    try:
        run(fences)
        with pytest.raises(StaleTokenError):
            run([*fences[:1001], replace(fences[1001], token=4)])
    finally:
        db.run("SET GLOBAL max_allowed_packet = DEFAULT")
    assert db.marks() == [5] * len(fences)


@stacks(
    "pymysql", "pymysql-found-rows", "django-mysql", "sqlalchemy-pymysql", "sqlalchemy-aiomysql"
)
@pytest.mark.parametrize(
    "change",
    [
        "ALTER TABLE fencing_marks ADD SYSTEM VERSIONING",
        "CREATE TRIGGER t BEFORE UPDATE ON fencing_marks FOR EACH ROW SET NEW.seen = OLD.seen + 1",
    ],
    ids=["versioning", "trigger"],
)
def test_marks_that_change_when_locked_are_refused(db: Database, run: Any, change: str) -> None:
    db.run("ALTER TABLE fencing_marks ADD seen INT NOT NULL DEFAULT 0", change)
    run(group(2))
    for tokens in (group(1, 6), group(2, 6), [*group(1, 6), fence(5, "new")]):
        with pytest.raises(FencepostError, match=r"trigger or system versioning.*fencing_marks"):
            run(tokens)
    assert db.marks() == [5, 5]


@stacks("pymysql", "pymysql-found-rows", "django-mysql", "sqlalchemy-aiomysql")
def test_own_triggers_and_an_automatic_timestamp_are_accepted(db: Database, run: Any) -> None:
    command = [os.environ["FENCEPOST_BINARY"], "guard", "sql", "--dialect=mariadb"]
    script = subprocess.check_output([*command, "--guard-table=fencing_marks"])
    server = [f"--{key}={value}" for key, value in SERVERS["mysql"].items()]
    subprocess.run(["mariadb", "--no-defaults", *server, db.name], input=script, check=True)
    db.run("ALTER TABLE fencing_marks ADD changed TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6)")
    for tokens in (group(1), group(2), group(1, 6), [*group(2, 7), *group(2, 8)]):
        run(tokens)
    assert db.marks() == [8, 8]


@only("mysql")
@pytest.mark.parametrize("newer", ["r0001", "r0002"], ids=["changed", "created"])
def test_group_notices_an_old_snapshot(db: Database, newer: str) -> None:
    db.deposit(group(2))
    with closing(db.connect(client_flag=FOUND_ROWS)) as connection:
        connection.begin()
        connection.cursor().execute("SELECT * FROM accounts")
        db.deposit(fence(5, newer))
        refused = pytest.raises(OldSnapshotError, match=rf"\(resource {newer}\)$")
        with refused, dbapi.fenced(connection, group(3, 6)):
            pass
        connection.cursor().execute("COMMIT")
    assert set(db.marks()) == {5}


@only("mysql")
@pytest.mark.usefixtures("django_databases")
@pytest.mark.parametrize(
    ("driver", "begin"), [(MySQLdb, "atomic"), (MySQLdb, "BEGIN"), (pymysql, "BEGIN")]
)
def test_django_notices_an_old_snapshot(
    db: Database, monkeypatch: pytest.MonkeyPatch, driver: Any, begin: str
) -> None:
    def connect(_: object) -> Any:
        return driver.connect(**SERVERS["mysql"], database=db.name)

    monkeypatch.setattr(django_connection, "get_new_connection", connect)
    django_connection.settings_dict["OPTIONS"] = {"isolation_level": "repeatable read"}
    db.deposit(fence(5))
    with transaction.atomic() if begin == "atomic" else django_connection.cursor():
        cursor = django_connection.cursor()
        if begin == "BEGIN":
            cursor.execute(begin)
        cursor.execute("SELECT * FROM accounts")
        db.deposit(fence(5))
        with pytest.raises(OldSnapshotError), django.fenced(fence(6)):
            pass


@stacks("pymysql", "mysqlclient", "sqlalchemy-pymysql")
@pytest.mark.parametrize("size", [1, 2])
def test_snapshot_that_a_trigger_takes_is_checked(db: Database, run: Any, size: int) -> None:
    db.run(
        "CREATE TRIGGER t BEFORE INSERT ON fencing_marks FOR EACH ROW"
        " SELECT COUNT(*) INTO @seen FROM entries"
    )
    db.deposit(group(size))
    with closing(db.connect()) as holder, ThreadPoolExecutor() as threads:
        with dbapi.fenced(holder, group(size)):
            waiter = threads.submit(run, group(size, 6))
            db.wait_for_waiter()
        with pytest.raises(OldSnapshotError):
            waiter.result()


@only("mysql")
@pytest.mark.parametrize("size", [1, 2])
def test_snapshot_that_begin_takes_is_checked(
    db: Database, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    def begin_with_snapshot(is_on: bool) -> None:
        autocommit(is_on)
        if not is_on:
            connection.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
            db.deposit(group(size))

    db.deposit(group(size))
    with closing(db.connect()) as connection:
        autocommit = connection.autocommit
        monkeypatch.setattr(connection, "autocommit", begin_with_snapshot)
        with pytest.raises(OldSnapshotError), dbapi.fenced(connection, group(size, 6)):
            pass


@only("mysql")
@pytest.mark.usefixtures("django_databases")
def test_django_does_not_trust_its_configured_isolation_level(db: Database) -> None:
    with django_connection.cursor() as cursor:
        cursor.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        cursor.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT")
    db.deposit(fence(5))
    with pytest.raises(OldSnapshotError), django.fenced(fence(6)):
        pass


@stacks(*(name for name in STACKS if STACKS[name][1] == "mysql"))
@pytest.mark.usefixtures("statements")
def test_no_savepoint_follows_the_mark(db: Database, run: Any) -> None:
    """With several primaries, MySQL can forget a rollback if the next statement is SAVEPOINT."""
    run(group(1))
    log = db.run("SELECT argument FROM mysql.general_log")
    mark = next(index for index, sql in enumerate(log) if "`fencing_marks`" in sql)
    assert not [sql for sql in log[mark:] if sql.startswith("SAVEPOINT")]


@only("mysql")
@pytest.mark.parametrize("size", [2, 1000])
def test_group_locks_no_other_mark_at_serializable(db: Database, size: int) -> None:
    db.deposit([*group(size), fence(5, "other")])
    with closing(db.connect()) as holder, closing(db.connect()) as connection:
        connection.cursor().execute("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        connection.cursor().execute("SET innodb_lock_wait_timeout = 1")
        with dbapi.fenced(holder, fence(5, "other")):
            connection.begin()
            dbapi.raise_mark(connection, group(size))


@only("postgresql", "mysql")
@pytest.mark.parametrize("joins", [False, True])
def test_group_locks_its_marks_in_order(db: Database, joins: bool) -> None:
    def raise_group() -> None:
        with closing(db.connect()) as connection:
            if joins:
                connection.cursor().execute("BEGIN")
            with dbapi.fenced(connection, group(12)[::-1]):
                pass

    db.deposit(group(12))
    with closing(db.connect()) as holder, ThreadPoolExecutor() as threads:
        # The holder raises one mark after the other.
        with dbapi.fenced(holder, group(12)[2]):
            waiter = threads.submit(raise_group)
            db.wait_for_waiter()
            for later in group(12)[3:]:
                dbapi.raise_mark(holder, later)
        waiter.result()


@only("mysql")
def test_refused_group_with_a_new_mark_causes_no_deadlock(db: Database) -> None:
    db.deposit(fence(5, "b"))
    with closing(db.connect()) as holder, ThreadPoolExecutor() as threads:
        with dbapi.fenced(holder, fence(6, "b")):
            late = threads.submit(db.deposit, [fence(5, "a"), fence(5, "b")])
            db.wait_for_waiter()
            valid = threads.submit(db.deposit, [fence(7, "a"), fence(7, "b")])
            db.wait_for_waiter(count=2)
        valid.result()
        with pytest.raises(StaleTokenError):
            late.result()


@only("mysql")
@pytest.mark.parametrize("driver", [pymysql, MySQLdb])
def test_one_statement_shows_whether_a_transaction_is_open(db: Database, driver: Any) -> None:
    def statements() -> int:
        cursor.execute("SHOW SESSION STATUS LIKE 'Questions'")
        return int(cursor.fetchone()[1])

    server = {**SERVERS["mysql"], "database": db.name, "autocommit": True}
    with closing(driver.connect(**server)) as connection:
        cursor = connection.cursor()
        cursor.execute("BEGIN")
        before = statements()
        dbapi.raise_mark(connection, group(2))
        # The check, three statements for the marks, and the count itself.
        assert statements() - before == 5
