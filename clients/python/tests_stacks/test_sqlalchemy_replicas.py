"""The routes of reads. The database `other` plays a replica that never catches up."""

from collections.abc import Callable
from typing import Any

import pytest
from mapped import Account
from sqlalchemy import Engine, NullPool, create_engine
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from support import Database, example, fence, only

from fencepost.guard.sqlalchemy import fenced, raise_mark

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")

Logged = Callable[[], list[str]]


def routing_session(primary: Engine, replica: Engine) -> Any:
    names = {"primary": primary, "replica": replica}
    exec(example("class RoutingSession"), names)
    return names["RoutingSession"]


@pytest.mark.parametrize("form", ["block", "bind", "raise_mark"])
def test_documented_session_loses_no_update(
    db: Database, other: Database, logged: Logged, form: str
) -> None:
    primary = db.engine(poolclass=NullPool)
    kind = routing_session(primary, other.engine(poolclass=NullPool))
    for token in (5, 6, 7):
        with kind(expire_on_commit=token != 7) as session:
            account = session.get(Account, 1)
            assert account.balance == 0
            if form == "raise_mark":
                raise_mark(session, fence(token))
                account.balance += 10
                session.commit()
            else:
                with fenced(session, fence(token), bind=primary if form == "bind" else None):
                    session.query(Account).filter_by(id=1).one().balance += 10
    assert (db.balance(), logged()) == (30, [])


def test_documented_session_uses_the_connection_that_it_is_bound_to(
    db: Database, other: Database
) -> None:
    primary = db.engine(poolclass=NullPool)
    kind = routing_session(primary, other.engine(poolclass=NullPool))
    for token in (5, 6):
        with fenced(primary, fence(token)) as connection, kind(bind=connection) as session:
            assert session.connection() is connection
        with fenced(primary, fence(token)) as connection, kind(bind=connection) as session:
            session.get(Account, 1).balance += 10
            session.commit()
    assert db.balance() == 20


@pytest.mark.anyio
async def test_documented_session_uses_its_asynchronous_connection(
    db: Database, other: Database
) -> None:
    primary, replica = (each.async_engine(poolclass=NullPool) for each in (db, other))
    kind = routing_session(primary.sync_engine, replica.sync_engine)
    db.deposit(fence(5))
    async with (
        fenced(primary, fence(6)) as connection,
        AsyncSession(connection, sync_session_class=kind) as session,
    ):
        account: Any = await session.get(Account, 1)
        assert account.balance == 10
        account.balance += 10
        await session.commit()
    assert db.balance() == 20


@pytest.mark.anyio
async def test_documented_session_works_with_asyncio(
    db: Database, other: Database, logged: Logged
) -> None:
    engines = (each.async_engine(poolclass=NullPool).sync_engine for each in (db, other))
    kind = routing_session(*engines)
    for token in (5, 6):
        async with AsyncSession(sync_session_class=kind) as session:
            account: Any = await session.get(Account, 1)
            assert account.balance == 0
            async with fenced(session, fence(token)):
                account.balance += 10
    assert (db.balance(), logged()) == (20, [])


@only("sqlite")
@pytest.mark.parametrize("form", ["block", "reload", "raise_mark"])
def test_other_engine_keeps_its_reads_and_is_logged_once(
    db: Database, other: Database, logged: Logged, form: str
) -> None:
    db.deposit(fence(5))
    for expected in ([], [other.url()]):
        replica = create_engine(f"{other.url()}?timeout=9", poolclass=NullPool)
        primary = db.engine(poolclass=NullPool)
        with Session(
            primary, binds={Account: replica}, expire_on_commit=form != "reload"
        ) as session:
            account: Any = session.get(Account, 1)
            with fenced(session, fence(5), unfenced=[replica]):
                assert account.balance == 0
            session.refresh(account)
            assert logged() == expected
            if form == "raise_mark":
                raise_mark(session, fence(5))
                assert account.balance == 0
            else:
                with fenced(session, fence(5)):
                    assert account.balance == 0
        assert logged() == [other.url()]
