"""What the guard's reload costs, and what happens to the values that it replaces."""

import gc
import marshal
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch
from uuid import UUID, uuid4

import pytest
from shop import Base, Cart, Item, Note, Tag, fill
from sqlalchemy import String, TypeDecorator, bindparam, event, orm, select
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session, attributes, selectinload
from support import Database, fence, only

from fencepost.guard import TransactionError
from fencepost.guard.sqlalchemy import fenced, raise_mark

pytestmark = pytest.mark.filterwarnings("ignore:This collection has been invalidated")


@pytest.fixture
def session(db: Database) -> Iterator[Session]:
    engine = db.engine()
    with engine.begin() as connection:
        Base.metadata.create_all(connection)
        fill(connection, 600)
    with Session(engine, expire_on_commit=False) as session:
        yield session
    engine.dispose()


def first_cart(session: Session) -> Cart:
    return session.scalars(select(Cart).filter_by(id=1)).one()


@pytest.mark.anyio
@pytest.mark.usefixtures("session")
async def test_objects_are_loaded_in_batches_and_with_their_options(db: Database) -> None:
    engine, statements = db.async_engine(), []
    async with AsyncSession(engine, expire_on_commit=False) as session:
        query = select(Cart).options(selectinload(Cart.notes.and_(Note.id < 1000)))
        carts = (await session.scalars(query.order_by(Cart.id))).all()
        await session.commit()
        db.run("UPDATE carts SET total = 7", "INSERT INTO notes VALUES (999, 1), (1000, 1)")
        event.listen(engine.sync_engine, "before_cursor_execute", lambda *_: statements.append(1))
        async with fenced(session, fence(5)):
            assert {cart.total for cart in carts} == {7}
            assert {note.id for note in carts[0].notes} == {1, 999}
    await engine.dispose()
    assert len(statements) < 10


@only("sqlite")
@pytest.mark.parametrize("name", ["tracked", "plain", "notes", "items", "tags"])
@pytest.mark.parametrize("is_expired_again", [False, True])
def test_change_of_a_replaced_value_is_refused(
    session: Session, name: str, is_expired_again: bool
) -> None:
    def change() -> None:
        if name == "tags":
            value.pop()
        elif isinstance(value, list):
            value.append(Note(id=0) if name == "notes" else Item(id=0))
        else:
            value["key"] = 1
            attributes.flag_modified(cart, name)
        if is_expired_again:
            raise_mark(session, fence(5, "another"))

    cart = first_cart(session)
    value = getattr(cart, name)
    with fenced(session, fence(5)):
        pass
    with pytest.raises(TransactionError, match=f"Cart.{name}|unsaved"), fenced(session, fence(5)):
        change()


@only("sqlite")
def test_replaced_value_is_accepted_if_its_change_is_saved(db: Database, session: Session) -> None:
    cart = first_cart(session)
    plain, tags = cart.plain, cart.tags
    with fenced(session, fence(5)):
        plain["key"] = 1
        cart.plain = plain
        tags.append(Tag(id=0))
    assert db.run("SELECT plain FROM carts WHERE id = 1") == ['{"key": 1}']
    assert db.run("SELECT cart_id FROM tags WHERE id = 0") == [1]


@only("sqlite")
def test_replaced_values_keep_no_objects_alive(session: Session) -> None:
    cart = first_cart(session)
    assert cart.items[0].cart is cart
    with fenced(session, fence(5)):
        del cart
    gc.collect()
    assert not session.identity_map.all_states()


class Unusual(orm.DeclarativeBase):
    pass


class Part(Unusual):
    __tablename__ = "parts"
    id: orm.Mapped[UUID] = orm.mapped_column(primary_key=True, default=uuid4)
    size: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    price: orm.Mapped[int] = orm.mapped_column(default=1, deferred=True)
    doubled: orm.Mapped[int] = orm.query_expression()
    __mapper_args__: Any = {"polymorphic_on": "size", "polymorphic_identity": 1}  # noqa: RUF012


class LargePart(Part):
    __mapper_args__: Any = {"polymorphic_identity": 2}  # noqa: RUF012


def test_batch_with_composite_keys_subclasses_and_expressions(
    db: Database, session: Session
) -> None:
    Unusual.metadata.create_all(session.get_bind())
    session.add_all([Part(), Part(), LargePart(), LargePart()])
    session.commit()
    session.close()
    options = orm.undefer(Part.price), orm.with_expression(Part.doubled, Part.price * 2)
    parts = session.scalars(select(Part).options(*options)).all()
    session.commit()
    db.run("UPDATE parts SET price = 7")
    with session, fenced(session, fence(5)):
        pass
    assert [(part.price, part.doubled) for part in parts] == [(7, 14)] * 4


@only("sqlite")
@pytest.mark.parametrize(
    "loader", ["contains_eager", "joinedload", "subqueryload", "immediateload"]
)
def test_batch_gives_each_object_its_own_children(session: Session, loader: str) -> None:
    option = getattr(orm, loader)(Cart.notes).load_only(Note.cart_id)
    query = select(Cart).join(Cart.notes).options(option)
    carts = session.scalars(query.where(Cart.id < 3).order_by(Cart.id)).unique().all()
    with session, fenced(session, fence(5)):
        pass
    assert [[note.id for note in cart.notes] for cart in carts] == [[1], [2]]


