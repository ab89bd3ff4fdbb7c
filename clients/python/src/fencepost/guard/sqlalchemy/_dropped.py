"""Notices if the guard's expiry has dropped a change that was not yet flagged.

The change is refused when the application flags it.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary, ref

from sqlalchemy import event
from sqlalchemy.orm import InstanceState, LoaderCallableStatus, Mapper, Session

from .._errors import TransactionError
from ._fingerprints import fingerprint, has_changed


@dataclass
class _Change:
    """A change in place that the guard has dropped."""

    fingerprint: object
    # The transaction whose commit would have dropped it too, if the session expires its objects.
    transaction: ref[object] | None
    # The value that has replaced the changed one.
    reloaded: object = None


_changes: WeakKeyDictionary[InstanceState[Any], dict[str, _Change]] = WeakKeyDictionary()


def before_expiry(session: Session, state: InstanceState[Any], name: str, value: Any) -> bool:
    """Returns whether this expiry or an earlier one drops a change."""
    if has_changed(state, name, value):
        transaction: object = session.get_transaction()
        change = _Change(fingerprint(value), ref(transaction) if session.expire_on_commit else None)
        _changes.setdefault(state, {})[name] = change
    return name in _changes.get(state, {})


def note_reloaded(state: InstanceState[Any], names: Collection[str] | None) -> None:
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
