"""`GuardedTable` requires the triggers that keep a row's mark from falling."""

import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Any
from unittest.mock import Mock

import pytest
from support import Database, install_triggers, only

from fencepost import FencepostError
from fencepost.guard import GuardedTable, StaleTokenError

DIALECTS: dict[str, Any] = {"psycopg": "postgresql", "pymysql": "mysql", "sqlite3": "sqlite"}


@pytest.fixture
def cursor(db: Database) -> Iterator[Any]:
    db.run("ALTER TABLE accounts ADD fencing_token BIGINT NOT NULL DEFAULT 0")
    with closing(db.connect()) as connection:
        yield connection.cursor()


def write(cursor: Any, name: str = "accounts", token: int = 5, **options: Any) -> None:
    table = GuardedTable(name, dialect=DIALECTS[type(cursor).__module__.split(".")[0]], **options)
    table.update(cursor, key=1, token=token, values={"balance": token})


def refusal(cursor: Any, name: str = "accounts") -> str:
    with pytest.raises(FencepostError, match="unmapped_column=True") as raised:
        write(cursor, name, token=99)
    return str(raised.value)


def test_table_needs_the_triggers_that_the_error_names(db: Database, cursor: Any) -> None:
    (options,) = re.findall("`fencepost guard sql --dialect [a-z]+ (.*?)`", refusal(cursor))
    assert db.balance() == 0
    install_triggers(db, *options.split())
    write(cursor)
    with pytest.raises(StaleTokenError):
        write(cursor, token=4)
    table, counted = GuardedTable("accounts", dialect=db.dialect), Mock(wraps=cursor, rowcount=1)
    if db.dialect == "mysql":  # Only the first update looks for the triggers.
        table.update(cursor, key=1, token=5, values={})
    table.update(counted, key=1, token=6, values={})
    counted.execute.assert_called_once()
    assert db.run("SELECT fencing_token FROM accounts WHERE id = 1") == [6]


def test_error_names_the_options_for_other_writers(db: Database, cursor: Any) -> None:
    options = re.findall("`(--.*?)`", refusal(cursor))
    install_triggers(db, "--table=accounts", *" ".join(options).split())
    write(cursor)
    db.run("UPDATE accounts SET balance = 7", "DELETE FROM accounts WHERE id = 2")
    assert db.run("SELECT balance FROM accounts") == [7]


def test_error_names_the_key_and_the_token_column(db: Database, cursor: Any) -> None:
    db.run(
        "CREATE TABLE cards (number BIGINT NOT NULL PRIMARY KEY, balance BIGINT)",
        "INSERT INTO cards VALUES (1, 0)",
        "ALTER TABLE cards ADD mark BIGINT NOT NULL DEFAULT 0",
    )
    with pytest.raises(FencepostError, match="--table cards --key number --token-column mark`"):
        write(cursor, "cards", key_column="number", token_column="mark")
    install_triggers(db, "--table=cards", "--key=number", "--token-column=mark")
    write(cursor, "cards", key_column="number", token_column="mark")
    assert db.run("SELECT mark FROM cards") == [5]


def test_unmapped_column_needs_no_triggers(db: Database, cursor: Any) -> None:
    write(cursor, unmapped_column=True)
    assert db.balance() == 5


@only("postgresql")
def test_disabled_trigger_does_not_count(db: Database, cursor: Any) -> None:
    install_triggers(db, "--table=accounts")
    db.run("ALTER TABLE accounts DISABLE TRIGGER USER")
    refusal(cursor)
    assert db.balance() == 0


@only("postgresql")
def test_view_has_the_triggers_of_its_table(db: Database, cursor: Any) -> None:
    db.run(
        "CREATE VIEW v AS SELECT * FROM accounts WHERE id NOT IN (SELECT id FROM entries)",
        "CREATE VIEW w AS SELECT * FROM v",
    )
    refusal(cursor, "w")
    install_triggers(db, "--table=accounts")
    write(cursor, "w")
    assert db.balance() == 5


@only("postgresql")
def test_partitioned_table_with_a_schema_and_capitals(db: Database, cursor: Any) -> None:
    db.run(
        'CREATE SCHEMA "Bank"',
        'CREATE TABLE "Bank"."All" (LIKE accounts INCLUDING ALL) PARTITION BY RANGE (id)',
        'CREATE TABLE part PARTITION OF "Bank"."All" DEFAULT',
        "INSERT INTO part VALUES (1, 0, 0)",
    )
    refusal(cursor, "Bank.All")
    install_triggers(db, "--table=Bank.All")
    write(cursor, "Bank.All")
    write(cursor, "part", token=6)
    assert db.run("SELECT balance FROM part") == [6]


@only("mysql")
def test_mysql_remembers_no_refusal(db: Database, cursor: Any) -> None:
    table = GuardedTable(f"{db.name}.accounts", dialect="mysql")
    for _ in range(2):
        with pytest.raises(FencepostError, match="--dialect mysql"):
            table.update(cursor, key=1, token=5, values={"balance": 1})
    assert db.balance() == 0
    install_triggers(db, "--table=accounts")
    table.update(cursor, key=1, token=5, values={"balance": 1})
    assert db.balance() == 1


@only("mysql")
def test_mysql_refuses_only_what_it_can_see(db: Database, cursor: Any) -> None:
    db.run("CREATE VIEW v AS SELECT * FROM accounts")
    write(cursor, "v")
    cursor.execute("CREATE TEMPORARY TABLE scratch AS SELECT * FROM accounts")
    write(cursor, "scratch")
    cursor.execute("LOCK TABLES accounts WRITE")
    refusal(cursor)
    cursor.execute("UNLOCK TABLES")
    install_triggers(db, "--table=accounts")
    db.run("RENAME TABLE accounts TO renamed")
    cursor.execute("LOCK TABLES renamed WRITE")
    write(cursor, "renamed", token=6)
    cursor.execute("UNLOCK TABLES")
    assert db.run("SELECT balance FROM renamed WHERE id = 1") == [6]


@only("sqlite")
def test_triggers_are_those_of_the_table_that_the_name_means(db: Database, cursor: Any) -> None:
    install_triggers(db, "--table=accounts")
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        connection.execute("ATTACH ? AS bank", [db.name])
        write(connection.cursor(), "Accounts")
        write(connection.cursor(), "bank.accounts", token=6)
    cursor.execute("CREATE TEMP TABLE accounts AS SELECT * FROM main.accounts")
    refusal(cursor)
    write(cursor, "main.accounts", token=7)
    assert db.balance() == 7
