"""The scenario's application in SQLAlchemy: session, core, async-session or async-core."""

import asyncio
import sys

from interpreter import BUSY_SECONDS, URL, aserve, serve
from mapped import Account, Entry
from sqlalchemy import create_engine, event, insert, select, update
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from fencepost.guard.sqlalchemy import araise_mark, fenced, raise_mark

DRIVERS = {
    "postgres": ("postgresql+psycopg", "postgresql+asyncpg"),
    "mysql": ("mysql+pymysql", "mysql+aiomysql"),
    "sqlite": ("sqlite", "sqlite+aiosqlite"),
}


class Orm:
    def read(self, session):
        self.account = session.get(Account, 1)
        return self.account.balance

    def write(self, session, balance, entry):
        self.account.balance = balance
        session.add(Entry(id=entry))

    def add_one(self, session):
        session.get(Account, 1).balance += 1


class Core:
    def read(self, connection):
        return connection.scalar(select(Account.balance).where(Account.id == 1))

    def write(self, connection, balance, entry):
        connection.execute(update(Account).where(Account.id == 1).values(balance=balance))
        connection.execute(insert(Entry).values(id=entry))

    def add_one(self, connection):
        balance = self.read(connection) + 1
        connection.execute(update(Account).where(Account.id == 1).values(balance=balance))


class Stack:
    """One session or connection for all transactions, so that its cache outlives them."""

    def __init__(self, handle, queries):
        self.handle, self.queries = handle, queries
        self.begin, self.savepoint = handle.begin, handle.begin_nested
        self.is_async = hasattr(handle, "run_sync")

    def fenced(self, fences):
        return fenced(self.handle, fences)

    def raise_mark(self, fences):
        return (araise_mark if self.is_async else raise_mark)(self.handle, fences)

    def call(self, query, *arguments):
        if self.is_async:
            return self.handle.run_sync(query, *arguments)
        return query(self.handle, *arguments)

    def read(self):
        return self.call(self.queries.read)

    def write(self, balance, entry):
        return self.call(self.queries.write, balance, entry)

    def add_one(self):
        return self.call(self.queries.add_one)


def connect(create, driver):
    if URL.scheme != "sqlite":
        return create(f"{driver}://{URL.netloc}{URL.path}")
    # SQLAlchemy's manual suggests this for savepoints, before which sqlite3 sends no BEGIN.
    options = {"timeout": BUSY_SECONDS, "isolation_level": None}
    engine = create(f"{driver}:///{URL.path}", connect_args=options)
    sync_engine = getattr(engine, "sync_engine", engine)
    event.listen(sync_engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    return engine


def main(is_orm):
    engine = connect(create_engine, DRIVERS[URL.scheme][0])
    with Session(engine, expire_on_commit=False) if is_orm else engine.connect() as handle:
        serve(Stack(handle, Orm() if is_orm else Core()))


async def amain(is_orm):
    engine = connect(create_async_engine, DRIVERS[URL.scheme][1])
    async with (
        AsyncSession(engine, expire_on_commit=False) if is_orm else engine.connect() as handle
    ):
        await aserve(Stack(handle, Orm() if is_orm else Core()))
    await engine.dispose()


if sys.argv[1].startswith("async"):
    asyncio.run(amain(sys.argv[1].endswith("session")))
else:
    main(sys.argv[1].endswith("session"))
