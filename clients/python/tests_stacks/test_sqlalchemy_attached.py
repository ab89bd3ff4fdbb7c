"""Detached objects that enter the session inside the block."""

import pickle
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from datetime import UTC, datetime
from typing import Any

import pytest
from shop import Base, Cart, Item, Note, fill
from sqlalchemy import Engine, ForeignKey, orm, select
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session, attributes
from sqlalchemy.orm.exc import StaleDataError
from support import Database, fence, only

from fencepost.guard import TransactionError
from fencepost.guard.sqlalchemy import fenced


@pytest.fixture
def engine(db: Database) -> Iterator[Engine]:
    engine = db.engine()
    with engine.begin() as connection:
        Base.metadata.create_all(connection)
        fill(connection, 2)
    db.run("UPDATE carts SET total = 0")
    yield engine
    engine.dispose()


def detached(engine: Engine, *options: Any, kind: Any = Cart) -> Any:
    with Session(engine) as session:
        return session.get(kind, 1, options=options)


def add(session: Session, row: Any) -> Any:
    session.add(row)
    return row


def total(db: Database) -> Any:
    return db.run("SELECT total FROM carts WHERE id = 1")[0]


def refused(name: str, is_refused: bool = True) -> Any:
    return pytest.raises(TransactionError, match=f"{name} could") if is_refused else nullcontext()


ENTRIES: dict[str, Callable[[Session, Any], Any]] = {
    "add": add,
    "cascade": lambda session, cart: add(session, Item(id=99, cart=cart)).cart,
    "merge": lambda session, cart: session.merge(cart),
    "pickle": lambda session, cart: add(session, pickle.loads(pickle.dumps(cart))),
}


@pytest.mark.parametrize("entry", ENTRIES)
@pytest.mark.parametrize("changes_first", [False, True])
def test_only_an_outdated_object_is_refused(
    db: Database, engine: Engine, entry: str, changes_first: bool
) -> None:
    for is_outdated, cart in enumerate([detached(engine), detached(engine)]):
        cart.total += int(changes_first)
        with refused("total", bool(is_outdated)), Session(engine) as s, fenced(s, fence(5)):
            ENTRIES[entry](s, cart).total += int(not changes_first)
        assert total(db) == 1


@only("sqlite")
@pytest.mark.parametrize("load", [False, True])
def test_merge_does_not_write_back_an_old_column(db: Database, engine: Engine, load: bool) -> None:
    cart = detached(engine)
    db.run("UPDATE carts SET total = 7")
    with refused("total"), Session(engine) as session, fenced(session, fence(5)):
        session.merge(cart, load=load).total += int(not load)
    assert total(db) == 7


@only("sqlite")
@pytest.mark.parametrize("is_outdated", [False, True])
def test_merge_does_not_write_back_an_old_collection(
    db: Database, engine: Engine, is_outdated: bool
) -> None:
    cart = detached(engine, orm.selectinload(Cart.notes), orm.selectinload(Cart.items))
    cart.notes.append(Note(id=98))
    cart.items.append(Item(id=98))
    if is_outdated:
        db.run("INSERT INTO notes VALUES (99, 1)")
    with refused("notes", is_outdated), Session(engine) as session, fenced(session, fence(5)):
        session.merge(cart)
    assert db.run("SELECT max(id) FROM notes WHERE cart_id = 1") == [98 + is_outdated]


@pytest.mark.parametrize("name", ["plain", "tracked"])
def test_change_in_place_is_compared(engine: Engine, name: str) -> None:
    def change(cart: Any) -> None:
        getattr(cart, name)["key"] = 1
        attributes.flag_modified(cart, name)

    current, outdated, changed = (detached(engine) for _ in range(3))
    change(changed)
    for cart in current, outdated, changed:
        with refused(name, cart is not current), Session(engine) as s, fenced(s, fence(5)):
            change(add(s, cart))


