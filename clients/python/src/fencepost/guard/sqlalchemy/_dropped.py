"""Warns if the guard's expiry may have dropped a filter, or a change that was not yet flagged.

A refusal would stop correct programs: a join need not filter, and a change in place looks like the
write of another holder, because SQLAlchemy keeps no copy of what it has loaded.
"""

import warnings
from typing import Any
from weakref import WeakKeyDictionary, WeakValueDictionary

from sqlalchemy import event
from sqlalchemy.orm import InstanceState, LoaderCallableStatus, Mapper, QueryContext

# The collections that `contains_eager` has filled, by id.
_joined: WeakValueDictionary[int, Any] = WeakValueDictionary()
# The plain values that the guard has expired, until they are loaded again.
_expired: WeakKeyDictionary[InstanceState[Any], dict[str, object]] = WeakKeyDictionary()
# Those that came back different: the old value, and the `repr` of the new one.
_differing: WeakKeyDictionary[InstanceState[Any], dict[str, tuple[object, str]]]
_differing = WeakKeyDictionary()


def before_expiry(state: InstanceState[Any], name: str, value: Any) -> None:
    if id(value) in _joined:
        message = (
            f"the guard loads {state.class_.__name__}.{name} again, without any filter of its"
            " `contains_eager`; run that query after the call"
        )
        warnings.warn(message, RuntimeWarning, stacklevel=1)
    elif type(value) in (dict, list, set):
        # `replacing_values` would take a reference to the original for a variable.
        _expired.setdefault(state, {})[name] = value.copy()


@event.listens_for(Mapper, "load", raw=True)
def _on_load(state: InstanceState[Any], context: object) -> None:
    if not isinstance(context, QueryContext):  # As in `merge`.
        return
    # An object does not keep this option. Only the private notes of its query show it.
    notes: dict[Any, Any] = context.attributes
    if __name__ not in notes:
        notes[__name__] = [
            key[1][-1].key
            for key in notes
            if isinstance(key, tuple) and key[0] == "user_defined_eager_row_processor"
        ]
    for name in notes[__name__]:
        if (state, name) in notes and name in state.dict:  # The join fills this collection.
            _joined[id(state.dict[name])] = state.dict[name]


@event.listens_for(Mapper, "refresh", raw=True)
def _on_refresh(state: InstanceState[Any], context: object, _names: object) -> None:
    _on_load(state, context)
    expired = _expired.get(state, {})
    for name in expired.keys() & state.dict:
        old, loaded = expired.pop(name), repr(state.dict[name])
        if repr(old) != loaded:
            _differing.setdefault(state, {})[name] = old, loaded


@event.listens_for(Mapper, "before_update", raw=True)
def _on_update(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    for name, previous in state.committed_state.items():
        _expired.get(state, {}).pop(name, None)
        if difference := _differing.get(state, {}).pop(name, None):
            (old, loaded), value = difference, state.dict.get(name)
            is_flagged = previous is LoaderCallableStatus.NO_VALUE
            if is_flagged and repr(value) == loaded and value != old:
                message = (
                    f"{state.class_.__name__}.{name} is flagged as modified, but any change from"
                    " before the mark was raised is lost; change the value after the call"
                )
                warnings.warn(message, RuntimeWarning, stacklevel=1)
