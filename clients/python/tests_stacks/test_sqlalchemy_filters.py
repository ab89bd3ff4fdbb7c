"""A value that was loaded with a filter keeps it in the block, or its use is refused."""

import pickle
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from sqlalchemy import (
    Engine,
    ForeignKey,
    bindparam,
    event,
    insert,
    lambda_stmt,
    orm,
    select,
    text,
    update,
)
from sqlalchemy.exc import OperationalError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Mapped, ORMExecuteState, Session, mapped_column, relationship
from sqlalchemy.orm.attributes import set_committed_value
from support import Database, fence, only

from fencepost.guard import TransactionError
from fencepost.guard.sqlalchemy import fenced, raise_mark

pytestmark = pytest.mark.filterwarnings("ignore:.*noload.* is deprecated")


class Base(orm.DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    id: Mapped[int] = mapped_column(primary_key=True)
    credit: Mapped[int]
    sponsor_id: Mapped[int | None] = mapped_column(ForeignKey("customers.id"))
    doubled: Mapped[int] = orm.query_expression()
    sponsored: Mapped[list[Customer]] = relationship()
    orders: Mapped[list[Order]] = relationship(
        back_populates="customer", cascade="all, delete-orphan"
    )
    one_order: Mapped[Order | None] = relationship(viewonly=True)


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    customer_id: Mapped[int | None] = mapped_column(ForeignKey(Customer.id))
    is_paid: Mapped[int]
    customer: Mapped[Customer | None] = relationship(back_populates="orders")
    lines: Mapped[list[Line]] = relationship(cascade="all")


class Line(Base):
    __tablename__ = "order_lines"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey(Order.id))


UNPAID = Order.is_paid == 0
CUSTOMERS = select(Customer).order_by(Customer.id)
FIRST = CUSTOMERS.where(Customer.id == 1)
JOINED = FIRST.join(Customer.orders).where(UNPAID).options(orm.contains_eager(Customer.orders))
SELECTED = FIRST.options(orm.selectinload(Customer.orders.and_(UNPAID)))
CRITERIA = FIRST.options(orm.selectinload(Customer.orders), orm.with_loader_criteria(Order, UNPAID))
LOADERS = ["selectinload", "joinedload", "subqueryload", "lazyload", "immediateload"]
ALIAS = orm.aliased(Order)
SUBSET = orm.aliased(Order, select(Order).where(UNPAID).subquery())
LIMITED = orm.aliased(Order, select(Order).where(UNPAID).order_by(Order.id).limit(2).subquery())


@pytest.fixture
def engine(db: Database) -> Iterator[Engine]:
    engine = db.engine()
    Base.metadata.create_all(engine)
    db.run(
        "INSERT INTO customers VALUES (1, 1, NULL), (2, 1, 1), (3, 0, 1)",
        "INSERT INTO orders VALUES (1, 1, 0), (2, 1, 1), (3, 1, 0), (4, 2, 0), (5, 2, 1)",
        "INSERT INTO order_lines VALUES (1, 1), (2, 1), (3, 2)",
    )
    yield engine
    engine.dispose()


@pytest.fixture(params=["expires", "reloads"])
def session(request: pytest.FixtureRequest, engine: Engine) -> Iterator[Session]:
    with Session(engine, expire_on_commit=request.param == "expires") as session:
        yield session


def load(session: Session, query: Any, **parameters: object) -> Any:
    return session.scalars(query, parameters).unique().all()[0]


def ids(value: Any) -> Any:
    if isinstance(value, list):
        return sorted(row.id for row in value)
    return value and value.id


def refused(name: str) -> Any:
    return pytest.raises(TransactionError, match=f"{name} was loaded before the mark")


def with_options(*options: Any, query: Any = CUSTOMERS) -> Callable[[Session], Any]:
    return lambda session: load(session, query.options(*options))


