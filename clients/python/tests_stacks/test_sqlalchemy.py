import asyncio
import gc
import weakref
from contextlib import closing, nullcontext, suppress

import pytest
import sqlalchemy
from mapped import Account, Base, Entry
from sqlalchemy import event, insert, select, text
from sqlalchemy.exc import DBAPIError, IntegrityError, PendingRollbackError, SQLAlchemyError
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker
from sqlalchemy.orm import (
    Session,
    declarative_base,
    foreign,
    relationship,
    scoped_session,
    selectinload,
    sessionmaker,
)
from support import fence, only

from fencepost import FencepostError, InvalidArgumentError
from fencepost.guard import StaleTokenError, TransactionError, create_table_sql, dbapi
from fencepost.guard.sqlalchemy import araise_mark, fenced, raise_mark
from fencepost.testing import MemoryCluster


@pytest.fixture
def engine(db):
    # A connection that a test leaks or leaves broken fails its next step.
    engine = db.engine(pool_size=1, max_overflow=0)
    yield engine
    engine.dispose()


@pytest.fixture
def session(engine):
    with Session(engine, expire_on_commit=False) as session:
        yield session


@pytest.fixture(params=["session", "connection"])
def handle(request, engine):
    with Session(engine) if request.param == "session" else engine.connect() as handle:
        yield handle


def add(handle, entry):
    handle.execute(insert(Entry).values(id=entry))


def test_engine_and_scoped_session(db, engine):
    with fenced(engine, fence(5)) as connection:
        add(connection, 1)
    with pytest.raises(StaleTokenError), fenced(engine, fence(4)):
        pass
    scoped = scoped_session(sessionmaker(engine))
    with fenced(scoped, fence(5)):
        scoped.add(Entry(id=2))
    assert db.entries() == [1, 2]


@only("postgresql", "sqlite")
def test_admitted_token_costs_one_statement(engine, handle):
    statements = []
    event.listen(engine, "before_cursor_execute", lambda _, __, sql, *___: statements.append(sql))
    with fenced(handle, fence(5)):
        pass
    assert len(statements) == 1


def test_connection_that_has_begun_by_itself_is_refused(db, engine):
    with engine.connect() as connection:
        connection.execute(select(Account))
        with pytest.raises(TransactionError, match="raise_mark"), fenced(connection, fence(5)):
            pass
        raise_mark(connection, fence(5))
        connection.commit()
    assert db.marks() == [5]


def test_session_that_has_begun_by_itself_is_committed(db, session):
    session.get(Account, 1)
    session.add(Entry(id=1))
    with fenced(session, fence(5)):
        session.add(Entry(id=2))
    assert db.entries() == [1, 2]


def test_cached_rows_are_loaded_again(db, session):
    account = session.get(Account, 1)
    session.commit()
    db.deposit(fence(5))
    with fenced(session, fence(6)):
        account.balance += 1
    assert db.balance() == 11


def test_objects_outlive_a_session_that_does_not_expire_them(session):
    account = session.get(Account, 1)
    with session, fenced(session, fence(5)):
        pass
    assert account.balance == 0


@pytest.mark.anyio
@pytest.mark.parametrize("lazy", ["select", "selectin", "raise"])
async def test_objects_of_an_async_session_stay_readable(db, lazy):
    class User(declarative_base()):
        __table__ = Account.__table__
        entries = relationship(
            Entry, primaryjoin=__table__.c.id <= foreign(Entry.id), viewonly=True, lazy=lazy
        )

    engine = db.async_engine()
    async with async_sessionmaker(engine, expire_on_commit=False)() as session:
        user, gone = [
            await session.get(User, key, options=[selectinload(User.entries)]) for key in (1, 2)
        ]
        await session.commit()
        db.deposit(fence(5))
        db.run("DELETE FROM accounts WHERE id = 2", "INSERT INTO entries VALUES (7)")
        async with fenced(session, fence(5)):
            assert user.balance == 10
            assert await session.get(User, 2) is None
            session.add(Entry(id=8))
        assert (user.id, [entry.id for entry in user.entries]) == (1, [7])
        assert gone not in session
    await engine.dispose()
    assert db.entries() == [7, 8]


@pytest.mark.parametrize("change", ["update", "delete"])
def test_unsaved_changes_are_refused_and_discarded(db, session, change):
    account = session.get(Account, 1)
    session.delete(account) if change == "delete" else setattr(account, "balance", 1)
    with pytest.raises(TransactionError, match="unsaved"), fenced(session, fence(5)):
        pass
    session.rollback()
    session.commit()
    assert (db.balance(), db.marks()) == (0, [])


