"""Refuses to save an object from before the mark, if `add` or `merge` has brought it in later.

The guard cannot reload such an object: the event of `add` precedes its cascade, and cannot wait in
asynchronous code. So the flush compares the row with what the object had read or written.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import date
from enum import Enum
from functools import wraps
from itertools import count
from typing import Any
from uuid import UUID
from weakref import WeakKeyDictionary

from sqlalchemy import Column, Connection, event, select
from sqlalchemy.ext.mutable import Mutable
from sqlalchemy.orm import InstanceState, LoaderCallableStatus, Mapper, Session
from sqlalchemy.orm.attributes import instance_state

from .._errors import TransactionError
from ._filters import before_merge, note_merged
from ._fingerprints import has_changed
from ._watch import watch_of

# Stands for an old value that is outdated, or that a change in place has destroyed.
_CONFLICT = object()
_MUTABLE = (dict, list, set, Mutable)
# A write may convert these. The database cannot compare JSON, and may ignore the case of text.
_CONVERTED = (date, Enum, UUID)
# No value of an object was read before the tick in the attribute `fencepost_since` of its state.
# A pickle omits that attribute.
clock = count(1)
_merge = Session._merge


@dataclass
class _Period:
    """The time since a session's last new mark."""

    start: int
    # The old values of the objects that have entered the session.
    seen: WeakKeyDictionary[InstanceState[Any], dict[str, object]] = field(
        default_factory=WeakKeyDictionary
    )


_periods: WeakKeyDictionary[Session, _Period] = WeakKeyDictionary()


def begin_period(session: Session) -> None:
    """Call this for a new mark, before the expiry of the session's objects."""
    _periods[session] = _Period(next(clock))
    for state in session.identity_map.all_states():
        note_current(state)


def note_current(state: Any) -> None:
    state.fencepost_since = next(clock)


def note_refreshed(state: InstanceState[Any], names: Collection[str] | None) -> None:
    if names is None:
        note_current(state)
    if seen := _seen_by(state):
        for name in [*seen] if names is None else names:
            seen.pop(name, None)


def _seen_by(state: InstanceState[Any]) -> dict[str, object] | None:
    period = _periods.get(session) if (session := state.session) else None
    return period.seen.get(state) if period else None


def _period_after(session: Session, state: InstanceState[Any]) -> _Period | None:
    """Returns the period of a fenced session, if the object has read its row before that."""
    period = _periods.get(session)
    if period and state.has_identity and getattr(state, "fencepost_since", 0) < period.start:
        return period if watch_of(session).fenced(session) else None
    return None


def _old_columns(state: InstanceState[Any]) -> dict[str, object]:
    if state.mapper.version_id_col is not None:  # SQLAlchemy compares the version.
        return {}
    seen = {}
    for name, column in state.mapper.columns.items():
        if name not in state.dict or not isinstance(column, Column):
            continue
        old = state.committed_state.get(name, state.dict[name])
        if old is not LoaderCallableStatus.NO_VALUE:
            with suppress(Exception):  # Not every value can be copied.
                old = _CONFLICT if has_changed(state, name, old) else deepcopy(old)
            seen[name] = old
        # The value is flagged as modified, or was assigned without being read.
        elif isinstance(state.dict[name], _MUTABLE) and name not in state.expired_attributes:
            seen[name] = _CONFLICT
    return seen


def _old_members(state: InstanceState[Any], name: str) -> set[object]:
    members = state.attrs[name].history.non_added()
    return {instance_state(member).key for member in members}


@event.listens_for(Mapper, "after_insert", raw=True)
def _on_inserted(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    note_current(state)


@event.listens_for(Session, "detached_to_persistent")
def _on_attached(session: Session, instance: object) -> None:
    if period := _period_after(session, state := instance_state(instance)):
        period.seen[state] = _old_columns(state)


@wraps(_merge)
def _watched_merge(session: Session, state: InstanceState[Any], *rest: Any, **more: Any) -> Any:
    """No event shows the source of a merge. This method runs for each object of its cascade."""
    before_merge(session, state, load=more["load"])
    merged = _merge(session, state, *rest, **more)
    if (target := instance_state(merged)) is state:
        return merged
    note_merged(state, target, load=more["load"])
    if period := _period_after(session, state):
        seen = period.seen.setdefault(target, {})
        seen.update(_old_columns(state))
        # A merge also replaces each loaded collection.
        for name in state.mapper.relationships.keys() & state.dict.keys() & target.dict.keys():
            relationship = state.mapper.relationships[name]
            is_saved = relationship.uselist and not relationship.viewonly
            if is_saved and _old_members(state, name) != _old_members(target, name):
                seen[name] = _CONFLICT
    return merged


Session._merge = _watched_merge  # type: ignore[method-assign, assignment]


@event.listens_for(Mapper, "before_update", raw=True)
def _on_update(_mapper: object, connection: Connection, state: InstanceState[Any]) -> None:
    seen, session = _seen_by(state), state.session
    if not (seen and session and watch_of(session).is_fenced(session, connection)):
        return
    old = {name: seen.pop(name) for name in [*seen] if name in state.committed_state}
    conflicts = [name for name, value in old.items() if value is _CONFLICT]
    if old and not conflicts:
        conflicts = [*_changed_columns(connection, state, old)]
    if conflicts:
        raise TransactionError(
            f"saving {state.class_.__name__}.{conflicts[0]} could overwrite a newer value, because"
            " the object was read before the mark was raised and added or merged afterwards; load"
            " and change it after the call"
        )


def _changed_columns(
    connection: Connection, state: InstanceState[Any], old: dict[str, object]
) -> Iterator[str]:
    key = zip(state.mapper.primary_key, state.identity or (), strict=True)
    query = select().select_from(state.mapper).where(*(column == value for column, value in key))
    columns = [getattr(state.class_, name) for name in old]
    row = connection.execute(query.add_columns(*columns)).first()
    for (name, value), column, stored in zip(old.items(), columns, row or (), strict=False):
        if not column.type.compare_values(value, stored) and not (
            isinstance(stored, _CONVERTED) and connection.scalar(query.add_columns(column == value))
        ):
            yield name