def with_listener(session: Session) -> Any:
    @event.listens_for(session, "do_orm_execute")
    def hide_paid(query: ORMExecuteState) -> None:
        if query.execution_options.get("hides_paid") and not query.is_relationship_load:
            query.statement = query.statement.options(orm.with_loader_criteria(Order, UNPAID))

    query = CUSTOMERS.options(orm.selectinload(Customer.orders))
    return load(session, query.execution_options(hides_paid=True))


def cached(query: Callable[[int], Any]) -> Callable[[Session], Any]:
    """SQLAlchemy has compiled the statement with another value."""

    def prepare(session: Session) -> Any:
        with Session(session.get_bind()) as earlier:
            load(earlier, query(1))
        return load(session, query(0))

    return prepare


def selected(is_paid: int) -> Any:
    return FIRST.options(orm.selectinload(Customer.orders.and_(Order.is_paid == is_paid)))


def joined_in_lambda(is_paid: int) -> Any:
    query = FIRST.join(Customer.orders).options(orm.contains_eager(Customer.orders))
    return lambda_stmt(lambda: query.where(Order.is_paid == is_paid))


def selected_in_lambda(is_paid: int) -> Any:
    return lambda_stmt(
        lambda: select(Customer).options(
            orm.selectinload(Customer.orders.and_(Order.is_paid == is_paid))
        )
    )


def after_refresh(loader: str) -> Callable[[Session], Any]:
    def refresh(session: Session) -> Any:
        customer = with_options(getattr(orm, loader)(Customer.orders.and_(UNPAID)))(session)
        session.refresh(customer)
        return customer

    return refresh


def after_expiry(session: Session) -> Any:
    """The options still have a filter, but the value has none."""
    customer = load(session, FIRST.options(orm.joinedload(Customer.orders.and_(UNPAID))))
    session.expire(customer, ["orders"])
    assert customer.orders
    return customer


def orders(customer: Any) -> Any:
    return ids(customer.orders)


def lines(customer: Any) -> Any:
    return {order.id: ids(order.lines) for order in customer.orders}