@only("sqlite")
def test_objects_that_rely_on_no_old_value_are_accepted(db: Database, engine: Engine) -> None:
    old = detached(engine)
    db.run("UPDATE carts SET total = 7")
    with Session(engine) as session, fenced(session, fence(5)):
        session.add(Item(id=99, cart=old))
        session.flush()
        session.refresh(old)
        old.total += 1
    assert total(db) == 8
    with Session(engine) as session, fenced(session, fence(5)):
        session.merge(Cart(id=1, total=9))
    assert total(db) == 9


@only("sqlite")
@pytest.mark.parametrize("entry", ["add", "merge"])
@pytest.mark.parametrize("source", ["session", "before", "other session", "new"])
def test_object_from_inside_the_block_is_accepted(
    db: Database, engine: Engine, entry: str, source: str
) -> None:
    with Session(engine) as session:
        cart: Any = session.get(Cart, 1) if source == "before" else None
        with fenced(session, fence(5)):
            if source == "new":
                cart = add(session, Cart(id=9, total=0, plain={}))
            cart = cart or (session.get(Cart, 1) if source == "session" else detached(engine))
            session.flush()
            value = cart.plain
            session.expunge_all()
            value["key"] = 1
            attributes.flag_modified(cart, "plain")
            key = ENTRIES[entry](session, cart).id
    assert db.run(f"SELECT plain FROM carts WHERE id = {key}") == ['{"key": 1}']


@only("postgresql")
@pytest.mark.anyio
async def test_async_session(db: Database, engine: Engine) -> None:
    async_engine = db.async_engine()
    for is_outdated, cart in enumerate([detached(engine), detached(engine)]):
        with refused("total", bool(is_outdated)):
            async with AsyncSession(async_engine) as session, fenced(session, fence(5)):
                session.add(cart)
                cart.total += 1
    await async_engine.dispose()
    assert total(db) == 1


class Others(orm.DeclarativeBase):
    pass


class Draft(Others):
    __tablename__ = "drafts"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    total: orm.Mapped[int] = orm.mapped_column(default=0)
    version: orm.Mapped[int] = orm.mapped_column()
    __mapper_args__: Any = {"version_id_col": version}  # noqa: RUF012


class Order(Others):
    __tablename__ = "orders"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)


class Visit(Others):
    __tablename__ = "visits"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    time: orm.Mapped[datetime]


class RushOrder(Order):
    __tablename__ = "rush_orders"
    id: orm.Mapped[int] = orm.mapped_column(ForeignKey("orders.id"), primary_key=True)
    total: orm.Mapped[int] = orm.mapped_column(default=0)


@only("postgresql")
@pytest.mark.parametrize("entry", ["add", "merge"])
@pytest.mark.parametrize(
    ("kind", "error"), [(Draft, StaleDataError), (RushOrder, TransactionError)]
)
def test_version_counter_and_subclass(engine: Engine, entry: str, kind: Any, error: Any) -> None:
    Others.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add_all([kind(id=1), kind(id=2, total=5)])
    current, outdated = detached(engine, kind=kind), detached(engine, kind=kind)
    with Session(engine) as session, fenced(session, fence(5)):
        ENTRIES[entry](session, current).total += 1
    with pytest.raises(error), Session(engine) as session, fenced(session, fence(5)):
        ENTRIES[entry](session, outdated).total += 1


def test_value_that_the_database_has_converted_is_accepted(engine: Engine) -> None:
    Others.metadata.create_all(engine)
    with Session(engine, expire_on_commit=False) as session, session.begin():
        visit = add(session, Visit(id=1, time=datetime(2020, 1, 1, tzinfo=UTC)))
    for is_outdated in False, True:
        with refused("time", is_outdated), Session(engine) as session, fenced(session, fence(5)):
            session.merge(visit).time = datetime(2021, 1, 1)


@only("sqlite")
def test_merge_may_move_an_object_to_another_parent(db: Database, engine: Engine) -> None:
    with Session(engine) as session:
        item, cart = session.get(Item, 1), session.get(Cart, 2)
    assert item
    assert cart
    item.cart = cart
    with Session(engine) as session, fenced(session, fence(5)):
        carts = session.scalars(select(Cart)).all()
        assert session.merge(item).cart in carts
    assert db.run("SELECT cart_id FROM items") == [2, 2]