@pytest.mark.parametrize("ending", ["rollback", "close"])
@pytest.mark.parametrize("token", [4, 5], ids=["refusal", "error"])
def test_session_needs_a_rollback_after_a_failed_takeover(db, session, token, ending):
    db.deposit(fence(5))
    add(session, 1)
    with pytest.raises((StaleTokenError, KeyError)), fenced(session, fence(token)):
        raise KeyError
    db.deposit(fence(5))
    for step in (lambda: add(session, 2), session.commit, fenced(session, fence(5)).__enter__):
        with pytest.raises(TransactionError, match=r"call `rollback\(\)`"):
            step()
    getattr(session, ending)()
    # This block begins its own transaction.
    with pytest.raises(StaleTokenError), fenced(session, fence(4)):
        pass
    add(session, 3)
    session.commit()
    assert db.entries() == [3]


@pytest.mark.parametrize("joins", [False, True])
@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_writes_after_an_ending_inside_the_block_do_not_arrive(db, handle, ending, joins):
    def run():
        with handle.begin() if joins else nullcontext(), fenced(handle, fence(5)):
            add(handle, 1)
            with suppress(TransactionError):
                getattr(handle, ending)()
            add(handle, 2)
            handle.commit()

    with pytest.raises((TransactionError, sqlalchemy.exc.InvalidRequestError)):
        run()
    handle.rollback()
    with fenced(handle, fence(5)):
        add(handle, 3)
    assert db.entries() == [3]


def test_block_reports_a_rollback_inside_it(db, handle):
    def run():
        with fenced(handle, fence(5)):
            handle.rollback()
            add(handle, 1)

    with pytest.raises(TransactionError, match="ended inside"):
        run()
    handle.commit()
    assert db.entries() == []


@only("postgresql", "mysql")
def test_rollback_of_an_enclosing_savepoint_inside_the_block(db, handle):
    def write_and_fail():
        savepoint = handle.begin_nested()
        with fenced(handle, fence(5)):
            savepoint.rollback()
            add(handle, 1)
            raise KeyError

    with pytest.raises(TransactionError), handle.begin(), pytest.raises(KeyError):
        write_and_fail()
    assert db.entries() == []


@only("postgresql")
def test_refusal_of_a_session_stops_the_commit_of_its_connection(db, engine):
    def run():
        with engine.begin() as connection:
            session = Session(connection)
            add(session, 1)
            with pytest.raises(StaleTokenError):
                raise_mark(session, fence(4))

    db.deposit(fence(5))
    with pytest.raises(TransactionError):
        run()
    with fenced(engine, fence(5)) as connection:
        add(connection, 2)
    assert db.entries() == [2]


def test_refusal_unlocks_the_mark_and_survives_a_savepoint(db, handle):
    def run():
        with handle.begin():
            add(handle, 1)
            with pytest.raises(StaleTokenError), handle.begin_nested(), fenced(handle, fence(4)):
                pass
            db.deposit(fence(6))
            with pytest.raises(PendingRollbackError):
                add(handle, 2)

    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="not committed"):
        run()
    with fenced(handle, fence(6)):
        add(handle, 3)
    assert db.entries() == [3]


def pay_three(handle, form, stale):
    """Skips the account with the stale token, and all errors that follow from that."""
    for account in 1, 2, 3:
        tokens = fence(4 if account == stale else 5, f"accounts/{account}")
        with suppress(FencepostError, SQLAlchemyError):
            if form == "raise_mark":
                raise_mark(handle, tokens)
                add(handle, account)
                continue
            savepoint = handle.begin_nested() if form == "savepoint" else nullcontext()
            with savepoint, fenced(handle, tokens):
                add(handle, account)


def send_begin(engine):
    """sqlite3 sends no BEGIN before a savepoint, whose release then commits."""
    if engine.name == "sqlite":
        event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))


@pytest.mark.parametrize("form", ["block", "savepoint", "raise_mark"])
@pytest.mark.parametrize("stale", [1, 2, 3])
def test_commit_fails_after_a_caught_refusal(db, engine, handle, form, stale):
    send_begin(engine)
    db.deposit(fence(5, f"accounts/{stale}"))
    with pytest.raises(TransactionError, match="not committed"), handle.begin():
        pay_three(handle, form, stale)
    assert (db.entries(), db.marks()) == ([], [5])
    handle.rollback()
    with handle.begin():
        pay_three(handle, form, None)
    assert db.entries() == [1, 2, 3]


@pytest.mark.anyio
@pytest.mark.parametrize("is_session", [False, True])
@pytest.mark.parametrize("form", ["block", "savepoint", "raise_mark"])
async def test_async_commit_fails_after_a_caught_refusal(db, form, is_session):
    db.deposit(fence(5, "accounts/2"))
    engine = db.async_engine()
    send_begin(engine.sync_engine)
    async with async_sessionmaker(engine)() if is_session else engine.connect() as handle:
        with pytest.raises(TransactionError, match="not committed"):
            async with handle.begin():
                await handle.run_sync(pay_three, form, 2)
        assert (db.entries(), db.marks()) == ([], [5])
        await handle.rollback()
        async with handle.begin():
            await handle.run_sync(pay_three, form, None)
    await engine.dispose()
    assert db.entries() == [1, 2, 3]