# How a program loads its object, and what it then reads.
CASES: dict[str, tuple[Callable[[Session], Any], Callable[[Any], Any]]] = {
    **{
        name: (with_options(getattr(orm, name)(Customer.orders.and_(UNPAID))), orders)
        for name in LOADERS
    },
    **{f"{name}, refreshed": (after_refresh(name), orders) for name in LOADERS},
    **{
        f"{outer}, {inner}": (
            with_options(
                getattr(orm, outer)(Customer.orders.and_(UNPAID)).options(
                    getattr(orm, inner)(Order.lines.and_(Line.id > 1))
                )
            ),
            lines,
        )
        for outer in LOADERS[:4]
        for inner in LOADERS[:4]
    },
    **{
        f"{name}, criteria, {propagates}": (
            with_options(
                getattr(orm, name)(Customer.orders),
                orm.with_loader_criteria(Order, UNPAID, propagate_to_loaders=propagates),
            ),
            orders,
        )
        for name in LOADERS
        for propagates in (False, True)
    },
    "expired": (after_expiry, orders),
    "listener": (with_listener, orders),
    "cached statement": (cached(selected), orders),
    "parameter": (
        lambda session: load(
            session,
            FIRST.options(orm.joinedload(Customer.orders.and_(Order.is_paid == bindparam("p", 1)))),
            p=0,
        ),
        orders,
    ),
    "get": (
        lambda session: session.get(
            Customer,
            1,
            options=[orm.selectinload(Customer.orders.and_(UNPAID))],
            populate_existing=True,
        ),
        orders,
    ),
    "query": (
        lambda session: (
            session.query(Customer)
            .join(Customer.orders)
            .filter(UNPAID, Customer.id == 1)
            .options(orm.contains_eager(Customer.orders))
            .one()
        ),
        orders,
    ),
    "lambda": (cached(selected_in_lambda), orders),
    "contains_eager, lambda": (cached(joined_in_lambda), orders),
    "recursion": (
        with_options(
            orm.selectinload(Customer.sponsored.and_(Customer.credit == 0), recursion_depth=2),
            query=FIRST,
        ),
        lambda customer: [(each.id, ids(each.sponsored)) for each in customer.sponsored],
    ),
    "two classes": (
        with_options(
            orm.selectinload(Customer.orders.and_(UNPAID)),
            orm.load_only(Line.order_id),
            query=FIRST.add_columns(Line).join(Line, Line.id == Customer.id),
        ),
        orders,
    ),
    "contains_eager": (with_options(query=JOINED), orders),
    "contains_eager, limit": (with_options(query=JOINED.order_by(Order.id).limit(1)), orders),
    "contains_eager, alias": (
        with_options(
            orm.contains_eager(Customer.orders.of_type(ALIAS)),
            query=CUSTOMERS.outerjoin(Customer.orders.of_type(ALIAS).and_(ALIAS.is_paid == 0)),
        ),
        orders,
    ),
    "contains_eager, subquery": (
        with_options(
            orm.contains_eager(Customer.orders.of_type(LIMITED)),
            query=CUSTOMERS.join(Customer.orders.of_type(LIMITED)),
        ),
        orders,
    ),
    "contains_eager, nested": (
        with_options(
            orm.contains_eager(Customer.orders).contains_eager(Order.lines),
            query=FIRST.join(Customer.orders).join(Order.lines).where(Line.id == 2),
        ),
        lines,
    ),
    "contains_eager, one to one": (
        with_options(
            orm.contains_eager(Customer.one_order),
            query=FIRST.join(Customer.one_order).where(Order.id == 3),
        ),
        lambda customer: ids(customer.one_order),
    ),
    "contains_eager, many to one": (
        with_options(
            orm.contains_eager(Order.customer),
            query=select(Order).outerjoin(Order.customer.and_(Customer.credit == 0)),
        ),
        lambda order: ids(order.customer),
    ),
    "criteria, many to one": (
        with_options(
            orm.joinedload(Order.customer),
            orm.with_loader_criteria(Customer, Customer.credit == 0),
            query=select(Order),
        ),
        lambda order: ids(order.customer),
    ),
    "self-referential": (
        with_options(orm.joinedload(Customer.sponsored.and_(Customer.credit == 0)), query=FIRST),
        lambda customer: [(each.id, ids(each.sponsored)) for each in customer.sponsored],
    ),
    "of_type": (with_options(orm.selectinload(Customer.orders.of_type(SUBSET))), orders),
    "of_type, joined": (with_options(orm.joinedload(Customer.orders.of_type(SUBSET))), orders),
    "inner join": (
        with_options(orm.joinedload(Customer.orders).joinedload(Order.lines, innerjoin=True)),
        orders,
    ),
    "noload": (lambda session: load(session, FIRST.options(orm.noload(Customer.orders))), orders),
    "noload, wildcard": (lambda session: load(session, FIRST.options(orm.noload("*"))), orders),
    "with_expression": (
        with_options(orm.with_expression(Customer.doubled, Customer.credit * 2)),
        lambda customer: customer.doubled,
    ),
}


def compare(session: Session, case: str, is_known: bool) -> Iterator[Callable[[], None]]:
    """Yields a check for each block: the program reads what it would read without the guard."""
    prepare, read = CASES[case]

    def start(session: Session) -> Any:
        # An object that the session already has does not keep the options of a later query.
        known = [*session.scalars(CUSTOMERS), *session.scalars(select(Order))] if is_known else []
        return prepare(session), known

    with Session(session.get_bind()) as unguarded:
        plain, _known = start(unguarded)
        expected = read(plain)
    row, _known = start(session)

    def check() -> None:
        assert read(row) == expected

    def check_after_a_column() -> None:
        assert row.id
        check()

    yield from (lambda: None, check_after_a_column, check)


@only("sqlite")
@pytest.mark.parametrize("is_known", [False, True])
@pytest.mark.parametrize("case", CASES)
def test_value_keeps_its_filter(session: Session, case: str, is_known: bool) -> None:
    with session.begin():
        for token, check in enumerate(compare(session, case, is_known), 5):
            with fenced(session, fence(token)):
                check()


