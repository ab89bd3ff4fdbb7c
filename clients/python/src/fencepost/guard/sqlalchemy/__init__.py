"""Fenced transactions for SQLAlchemy 2: sessions, connections and engines, sync and async."""

from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, overload

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session, scoped_session

from ..._errors import InvalidArgumentError
from .._block import IS_ASYNC, IS_SYNC, NO_TRANSACTION, Block
from .._errors import TransactionError
from .._marks import TABLE, Marks, Tokens
from ._transaction import block, raise_only
from ._watch import Call

if TYPE_CHECKING:  # This module needs greenlet.
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

__all__ = ["araise_mark", "fenced", "include_name", "raise_mark"]


def _add_listeners() -> None:
    """These modules add them when they are imported. An import in a function is never lazy."""
    from . import _attached, _dropped, _filters, _fingerprints, _loads, _replaced, _watch  # noqa: F401


_add_listeners()


@overload
def fenced(
    target: Engine, tokens: Tokens, *, table: str = ..., issuer: str | None = ...
) -> Block[Connection]: ...
@overload
def fenced(
    target: "AsyncEngine", tokens: Tokens, *, table: str = ..., issuer: str | None = ...
) -> Block["AsyncConnection"]: ...
@overload
def fenced[T](
    target: T,
    tokens: Tokens,
    *,
    table: str = ...,
    issuer: str | None = ...,
    bind: "Engine | AsyncEngine | None" = ...,
    unfenced: "Collection[Engine | AsyncEngine]" = ...,
) -> Block[T]: ...
def fenced(
    target: Any,
    tokens: Tokens,
    *,
    table: str = TABLE,
    issuer: str | None = None,
    bind: "Engine | AsyncEngine | None" = None,
    unfenced: "Collection[Engine | AsyncEngine]" = (),
) -> Block[Any]:
    """Returns a block that begins or joins a transaction, and first raises the marks of `tokens`.

    The block takes over a transaction that a session has begun by itself, and commits it.

    Args:
        target: A session, a scoped session, a connection or an engine. For an engine, entering the
            block returns a connection. Asynchronous ones need `async with`.
        tokens: A lease, an `ExclusiveLease`, a `Fence`, the group of `hold_all`, or a list.
        table: The table of marks: its name, or "schema.name".
        issuer: The only issuer to accept. It is assumed for a token without one.
        bind: The engine to fence, if a session has several.
        unfenced: The session's other engines that the block may read from and write to.
    """
    target = _resolve(target)
    call = _call(tokens, table, issuer, bind, unfenced)
    if isinstance(target, Engine):
        return Block(_engine_block(target, call))
    return Block(_async_block(target, call) if _is_async(target) else block(target, call))


def raise_mark(
    target: object,
    tokens: Tokens,
    *,
    table: str = TABLE,
    issuer: str | None = None,
    bind: Engine | None = None,
    unfenced: Collection[Engine] = (),
) -> None:
    """Fences the rest of a transaction that you commit. The arguments are those of `fenced`."""
    handle = _resolve(target)
    if _is_async(handle):
        raise TransactionError(IS_ASYNC)
    if isinstance(handle, Engine):
        raise TransactionError(NO_TRANSACTION)
    raise_only(handle, partial(_call, tokens, table, issuer, bind, unfenced))


async def araise_mark(
    target: object,
    tokens: Tokens,
    *,
    table: str = TABLE,
    issuer: str | None = None,
    bind: "AsyncEngine | None" = None,
    unfenced: "Collection[AsyncEngine]" = (),
) -> None:
    """`raise_mark` for an asynchronous session or connection."""
    handle = _resolve(target)
    if not _is_async(handle):
        raise TransactionError(IS_SYNC)
    if not hasattr(handle, "run_sync"):
        raise TransactionError(NO_TRANSACTION)
    await handle.run_sync(raise_only, partial(_call, tokens, table, issuer, bind, unfenced))


def include_name(name: str | None, kind: str, _parents: object, *, table: str = TABLE) -> bool:
    """Alembic's `include_name`: hides the marks, and the objects of `fencepost guard sql`."""
    table = table.rpartition(".")[2]
    # These three kinds come from alembic_utils.
    if kind in ("function", "trigger"):
        return not any(prefix in (name or "") for prefix in (".fencepost_", ".zz_fencepost_"))
    if kind == "grant_table":
        return f".{table}." not in (name or "")
    return kind != "table" or name not in (table, f"fencepost_{table}_note", "fencepost_notes")


def _call(
    tokens: Tokens, table: str, issuer: str | None, bind: object, unfenced: Collection[object]
) -> Call:
    engines = [_sync_engine(engine) for engine in unfenced]
    return Call(Marks(tokens, table, issuer), _sync_engine(bind), engines)


def _is_async(target: object) -> bool:
    if isinstance(target, Session | Connection | Engine):
        return False
    bases = type(target).__mro__
    return any(base.__module__.startswith("sqlalchemy.ext.asyncio") for base in bases)


def _sync_engine(engine: Any) -> Any:
    return getattr(engine, "sync_engine", engine)


def _resolve(target: Any) -> Any:
    """Returns a session, a connection or an engine."""
    is_async = _is_async(target)
    if isinstance(target, scoped_session) or (is_async and hasattr(target, "registry")):
        return target()
    if isinstance(target, Session | Connection | Engine):
        return target
    if is_async and (hasattr(target, "run_sync") or hasattr(target, "sync_engine")):
        return target
    reason = f"must be a session, a connection or an engine, not {type(target).__name__}"
    raise InvalidArgumentError("target", reason)


@contextmanager
def _engine_block(engine: Engine, call: Call) -> Iterator[Connection]:
    with engine.connect() as connection, block(connection, call):
        yield connection


@asynccontextmanager
async def _async_block(target: Any, call: Call) -> AsyncIterator[Any]:
    if not hasattr(target, "run_sync"):
        async with target.connect() as connection, _async_block(connection, call):
            yield connection
        return
    manager = await target.run_sync(block, call)
    await target.run_sync(lambda _: manager.__enter__())
    try:
        yield target
    except BaseException as error:
        await target.run_sync(lambda _, e: manager.__exit__(type(e), e, e.__traceback__), error)
        raise
    await target.run_sync(lambda _: manager.__exit__(None, None, None))