@only("sqlite")
@pytest.mark.parametrize("option", [selectinload(Cart.items), orm.load_only(Cart.total)])
def test_objects_of_a_query_for_two_classes(db: Database, session: Session, option: Any) -> None:
    query = select(Cart, Note).join(Cart.notes).where(Cart.id < 3).options(option)
    rows = session.execute(query).all()
    session.commit()
    db.run("UPDATE carts SET total = 7", "UPDATE notes SET cart_id = 9")
    with session, fenced(session, fence(5)):
        pass
    assert [(cart.total, note.cart_id) for cart, note in rows] == [(7, 9)] * 2


@only("sqlite")
@pytest.mark.parametrize("expires", [False, True])
@pytest.mark.parametrize("changes_again", [False, True])
def test_change_that_is_flagged_too_late_is_refused(
    session: Session, expires: bool, changes_again: bool
) -> None:
    def change() -> None:
        if changes_again:
            cart.plain["later"] = 1
        attributes.flag_modified(cart, "plain")

    session.expire_on_commit = expires
    cart = first_cart(session)
    cart.plain["key"] = 1
    refused = pytest.raises(TransactionError, match=r"Cart\.plain would be lost")
    with refused, fenced(session, fence(5)), fenced(session, fence(5, "another")):
        change()


@only("sqlite")
def test_only_the_first_read_of_a_value_takes_its_fingerprint(session: Session) -> None:
    with patch("marshal.dumps", wraps=marshal.dumps) as dumps:
        carts = session.scalars(select(Cart)).all()
        session.refresh(carts[0])
        dumps.assert_not_called()
        assert carts[0].plain is carts[0].plain
        dumps.assert_called_once()


class Words(TypeDecorator[list[str]]):
    impl = String(99)
    cache_ok = True

    def process_bind_param(self, value: Any, dialect: object) -> str:
        return " ".join(value)

    def process_result_value(self, value: Any, dialect: object) -> Any:
        return value.split()


class Page(Unusual):
    __tablename__ = "pages"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    kind: orm.Mapped[int]
    words: orm.Mapped[list[str]] = orm.mapped_column(Words, doc="The text.")
    __mapper_args__: Any = {"polymorphic_on": "kind", "polymorphic_identity": 1}  # noqa: RUF012


class Cover(Page):
    __mapper_args__: Any = {"polymorphic_identity": 2}  # noqa: RUF012


@only("sqlite")
@pytest.mark.parametrize("key", [1, 2])
def test_late_flag_of_a_custom_type_is_refused(db: Database, session: Session, key: int) -> None:
    Unusual.metadata.create_all(session.get_bind())
    db.run("INSERT INTO pages VALUES (1, 1, 'a'), (2, 2, 'a')")
    pages = {page.id: page for page in session.scalars(select(Page))}
    assert session.scalars(select(orm.aliased(Page).words)).all() == [["a"], ["a"]]
    assert Page.words.__doc__ == "The text."
    pages[key].words.append("b")
    with pytest.raises(TransactionError, match="words would be lost"), fenced(session, fence(5)):
        attributes.flag_modified(pages[key], "words")


@only("sqlite")
def test_flag_without_a_change_is_accepted(db: Database, session: Session) -> None:
    cart = first_cart(session)
    session.commit()
    db.run("""UPDATE carts SET plain = '{"key": 1}'""")
    with fenced(session, fence(5)):
        cart.plain["key"] = 1
        attributes.flag_modified(cart, "plain")
    assert db.run("SELECT plain FROM carts WHERE id = 1") == ['{"key": 1}']


@only("sqlite")
@pytest.mark.filterwarnings("error::RuntimeWarning")
def test_flag_after_the_write_of_another_holder_is_accepted(db: Database, session: Session) -> None:
    cart = first_cart(session)
    session.commit()
    db.run("""UPDATE carts SET plain = '{"other": 1}'""")
    for _ in range(2):
        with fenced(session, fence(5)):
            cart.plain["key"] = 1
            attributes.flag_modified(cart, "plain")
    assert db.run("SELECT plain FROM carts WHERE id = 1") == ['{"other": 1, "key": 1}']


@only("sqlite")
def test_option_with_a_parameter_of_its_query(session: Session) -> None:
    query = select(Cart).options(orm.with_loader_criteria(Cart, Cart.id < bindparam("end")))
    carts = session.scalars(query, {"end": 3}).all()
    with session, fenced(session, fence(5)):
        pass
    assert {cart.id for cart in carts} == {1, 2}


@only("sqlite")
def test_deleted_row_can_leave_a_replaced_collection(db: Database, session: Session) -> None:
    cart = first_cart(session)
    notes = cart.notes
    with fenced(session, fence(5)):
        session.delete(notes.pop())
        session.flush()
        cart.total += 1
    assert db.run("SELECT count(*) FROM notes WHERE id = 1") == [0]