@only("sqlite")
@pytest.mark.anyio
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("case", [case for case in CASES if "lazyload" not in case])
async def test_value_of_an_async_session_keeps_its_filter(db: Database, case: str) -> None:
    prepare, read = CASES[case]
    engine = db.async_engine()
    async with AsyncSession(engine, expire_on_commit=False) as session:
        row = await session.run_sync(prepare)
        expected = await session.run_sync(lambda _: read(row))
        for token in 5, 6:
            async with fenced(session, fence(token)):
                assert read(row) == expected
    await engine.dispose()


@contextmanager
def own_commit(session: Session, tokens: Any) -> Iterator[None]:
    raise_mark(session, tokens)
    yield
    session.commit()


def stored(db: Database) -> Any:
    return db.run("SELECT id FROM orders WHERE id < 4 ORDER BY id")


@pytest.mark.parametrize("form", [fenced, own_commit])
@pytest.mark.parametrize("query", [SELECTED, JOINED], ids=["selectinload", "contains_eager"])
def test_job_deletes_only_the_orders_that_are_still_unpaid(
    db: Database, session: Session, query: Any, form: Any
) -> None:
    customer = load(session, query)
    session.execute(text("UPDATE orders SET is_paid = 1 WHERE id = 3"))
    with form(session, fence(5)):
        for order in customer.orders:
            session.delete(order)
    assert stored(db) == [2, 3]


@only("sqlite")
@pytest.mark.parametrize("query", [SELECTED, JOINED], ids=["selectinload", "contains_eager"])
@pytest.mark.parametrize("change", ["delete", "assign"])
def test_cascade_reaches_only_the_filtered_members(
    db: Database, session: Session, query: Any, change: str
) -> None:
    customer = load(session, query)
    with fenced(session, fence(5)):
        session.delete(customer) if change == "delete" else setattr(customer, "orders", [])
    assert stored(db) == [2]


@only("sqlite")
def test_option_keeps_its_filter_if_the_query_no_longer_finds_the_object(
    db: Database, session: Session
) -> None:
    customer = load(session, SELECTED.where(Customer.credit == 1))
    db.run("UPDATE customers SET credit = 0")
    with fenced(session, fence(5)):
        assert orders(customer) == [1, 3]


@only("sqlite")
def test_join_that_no_longer_finds_the_object_is_refused_only_on_use(
    db: Database, session: Session
) -> None:
    db.run("DELETE FROM orders WHERE id = 2")
    customer = load(session, JOINED)
    db.run("UPDATE orders SET is_paid = 1")
    for token in 5, 6:
        raise_mark(session, fence(token))
        customer.credit += 1
        session.flush()
        for use in orders, session.delete:
            with refused("Customer.orders"):
                use(customer)
    session.commit()
    assert db.run("SELECT credit FROM customers WHERE id = 1") == [3]
    session.expire(customer)
    assert orders(customer) == [1, 3]


@only("sqlite")
def test_join_to_the_parent_row_outlives_the_conditions_of_its_query(
    db: Database, session: Session
) -> None:
    query = select(Order).join(Order.customer).options(orm.contains_eager(Order.customer))
    order = load(session, query.where(UNPAID, Order.id == 1))
    db.run("UPDATE orders SET is_paid = 1", "UPDATE customers SET credit = 7")
    with fenced(session, fence(5)):
        assert order.customer.credit == 7


@only("sqlite")
def test_assigned_object_has_no_filter(session: Session) -> None:
    option = orm.joinedload(Order.customer.and_(Customer.credit == 0))
    order = load(session, select(Order).options(option))
    order.customer = session.get(Customer, 2)
    session.flush()
    with fenced(session, fence(5)):
        assert ids(order.customer) == 2


def by_hand(session: Session, *keys: int) -> Any:
    customer = load(session, FIRST)
    set_committed_value(customer, "orders", [session.get(Order, key) for key in keys])
    return customer