@only("sqlite")
def test_connection_outside_the_guard_has_no_listeners(engine):
    with fenced(engine, fence(5)):
        pass
    with engine.connect() as connection, Session(connection) as session:
        session.get(Account, 1)
        assert not connection.dispatch.before_cursor_execute
        assert not connection.dispatch.commit


def test_error_that_a_savepoint_has_undone_is_harmless(db, handle):
    with fenced(handle, fence(5)):
        add(handle, 1)
        with pytest.raises(IntegrityError), handle.begin_nested():
            add(handle, 1)
    assert db.entries() == [1]


@only("postgresql")
def test_swallowed_error_fails_the_block(handle):
    with pytest.raises(TransactionError), fenced(handle, fence(5)), suppress(DBAPIError):
        handle.execute(text("SELECT 1 / 0"))


@only("mysql", "sqlite")
def test_writes_after_a_swallowed_rollback_of_the_database_do_not_arrive(db, handle):
    def run():
        with fenced(handle, fence(5)):
            if db.dialect == "mysql":
                db.lose_deadlock(lambda statement: handle.execute(text(statement)))
            else:
                with pytest.raises(IntegrityError):
                    handle.execute(text("INSERT OR ROLLBACK INTO accounts VALUES (1, 0)"))
            add(handle, 1)

    with pytest.raises(TransactionError):
        run()
    assert db.entries() == []


@only("mysql")
def test_swallowed_error_of_mysql_matters_only_if_it_has_ended_the_transaction(db, handle):
    def run(statement, entry):
        with handle.begin():
            raise_mark(handle, fence(5))
            with pytest.raises(DBAPIError):
                handle.execute(text(statement))
            add(handle, entry)

    run("INSERT INTO accounts VALUES (1, 0)", 1)
    with pytest.raises(TransactionError):
        run("CREATE TABLE accounts (id INT)", 2)
    assert db.entries() == [1]


@only("postgresql")
@pytest.mark.filterwarnings("ignore:transaction already deassociated")
@pytest.mark.parametrize("is_bound", [False, True])
@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_ending_through_the_connection_of_a_session(db, engine, ending, is_bound):
    def run():
        with fenced(session, fence(5)):
            inner = session.connection()
            getattr(inner, ending)()
            add(inner, 1)
            if ending == "commit":
                inner.commit()

    with engine.connect() if is_bound else nullcontext(engine) as bind, Session(bind) as session:
        with pytest.raises(TransactionError):
            run()
        if is_bound:
            with suppress(TransactionError, PendingRollbackError):
                bind.commit()
    assert db.entries() == []


@only("postgresql")
def test_inner_block_accepts_changes_only_if_their_marks_are_raised(db, session):
    def run(inner):
        with fenced(session, [fence(5), fence(5, "s")]):
            session.get(Account, 1).balance += 1
            with fenced(session, inner):
                raise_mark(session, inner)

    run(fence(5))
    with pytest.raises(TransactionError, match="unsaved"):
        run([fence(5), fence(5, "t")])
    assert db.balance() == 1


@only("postgresql")
def test_engines_with_options(db, other, engine):
    first, second = (e.execution_options(logging_token="t") for e in (engine, other.engine()))
    with fenced(first, fence(5)) as connection:
        add(connection, 1)
    session = Session(first, binds={Entry: second})
    with pytest.raises(TransactionError, match="unfenced"), fenced(session, fence(5)):
        add(session, 2)
    second.dispose()
    assert db.entries() == [1]


def test_autocommit_is_refused(db, engine):
    automatic = engine.execution_options(isolation_level="AUTOCOMMIT")
    with pytest.raises(TransactionError, match="AUTOCOMMIT"), fenced(automatic, fence(5)):
        pass
    assert db.marks() == []


@only("postgresql")
@pytest.mark.parametrize("has_read", [False, True])
def test_second_database_needs_its_own_call(db, other, engine, has_read):
    second = other.engine()

    def write(entry, **options):
        if has_read:
            session.scalars(select(Entry)).all()
        with fenced(session, fence(5), bind=engine, **options):
            session.scalars(select(Entry)).all()
            if entry == 3:
                raise_mark(session, fence(5), bind=second)
            session.get(Account, 1).balance += 1
            session.add(Entry(id=entry))

    with Session(binds={Account: engine, Entry: second}) as session:
        with pytest.raises(InvalidArgumentError, match="bind"), fenced(session, fence(5)):
            pass
        with pytest.raises(TransactionError, match="unfenced"):
            write(1)
        session.rollback()
        write(2, unfenced=[second])
        write(3)
        session.add(Entry(id=4))
        session.commit()
    assert (db.balance(), other.entries(), other.marks()) == (2, [2, 3, 4], [5])
    second.dispose()


