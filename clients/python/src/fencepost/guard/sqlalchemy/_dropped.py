"""Notices if the guard's expiry has dropped a filter, or a change that was not yet flagged.

A dropped filter only gives a warning, because a join need not filter. A dropped change is refused
when the application flags it.
"""

import warnings
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary, WeakValueDictionary, ref

from sqlalchemy import event
from sqlalchemy.orm import InstanceState, LoaderCallableStatus, Mapper, Session

from .._errors import TransactionError
from ._attached import note_current, note_refreshed
from ._fingerprints import fingerprint, forget, has_changed, watch_reads


@dataclass
class _Change:
    """A change in place that the guard has dropped."""

    fingerprint: object
    # The transaction whose commit would have dropped it too, if the session expires its objects.
    transaction: ref[object] | None
    # The value that has replaced the changed one.
    reloaded: object = None


# The collections that `contains_eager` has filled, by id.
_joined: WeakValueDictionary[int, Any] = WeakValueDictionary()
_changes: WeakKeyDictionary[InstanceState[Any], dict[str, _Change]] = WeakKeyDictionary()


def before_expiry(session: Session, state: InstanceState[Any], name: str, value: Any) -> bool:
    """Returns whether this expiry or an earlier one drops a change."""
    if id(value) in _joined:
        message = (
            f"the guard loads {state.class_.__name__}.{name} again, without any filter of its"
            " `contains_eager`; run that query after the call"
        )
        warnings.warn(message, RuntimeWarning, stacklevel=1)
    if has_changed(state, name, value):
        transaction: object = session.get_transaction()
        change = _Change(fingerprint(value), ref(transaction) if session.expire_on_commit else None)
        _changes.setdefault(state, {})[name] = change
    return name in _changes.get(state, {})


@event.listens_for(Mapper, "load", raw=True)
def _on_load(state: InstanceState[Any], context: Any, is_new: bool = True) -> None:
    """Runs for each object that the application loads, so it usually only looks up its class."""
    kind: Any = state.class_
    try:
        joined = context.attributes[kind]
    except AttributeError:  # There is no query, as in `merge`.
        watch_reads(kind)
        return
    except KeyError:
        watch_reads(kind)
        # An object does not keep this option. Only the private notes of its query show it.
        joined = context.attributes[kind] = [
            key[1][-1].key
            for key in context.attributes
            if isinstance(key, tuple) and key[0] == "user_defined_eager_row_processor"
        ]
    if is_new:
        note_current(state)
    for name in joined:
        # The join fills this collection.
        if (state, name) in context.attributes and name in state.dict:
            _joined[id(state.dict[name])] = state.dict[name]


@event.listens_for(Mapper, "refresh", raw=True)
def _on_refresh(state: InstanceState[Any], context: object, names: Collection[str] | None) -> None:
    _on_load(state, context, is_new=False)
    note_refreshed(state, names)
    forget(state, names)
    for name, change in _changes.get(state, {}).items():
        if names is None or name in names:
            change.reloaded = state.dict.get(name)


@event.listens_for(Mapper, "before_update", raw=True)
def _on_update(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    if not (changes := _changes.get(state)):
        return
    session = state.session
    for name in changes.keys() & state.committed_state:
        change, value = changes.pop(name), state.dict.get(name)
        if change.transaction and session and change.transaction() is not session.get_transaction():
            continue
        is_flagged = state.committed_state[name] is LoaderCallableStatus.NO_VALUE
        if is_flagged and value is change.reloaded and fingerprint(value) != change.fingerprint:
            raise TransactionError(
                f"a change of {state.class_.__name__}.{name} would be lost, because it was made"
                " before the mark was raised; change the value after the call"
            )