def unpickled(session: Session, query: Any) -> Any:
    customer = pickle.loads(pickle.dumps(load(session, query)))
    session.expunge_all()
    session.add(customer)
    return customer


def from_text(session: Session) -> Any:
    rows = text("SELECT 1 AS customer, id FROM orders WHERE id = 1")
    columns = rows.columns(Customer.id, Order.id)
    query = select(Customer).from_statement(columns).options(orm.contains_eager(Customer.orders))
    return load(session, query)


@only("sqlite")
@pytest.mark.parametrize(
    "prepare",
    [lambda session: by_hand(session, 1), lambda session: unpickled(session, JOINED), from_text],
    ids=["set_committed_value", "pickle", "text"],
)
def test_filter_without_a_query_is_refused_only_on_use(
    session: Session, prepare: Callable[[Session], Any]
) -> None:
    customer = prepare(session)
    with fenced(session, fence(5)):
        assert customer.credit == 1
        with refused("Customer.orders"):
            orders(customer)
        assert orders(load(session, SELECTED)) == [1, 3]


@only("sqlite")
def test_single_object_that_was_set_by_hand_is_refused(session: Session) -> None:
    order = load(session, select(Order))
    set_committed_value(order, "customer", None)
    with refused("Order.customer"), fenced(session, fence(5)):
        ids(order.customer)


@only("sqlite")
def test_complete_value_that_was_set_by_hand_is_accepted_until_a_member_changes(
    db: Database, session: Session
) -> None:
    customer = by_hand(session, 1, 2, 3)
    raise_mark(session, fence(5))
    assert orders(customer) == [1, 2, 3]
    session.execute(text("UPDATE orders SET is_paid = 1"))
    raise_mark(session, fence(6))
    with refused("Customer.orders"):
        orders(customer)


@only("postgresql")
def test_query_that_writes_does_not_run_again(db: Database, session: Session) -> None:
    write = update(Customer).values(credit=Customer.credit + 1).returning(Customer.id).cte()
    customer = load(session, JOINED.join(write, write.c.id == Customer.id))
    with fenced(session, fence(5)), refused("Customer.orders"):
        orders(customer)
    assert db.run("SELECT credit FROM customers WHERE id = 1") == [2]


@only("sqlite")
def test_inserted_object_keeps_its_filter(db: Database, session: Session) -> None:
    db.run("INSERT INTO orders VALUES (6, 4, 0), (7, 4, 1)")
    query = insert(Customer).returning(Customer)
    query = query.options(orm.selectinload(Customer.orders.and_(UNPAID)))
    customer = session.scalars(query, [{"id": key, "credit": 0} for key in (4, 5)]).all()[0]
    with fenced(session, fence(5)):
        assert orders(customer) == [6]


@only("sqlite")
def test_repeated_query_overwrites_no_change(db: Database, session: Session) -> None:
    session.autoflush = False
    customer = load(session, JOINED.execution_options(populate_existing=True))
    with fenced(session, fence(5)):
        customer.credit = 7
        assert orders(customer) == [1, 3]
    assert db.run("SELECT credit FROM customers WHERE id = 1") == [7]


@only("sqlite")
@pytest.mark.parametrize("is_polymorphic", [False, True])
def test_subclass_keeps_the_filter_of_a_dictionary(session: Session, is_polymorphic: bool) -> None:
    class Person(orm.declarative_base()):  # type: ignore[misc]
        __table__ = Customer.__table__
        __mapper_args__: Any = {"polymorphic_on": "credit", "polymorphic_identity": 0}  # noqa: RUF012

    class Buyer(Person):
        __mapper_args__: Any = {"polymorphic_identity": 1}  # noqa: RUF012
        orders = relationship(Order, collection_class=orm.attribute_keyed_dict("id"), viewonly=True)

    kind = orm.with_polymorphic(Person, [Buyer])
    query = select(kind if is_polymorphic else Buyer).filter_by(id=1)
    attribute = (kind.Buyer if is_polymorphic else Buyer).orders
    buyer = load(session, query.options(orm.selectinload(attribute.and_(UNPAID))))
    with fenced(session, fence(5)):
        assert sorted(buyer.orders) == [1, 3]


