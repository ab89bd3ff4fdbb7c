"""Databases with the tables `accounts`, `entries` and `fencing_marks`, and a second holder."""

import os
import re
import secrets
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import psycopg
import pymysql
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine

from fencepost.guard import Fence, create_table_sql
from fencepost.guard.dbapi import fenced
from tests_long.conftest import PACKAGE, PATIENCE, eventually

DIALECTS = ["postgresql", "mysql", "sqlite"]
SERVERS = {
    "postgresql": {
        "host": "127.0.0.1",
        "port": int(os.environ["POSTGRES_PORT"]),
        "user": "postgres",
    },
    "mysql": {"host": "127.0.0.1", "port": int(os.environ["MYSQL_PORT"]), "user": "root"},
}
_DRIVERS = {"postgresql": "psycopg", "mysql": "pymysql", "sqlite": "pysqlite"}
_ASYNC_DRIVERS = {"postgresql": "asyncpg", "mysql": "aiomysql", "sqlite": "aiosqlite"}
_PAGES = [PACKAGE / "README.md", PACKAGE / "../../docs/reference/orms.md"]
_BLOCKS = re.findall(r"(?s)```python\n(.*?)```", "".join(page.read_text() for page in _PAGES))


def example(text: str) -> str:
    """Returns the only block of code in the pages that contains the text."""
    (block,) = (block for block in _BLOCKS if text in block)
    return block


def only(*dialects: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("dialect", dialects)


def fence(token, resource="r"):
    return Fence(token=token, resource=resource, issuer="prod")


def install_triggers(db: Database, *options: str) -> None:
    """Applies the output of `fencepost guard sql`."""
    dialect = "postgres" if db.dialect == "postgresql" else db.dialect
    command = [os.environ["FENCEPOST_BINARY"], "guard", "sql", "--dialect", dialect, *options]
    script = subprocess.check_output(command, text=True)
    if dialect == "mysql":  # Only the shell knows DELIMITER.
        server = [f"--{key}={value}" for key, value in SERVERS["mysql"].items()]
        shell = ["mariadb", "--no-defaults", *server, db.name]
        subprocess.run(shell, input=script, text=True, check=True)
        return
    with closing(db.connect()) as connection:
        if dialect == "sqlite":  # A line with a dot is a command of its shell.
            connection.executescript(re.sub(r"(?m)^\..*", "", script))
        else:
            connection.execute(script)


class Database:
    def __init__(self, dialect, name):
        self.dialect, self.name = dialect, name

    @classmethod
    @contextmanager
    def create(cls, dialect, file):
        if dialect == "sqlite":
            database = cls(dialect, str(file))
            database.run("PRAGMA journal_mode = WAL")
        else:
            database = cls(dialect, f"python_{secrets.token_hex(6)}")
            server = cls(dialect, "postgres" if dialect == "postgresql" else "guards")
            server.run(f"CREATE DATABASE {database.name}")
        database.run(
            create_table_sql(dialect),
            "CREATE TABLE accounts (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT NOT NULL)",
            "CREATE TABLE entries (id BIGINT NOT NULL PRIMARY KEY)",
            "INSERT INTO accounts VALUES (1, 0), (2, 0)",
        )
        yield database
        if dialect == "postgresql":
            server.run(f"DROP DATABASE {database.name} WITH (FORCE)")

    def connect(self, **options):
        if self.dialect == "sqlite":
            return sqlite3.connect(self.name, isolation_level=None, timeout=PATIENCE, **options)
        if self.dialect == "mysql":
            return pymysql.connect(
                **SERVERS["mysql"], database=self.name, autocommit=True, **options
            )
        return psycopg.connect(self.url(), autocommit=True, **options)

    def url(self, driver=None):
        scheme = f"{self.dialect}+{driver}" if driver else self.dialect
        if self.dialect == "sqlite":
            return f"{scheme}:///{self.name}"
        return "{}://{user}@{host}:{port}/{}".format(scheme, self.name, **SERVERS[self.dialect])

    def engine(self, **options):
        return sqlalchemy.create_engine(self.url(_DRIVERS[self.dialect]), **options)

    def async_engine(self, **options):
        return create_async_engine(self.url(_ASYNC_DRIVERS[self.dialect]), **options)

    def django(self):
        engine = "sqlite3" if self.dialect == "sqlite" else self.dialect
        server = {key.upper(): value for key, value in SERVERS.get(self.dialect, {}).items()}
        return {"ENGINE": f"django.db.backends.{engine}", "NAME": self.name, **server}

    def run(self, *statements):
        """Returns the first column of the last result."""
        with closing(self.connect()) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return cursor.description and [row[0] for row in cursor.fetchall()]

    def entries(self):
        return self.run("SELECT id FROM entries ORDER BY id")

    def balance(self):
        return self.run("SELECT balance FROM accounts WHERE id = 1")[0]

    def marks(self):
        return self.run("SELECT token FROM fencing_marks ORDER BY resource")

    def deposit(self, tokens):
        """Adds 10 as another holder."""
        with closing(self.connect()) as connection, fenced(connection, tokens):
            connection.cursor().execute("UPDATE accounts SET balance = balance + 10 WHERE id = 1")

    def wait_for_waiter(self, count=1):
        def waiters():
            if self.dialect == "postgresql":
                return self.run("SELECT 1 FROM pg_locks WHERE NOT granted")
            # InnoDB refreshes this table only if it was not read for 0.1 s.
            time.sleep(0.15)
            return self.run("SELECT 1 FROM information_schema.innodb_lock_waits")

        eventually(lambda: len(waiters()) >= count)

    def lose_deadlock(self, execute):
        """Makes MariaDB roll back the transaction of `execute`, and swallows the error."""
        execute("SELECT * FROM accounts WHERE id = 1 FOR UPDATE")
        with closing(self.connect()) as rival, ThreadPoolExecutor() as threads:
            cursor = rival.cursor()
            rival.begin()
            # The transaction with fewer writes loses.
            cursor.execute("INSERT INTO entries SELECT seq FROM seq_100_to_200")
            cursor.execute("SELECT * FROM accounts WHERE id = 2 FOR UPDATE")
            waiting = threads.submit(cursor.execute, "UPDATE accounts SET balance = 1 WHERE id = 1")
            self.wait_for_waiter()
            with pytest.raises(Exception, match="Deadlock"):
                execute("SELECT * FROM accounts WHERE id = 2 FOR UPDATE")
            waiting.result()
            rival.rollback()
