"""Tells a change in place of a plain value, such as JSON, from the write of another holder.

SQLAlchemy keeps no copy of what it has loaded, so the guard keeps a snapshot. Taking it during
the load would slow every query. The application cannot change a value before it has read the
attribute, so the first read takes it.
"""

import marshal
from collections.abc import Collection
from functools import lru_cache
from typing import Any

from sqlalchemy import TypeDecorator, event
from sqlalchemy.orm import InstanceState, InstrumentedAttribute, Mapper, class_mapper
from sqlalchemy.orm.attributes import instance_state
from sqlalchemy.types import Indexable

_PLAIN = (dict, list, set)
# An attribute of the state, with the id and a snapshot of each plain value as it was first
# read or last written. A weak dictionary would be slower.
_STORED = "fencepost_stored"
_read = InstrumentedAttribute.__get__


class _WatchedAttribute(InstrumentedAttribute[Any]):
    """SQLAlchemy has no event for reading an attribute."""

    __slots__ = ()
    __doc__ = vars(InstrumentedAttribute)["__doc__"]  # This property has the column's `doc`.
    inherit_cache = True

    def __get__(self, instance: Any, owner: Any = None) -> Any:
        value = _read(self, instance, owner)
        if type(value) in _PLAIN:
            stored = instance_state(instance).__dict__.setdefault(_STORED, {})
            key = self.key
            if key not in stored or stored[key][0] != id(value):
                stored[key] = id(value), _snapshot(value)
        return value


@lru_cache(maxsize=1024)
def watch_reads(kind: Any) -> list[str]:
    """Watches the attributes of a class that may have plain values, and returns their names."""
    mapper = class_mapper(kind, configure=False)
    names = [name for name, column in mapper.columns.items() if _may_be_plain(column.type)]
    for name in names:
        if type(attribute := mapper.class_manager.get(name)) is InstrumentedAttribute:
            attribute.__class__ = _WatchedAttribute
    return names


def _may_be_plain(column_type: Any) -> bool:
    """Returns whether a type is JSON or an array, or converts its results."""
    if not isinstance(column_type, TypeDecorator):
        return isinstance(column_type, Indexable)
    return _may_be_plain(column_type.impl) or any(
        getattr(type(column_type), method) is not getattr(TypeDecorator, method)
        for method in ("process_result_value", "result_processor", "load_dialect_impl")
    )


def _snapshot(value: Any) -> bytes | str:
    """Takes half the time of `fingerprint`, but equal values can have different snapshots."""
    try:
        return marshal.dumps(value)
    except ValueError:
        return repr(value)


def fingerprint(value: Any) -> object:
    try:
        # This is faster than `repr`. In version 2, the result depends only on the contents.
        return marshal.dumps(value, 2)
    except ValueError:
        return repr(value)


def has_changed(state: InstanceState[Any], name: str, value: Any) -> bool:
    identity, stored = getattr(state, _STORED, {}).get(name, (None, None))
    if identity != id(value):
        return False
    before = fingerprint(marshal.loads(stored)) if isinstance(stored, bytes) else stored
    return fingerprint(value) != before


def forget(state: InstanceState[Any], names: Collection[str] | None) -> None:
    """Call this for values that were loaded again, because one may get the id of the old one."""
    if stored := getattr(state, _STORED, None):
        for name in [*stored] if names is None else names:
            stored.pop(name, None)


def _record(state: InstanceState[Any], names: Collection[str] | None = None) -> None:
    kind: Any = state.class_
    for name in watch_reads(kind):
        if (names is None or name in names) and type(value := state.dict.get(name)) in _PLAIN:
            state.__dict__.setdefault(_STORED, {})[name] = id(value), _snapshot(value)


@event.listens_for(Mapper, "after_insert", raw=True)
def _on_inserted(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    _record(state)


@event.listens_for(Mapper, "after_update", raw=True)
def _on_updated(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    _record(state, state.committed_state)