@only("sqlite")
def test_merged_value_keeps_its_filter(engine: Engine, session: Session) -> None:
    with Session(engine) as earlier:
        customer = session.merge(load(earlier, JOINED), load=False)
    with fenced(session, fence(5)):
        assert orders(customer) == [1, 3]


@only("sqlite")
@pytest.mark.parametrize("lazy", ["joined", "selectin", "subquery", "immediate", "raise"])
def test_loader_of_the_mapping_does_not_replace_a_filtered_value(
    session: Session, lazy: Any
) -> None:
    class Eager(orm.declarative_base()):  # type: ignore[misc]
        __table__ = Customer.__table__
        orders = relationship(Order, lazy=lazy, viewonly=True)

    query = select(Eager).filter_by(id=1)
    option = orm.contains_eager(Eager.orders)
    customer = load(session, query.join(Eager.orders).where(UNPAID).options(option))
    with fenced(session, fence(5)):
        assert load(session, query) is customer
        assert orders(customer) == [1, 3]


@only("sqlite")
@pytest.mark.parametrize("lazy", ["joined", "selectin"])
def test_loader_of_the_mapping_does_not_drop_criteria(session: Session, lazy: Any) -> None:
    class Eager(orm.declarative_base()):  # type: ignore[misc]
        __table__ = Customer.__table__
        orders = relationship(Order, lazy=lazy, viewonly=True)

    query = select(Eager).filter_by(id=1)
    customer = load(session, query.options(orm.with_loader_criteria(Order, UNPAID)))
    with fenced(session, fence(5)):
        assert load(session, query) is customer
        assert orders(customer) == [1, 3]


@only("sqlite")
@pytest.mark.parametrize("filters", ["option", "criteria", "join"])
def test_filtered_values_are_reloaded_together(engine: Engine, filters: str) -> None:
    query = {
        "option": CUSTOMERS.options(orm.joinedload(Customer.orders.and_(UNPAID))),
        "criteria": CUSTOMERS.options(
            orm.joinedload(Customer.orders), orm.with_loader_criteria(Order, UNPAID)
        ),
        "join": CUSTOMERS.outerjoin(Customer.orders.and_(UNPAID)).options(
            orm.contains_eager(Customer.orders)
        ),
    }[filters]
    statements = []
    with Session(engine, expire_on_commit=False) as session:
        customers = session.scalars(query).unique().all()
        event.listen(engine, "before_cursor_execute", lambda *_: statements.append(1))
        with fenced(session, fence(5)):
            assert [*map(orders, customers)] == [[1, 3], [4], []]
    assert len(statements) == 2


@only("sqlite")
@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("loader", LOADERS[:3])
def test_filter_of_one_object_does_not_spread_to_another(session: Session, loader: str) -> None:
    def query(*criteria: Any) -> Any:
        alias = orm.aliased(Customer)
        option = getattr(orm, loader)(alias.orders.and_(*criteria))
        return select(alias).order_by(alias.id).options(option)

    whole = load(session, FIRST)
    assert orders(whole) == [1, 2, 3]
    paid = load(session, query(Order.is_paid == 1).offset(1).limit(1))
    everyone = session.scalars(query(UNPAID)).unique().all()
    with fenced(session, fence(5)):
        assert [orders(each) for each in (everyone[2], paid, whole)] == [[], [5], [1, 2, 3]]


@only("sqlite")
@pytest.mark.parametrize("outer", ["joinedload", "lazyload"])
@pytest.mark.parametrize("inner", ["joinedload", "selectinload"])
def test_options_of_another_object_do_not_replace_the_filter(
    session: Session, outer: str, inner: str
) -> None:
    customer = load(session, JOINED)
    option = getattr(orm, outer)(Order.customer).options(getattr(orm, inner)(Customer.orders))
    order = load(session, select(Order).filter_by(id=2).options(option))
    with fenced(session, fence(5)):
        assert order.is_paid
        assert order.customer is customer
        assert orders(customer) == [1, 3]


