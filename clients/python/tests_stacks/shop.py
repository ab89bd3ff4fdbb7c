"""A mapping with each kind of value that the guard's reload replaces."""

from sqlalchemy import JSON, Connection, ForeignKey, insert
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship


class Base(DeclarativeBase):
    pass


class Cart(Base):
    __tablename__ = "carts"
    id: Mapped[int] = mapped_column(primary_key=True)
    total: Mapped[int] = mapped_column(default=0)
    tracked: Mapped[dict[str, int]] = mapped_column(MutableDict.as_mutable(JSON()), default=dict)
    plain: Mapped[dict[str, int]] = mapped_column(JSON(), default=dict)
    notes: Mapped[list[Note]] = relationship()
    items: Mapped[list[Item]] = relationship(back_populates="cart", cascade="all, delete-orphan")
    tags: Mapped[list[Tag]] = relationship(back_populates="cart")


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    cart_id: Mapped[int | None] = mapped_column(ForeignKey(Cart.id))


class Item(Base):
    __tablename__ = "items"
    id: Mapped[int] = mapped_column(primary_key=True)
    cart_id: Mapped[int | None] = mapped_column(ForeignKey(Cart.id))
    cart: Mapped[Cart] = relationship(back_populates="items")


class Tag(Base):
    __tablename__ = "tags"
    id: Mapped[int] = mapped_column(primary_key=True)
    cart_id: Mapped[int | None] = mapped_column(ForeignKey(Cart.id))
    cart: Mapped[Cart] = relationship(back_populates="tags")


def fill(connection: Connection, carts: int = 2) -> None:
    """Replaces all rows. Each cart gets one child of each kind."""
    for table in reversed(Base.metadata.sorted_tables):
        connection.execute(table.delete())
    keys = range(1, carts + 1)
    connection.execute(insert(Cart), [{"id": key} for key in keys])
    for child in Note, Item, Tag:
        connection.execute(insert(child), [{"id": key, "cart_id": key} for key in keys])