@only("postgresql", "mysql")
def test_both_forms_inside_the_transaction_of_a_test(db, engine):
    with engine.connect() as connection, MemoryCluster.isolated().client() as client:
        outer = connection.begin()
        session = Session(connection, join_transaction_mode="create_savepoint")
        with client.hold("r") as old, fenced(session, old):
            session.add(Entry(id=1))
        with client.hold("r") as lease, session.begin():
            raise_mark(session, lease)
        session.add(Entry(id=2))
        with pytest.raises(StaleTokenError):
            raise_mark(session, old)
        with pytest.raises(TransactionError):
            session.commit()
        session.rollback()
        assert session.scalars(select(Entry.id)).all() == [1]
        session.close()
        outer.rollback()
    assert db.entries() == db.marks() == []


def test_database_in_memory_survives_a_refusal():
    engine = sqlalchemy.create_engine("sqlite://")
    Base.metadata.create_all(engine)
    with engine.connect() as connection:
        connection.execute(text(create_table_sql("sqlite")))
        raise_mark(connection, fence(5))
        connection.commit()
        add(connection, 1)
        with pytest.raises(StaleTokenError):
            raise_mark(connection, fence(4))
        with pytest.raises(TransactionError):
            connection.commit()
        connection.rollback()
        assert connection.scalars(select(Entry.id)).all() == []


@only("sqlite")
def test_guard_keeps_no_session_or_connection_alive(engine):
    references = []
    for make in (engine.connect, sessionmaker(engine)):
        with make() as handle, fenced(handle, fence(5)):
            references.append(weakref.ref(handle))
    del handle
    gc.collect()
    assert [reference() for reference in references] == [None, None]


@only("sqlite")
@pytest.mark.anyio
async def test_wrong_use(db, engine):
    asynchronous = db.async_engine()
    with pytest.raises(TransactionError, match="async with"), fenced(asynchronous, fence(5)):
        pass
    with pytest.raises(TransactionError, match="araise_mark"):
        raise_mark(async_sessionmaker(asynchronous)(), fence(5))
    with pytest.raises(TransactionError, match="not asynchronous"):
        await fenced(engine, fence(5)).__aenter__()
    with pytest.raises(TransactionError, match="not asynchronous"):
        await araise_mark(engine, fence(5))
    with pytest.raises(TransactionError, match="needs a transaction"):
        await araise_mark(asynchronous, fence(5))
    with pytest.raises(TransactionError, match="needs a transaction"):
        raise_mark(engine, fence(5))
    for factory in (Session, sessionmaker(engine), async_sessionmaker(asynchronous)):
        with pytest.raises(InvalidArgumentError, match="target"):
            fenced(factory, fence(5))


@pytest.mark.anyio
async def test_async_engine_scoped_session_and_cancellation(db):
    engine = db.async_engine(
        poolclass=sqlalchemy.AsyncAdaptedQueuePool, pool_size=1, max_overflow=0
    )
    scoped = async_scoped_session(async_sessionmaker(engine), asyncio.current_task)
    has_written = asyncio.Event()

    async def pause():
        async with fenced(engine, fence(9)) as connection:
            await connection.execute(insert(Entry).values(id=1))
            has_written.set()
            await asyncio.Future()

    async def cancel(task):
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    task = asyncio.create_task(pause())
    await has_written.wait()
    await cancel(task)
    if db.dialect != "sqlite":
        with closing(db.connect()) as holder, dbapi.fenced(holder, fence(5)):
            task = asyncio.create_task(pause())
            await asyncio.to_thread(db.wait_for_waiter)
            await cancel(task)
    async with fenced(scoped, fence(6)):
        scoped.add(Entry(id=2))
    await scoped.remove()
    await engine.dispose()
    assert (db.entries(), db.marks()) == ([2], [6])


@only("postgresql")
def test_block_refuses_a_transaction_that_a_savepoint_has_begun(db, session):
    with session.begin(), session.begin_nested(), fenced(session, fence(5)):
        add(session, 1)
    with session.begin_nested():
        add(session, 2)
    with pytest.raises(TransactionError, match="begin_nested"), fenced(session, fence(5)):
        add(session, 3)
    raise_mark(session, fence(6))
    session.commit()
    assert (db.entries(), db.marks()) == ([1, 2], [6])


@only("postgresql")
def test_block_joins_an_explicit_transaction_after_a_savepoint(db, session):
    session.begin()
    with session.begin_nested():
        add(session, 1)
    with fenced(session, fence(5)):
        add(session, 2)
    session.commit()
    assert db.entries() == [1, 2]