@only("sqlite")
def test_filter_of_a_query_in_the_block_replaces_the_old_one(engine: Engine) -> None:
    with Session(engine) as session:
        customer = load(session, JOINED)
        for token in 5, 6:
            raise_mark(session, fence(token))
            if token == 5:
                load(session, selected(1))
            assert orders(customer) == [2]


@only("sqlite")
@pytest.mark.parametrize("query", [SELECTED, JOINED, CRITERIA], ids=["and_", "join", "criteria"])
@pytest.mark.parametrize("loader", LOADERS[:3])
def test_unfiltered_query_in_the_block_widens_only_if_it_overwrites(
    session: Session, query: Any, loader: str
) -> None:
    customer = load(session, query)
    whole = FIRST.options(getattr(orm, loader)(Customer.orders))
    with fenced(session, fence(5)):
        load(session, whole)
        assert orders(customer) == [1, 3]
        load(session, whole.execution_options(populate_existing=True))
        assert orders(customer) == [1, 2, 3]


@only("sqlite")
@pytest.mark.parametrize(
    "prepare",
    [lambda session: by_hand(session, 1), with_options(orm.lazyload(Customer.orders.and_(UNPAID)))],
    ids=["lost", "never loaded"],
)
def test_unfiltered_query_in_the_block_fills_a_value_that_is_not_kept(
    engine: Engine, prepare: Callable[[Session], Any]
) -> None:
    with Session(engine) as session:
        customer = prepare(session)
        with fenced(session, fence(5)):
            load(session, FIRST.options(orm.selectinload(Customer.orders)))
            assert orders(customer) == [1, 2, 3]


@only("sqlite")
@pytest.mark.parametrize("query", [SELECTED, JOINED, CRITERIA], ids=["and_", "join", "criteria"])
@pytest.mark.parametrize("is_detached", [False, True])
def test_merge_replaces_only_the_filtered_members(
    db: Database, engine: Engine, session: Session, query: Any, is_detached: bool
) -> None:
    copy = Customer(id=1)
    if is_detached:  # The merge copies its loaders.
        with Session(engine) as earlier:
            options = orm.defer(Customer.credit), orm.selectinload(Customer.orders.and_(UNPAID))
            copy = load(earlier, FIRST.options(*options))
    copy.orders = []
    customer = load(session, query)
    with fenced(session, fence(5)):
        assert session.merge(copy) is customer
    assert stored(db) == [2]


@only("sqlite")
def test_merge_that_drops_the_criteria_does_not_widen_their_value(session: Session) -> None:
    customer = load(session, CRITERIA)
    with fenced(session, fence(5)):
        session.merge(Customer(id=1))
        assert orders(customer) == [1, 3]
        with refused("Customer.orders"), fenced(session, fence(5, "other")):
            orders(customer)


@only("sqlite")
def test_unused_filter_costs_no_statement(engine: Engine) -> None:
    statements = []
    with Session(engine) as session:
        customer = load(session, JOINED)
        event.listen(engine, "before_cursor_execute", lambda *_: statements.append(1))
        with fenced(session, fence(5)):
            pass
        assert len(statements) == 1
        # The commit has expired the value, as it does without the guard.
        with fenced(session, fence(5)):
            assert orders(customer) == [1, 2, 3]


@only("sqlite")
def test_filter_outlives_a_failure_of_its_query(engine: Engine) -> None:
    with Session(engine) as session:
        customer = load(session, SELECTED)
        with fenced(session, fence(5)):
            session.execute(text("ALTER TABLE orders RENAME TO hidden"))
            with pytest.raises(OperationalError):
                orders(customer)
            session.execute(text("ALTER TABLE hidden RENAME TO orders"))
            assert orders(customer) == [1, 3]
