"""Prints what the import of the SQLAlchemy guard costs outside fenced blocks, with SQLite.

Run it with a Python that has the client and SQLAlchemy. It takes about a minute.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from sqlalchemy import JSON, ForeignKey, create_engine, insert, select
from sqlalchemy.orm import (
    DeclarativeBase,
    InstanceState,
    Mapped,
    Session,
    mapped_column,
    relationship,
    selectinload,
)

from measure import Case, compare

ROWS = 100
QUERIES = 10
SMALL = {"color": "red", "size": 3, "tags": ["x", "y"]}
# This has 1 KB as text.
LARGE = [{"item": f"A{n}", "count": n, "tags": ["x", "y"]} for n in range(20)]


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(default="order")
    total: Mapped[int] = mapped_column(default=0)


class Plain(Base):
    __tablename__ = "plain"
    children: Mapped[list[Child]] = relationship()


class Child(Base):
    __tablename__ = "children"
    parent_id: Mapped[int] = mapped_column(ForeignKey(Plain.id))


class Small(Base):
    __tablename__ = "small"
    document: Mapped[Any] = mapped_column(JSON)


class Large(Base):
    __tablename__ = "large"
    document: Mapped[Any] = mapped_column(JSON)


# CPython shares the attribute names that the first instances of a class use. A program imports the
# guard before its first load, so the guard's attribute is among them. Here, the import comes later,
# which would add 6 % to a load of plain rows.
first_state: Any = InstanceState.__new__(InstanceState)
first_state.fencepost_since = 0

engine = create_engine("sqlite://")
with engine.begin() as connection:
    Base.metadata.create_all(connection)
    connection.execute(insert(Plain), [{"total": key} for key in range(ROWS)])
    connection.execute(insert(Child), [{"parent_id": key + 1} for key in range(ROWS)])
    connection.execute(insert(Small), [{"document": SMALL}] * ROWS)
    connection.execute(insert(Large), [{"document": LARGE}] * ROWS)


def load(kind: type[Base], *options: Any) -> object:
    with Session(engine) as session:
        return session.scalars(select(kind).options(*options)).all()


def load_and_read(kind: type[Small | Large]) -> object:
    with Session(engine) as session:
        rows: Any = session.scalars(select(kind)).all()
        return [row.document for row in rows]


def get() -> None:
    for key in range(QUERIES):
        with Session(engine) as session, session.begin():
            session.get(Plain, key + 1)


def change() -> None:
    for key in range(QUERIES):
        with Session(engine) as session, session.begin():
            session.get_one(Plain, key + 1).total += 1


def core() -> None:
    query = select(Plain.__table__).filter_by(id=1)
    for _ in range(QUERIES):
        with engine.connect() as connection:
            connection.execute(query).all()


def case(work: Callable[..., object], *arguments: object) -> Case:
    return lambda: partial(work, *arguments)


CASES = {
    "load plain rows": case(load, Plain),
    "load rows with JSON": case(load, Large),
    "load and read JSON of 50 bytes": case(load_and_read, Small),
    "load and read JSON of 1 KB": case(load_and_read, Large),
    "load with `selectinload`": case(load, Plain, selectinload(Plain.children)),
    "the same with a filter": case(load, Plain, selectinload(Plain.children.and_(Child.id > 0))),
    "begin, `get`, commit": case(get),
    "begin, `get`, change, commit": case(change),
    "a Core `select`, without any session": case(core),
}

if __name__ == "__main__":
    compare("fencepost.guard.sqlalchemy", CASES)
