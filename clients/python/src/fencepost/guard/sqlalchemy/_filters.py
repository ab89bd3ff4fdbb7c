"""Keeps the filter with which the application has loaded a value, across the guard's expiry.

A job may load only the expired orders of a customer, and then delete `customer.orders`. After an
expiry, SQLAlchemy would load all orders. So the guard notes the query of each filtered value, and
runs it again when the application uses the value. If that does not load the value, its use fails,
unless the filter makes no difference.

A value loses its note when the application expires it, or loads it with another filter. From then
on, it is what it would be without the guard.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import partial, wraps
from typing import Any, NamedTuple

from sqlalchemy import event
from sqlalchemy.orm import (
    MANYTOONE,
    InstanceState,
    LoaderCallableStatus,
    LoaderCriteriaOption,
    Mapper,
    PassiveFlag,
    Session,
    attributes,
)
from sqlalchemy.orm.collections import collection_adapter

from .._errors import TransactionError
from ._sources import Load, Source, has_options, is_implicit, loads_of

# This also loads a relationship with lazy="raise".
FORCED_LOAD = PassiveFlag.PASSIVE_OFF | PassiveFlag.NO_RAISE
# An attribute of the state, with a `_Note` for each name.
_NOTES = "fencepost_filters"
_NO_NOTES: Mapping[str, Any] = {}
# The source of a value that the application has set by hand, or unpickled.
_UNKNOWN = Source()
# The methods that fill a relationship after the events of its object.
_LATE_LOADERS = ("_load_for_path", "_load_via_child", "_load_via_parent")


@dataclass(slots=True)
class _Note:
    # A value that a lazy load restores has no source. Its note keeps other filters away from it.
    source: Source | None
    # While the guard has expired the value: the loaded columns of each member, by its key.
    members: dict[object, dict[str, object]] | None = None
    is_refused: bool = False
    was_loaded: bool = True

    @property
    def is_expired(self) -> bool:
        return self.members is not None


class _Run(NamedTuple):
    """Queries of the guard."""

    # The source that runs again, if any.
    source: Source | None
    # The expired values that it has promised to fill, with their notes from before.
    promised: list[tuple[InstanceState[Any], str, _Note]]


_running: ContextVar[_Run | None] = ContextVar("fencepost_run", default=None)


def _notes(state: InstanceState[Any]) -> Mapping[str, _Note]:
    return getattr(state, _NOTES, _NO_NOTES)


def _set_note(state: InstanceState[Any], name: str, note: _Note | None) -> None:
    if note:
        vars(state).setdefault(_NOTES, {})[name] = note
    elif name in _notes(state):
        del vars(state)[_NOTES][name]


def expired_names(state: InstanceState[Any]) -> list[str]:
    """Returns the filtered attributes that the guard has expired, and not yet loaded again."""
    return [name for name, note in _notes(state).items() if note.source and note.is_expired]


def expire_all(session: Session) -> None:
    """Expires the session's objects, but keeps the filters of their values."""
    kept = [(state, [*_expired_notes(state)]) for state in session.identity_map.all_states()]
    session.expire_all()
    for state, notes in kept:
        for name, note in notes:
            _set_note(state, name, note)
        _add_loaders(state)


def _expired_notes(state: InstanceState[Any]) -> Iterator[tuple[str, _Note]]:
    notes, values = _notes(state), state.dict
    for name in {*notes, *values.keys() & state.mapper.relationships.keys()}:
        note = notes.get(name)
        if name in values:
            source = note.source if note else None
            yield name, _Note(source, _members(state, name) if source else {})
        elif note and note.is_expired:
            yield name, note
        elif note and name in state.callables:  # `lazyload` has criteria, and has not run yet.
            yield name, _Note(note.source, {}, was_loaded=False)


def _members(state: InstanceState[Any], name: str) -> dict[object, dict[str, object]]:
    relationship, value = state.mapper.relationships.get(name), state.dict[name]
    if relationship is None or value is None:
        return {}
    rows = collection_adapter(value) if relationship.uselist else [value]
    return {
        member.key: {key: old for key, old in member.dict.items() if key in member.mapper.columns}
        for member in map(attributes.instance_state, rows)
    }


def _add_loaders(state: InstanceState[Any]) -> None:
    for name in expired_names(state):
        state.callables = {**dict(state.callables), name: partial(_load, name)}
        # Otherwise, the load of an expired column would include this attribute.
        state.expired_attributes.discard(name)


@contextmanager
def own_queries(source: Source | None = None) -> Iterator[None]:
    """The queries in this block give no value another filter than it had."""
    previous = _running.set(run := _Run(source, []))
    try:
        yield
    finally:
        _running.reset(previous)
        # A second query has failed, or the object has come from another place of the statement.
        for state, name, note in run.promised:
            loader = state.callables.get(name) if state.callables else None
            if name not in state.dict and (loader is None or _is_ours(loader)):
                _set_note(state, name, note)
                _add_loaders(state)


def load_filtered(session: Session, states: Sequence[InstanceState[Any]]) -> None:
    """Runs the source of each expired value of these objects, once."""
    groups: dict[Source, dict[InstanceState[Any], None]] = defaultdict(dict)
    for state in states:
        for note in _notes(state).values():
            if note.source and note.is_expired and not note.is_refused:
                groups[note.source][state] = None
    for source, group in groups.items():
        with own_queries(source):
            source.run(session, [*group])


def _load(name: str, state: InstanceState[Any], passive: PassiveFlag) -> Any:
    """SQLAlchemy calls this in place of its lazy loader: for a read, an assignment or a cascade."""
    note, session = _notes(state).get(name), state.session
    if not (note and note.source and note.is_expired):
        if passive & PassiveFlag.SQL_OK:
            _set_note(state, name, None)
        return _load_unfiltered(state, name, passive)
    if not passive & PassiveFlag.SQL_OK:
        return LoaderCallableStatus.PASSIVE_NO_RESULT
    if not note.is_refused:
        if session is None:
            return _load_unfiltered(state, name, passive)
        # After an assignment, the flush asks for the old value, which no query can fill in.
        has_run = False
        if name not in state.dict:
            flushing = session.no_autoflush if passive & PassiveFlag.NO_AUTOFLUSH else nullcontext()
            with flushing, own_queries(note.source):
                has_run = note.source.run(session, [state])
            if name in state.dict:
                return LoaderCallableStatus.ATTR_WAS_SET
            if name not in expired_names(state):  # The query has left it to a lazy loader.
                return state.callables[name](state, passive)
        if name in state.mapper.relationships:
            value = _load_unfiltered(state, name, passive | PassiveFlag.NO_RAISE)
            if _needs_no_filter(state, name, note, value, has_run):
                _set_note(state, name, _Note(note.source))
                return value
        note.is_refused = True
    raise TransactionError(
        f"{state.class_.__name__}.{name} was loaded before the mark was raised, and the guard"
        " cannot load it again with the same filter; run its query inside the fenced block,"
        " or after `raise_mark`"
    )


def _load_unfiltered(state: InstanceState[Any], name: str, passive: PassiveFlag) -> Any:
    loader = state.get_impl(name).callable_
    return loader(state, passive) if loader else LoaderCallableStatus.ATTR_EMPTY


def _needs_no_filter(
    state: InstanceState[Any], name: str, note: _Note, value: Any, has_run: bool
) -> bool:
    """Returns whether an unfiltered value has only members that the filter has let pass."""
    relationship, old = state.mapper.relationships[name], note.members or {}
    if value is None or isinstance(value, LoaderCallableStatus):
        return True
    members = [*map(attributes.instance_state, value if relationship.uselist else [value])]
    if relationship.direction is MANYTOONE:  # A join to the parent row usually only saves a query.
        return all(member.key in old for member in members)
    if has_run:  # The query has not found the object, perhaps because no member passes any longer.
        return not members
    return all(
        member.key in old
        and all(
            member.mapper.columns[key].type.compare_values(before, member.dict.get(key, before))
            for key, before in old[member.key].items()
        )
        for member in members
    )


def filtered_by(context: Any, mapper: Mapper[Any]) -> dict[str, Source]:
    """Returns the attributes that a query filters, for the objects that it creates."""
    loads = loads_of(context, mapper, keeps_options=True) if has_options(context) else {}
    return {name: load.source for name, load in loads.items() if load.source}


def note_created(state: InstanceState[Any], sources: Mapping[str, Source]) -> None:
    setattr(state, _NOTES, {name: _Note(source) for name, source in sources.items()})


def note_loaded(state: InstanceState[Any], context: Any, names: Collection[str] | None) -> None:
    """Call this after a query has loaded these attributes of an existing object, or all."""
    if names is None:
        vars(state).pop(_NOTES, None)
    if not (_notes(state) or has_options(context)):
        return
    is_refresh = context.refresh_state is state
    run, criteria = _running.get(), _kept_criteria(state)
    repeats_criteria = bool(run and criteria) and _has_all(context, criteria)
    keeps_options = is_refresh or names is None or repeats_criteria
    loads = loads_of(context, state.mapper, keeps_options=keeps_options)
    for name in {*loads, *_notes(state)}:
        if names is not None and name not in names:
            continue
        note, load = _notes(state).get(name), loads.get(name)
        if note and note.is_expired and not _may_fill(state, name, context, load):
            _take_back(state, context, name, names)
        elif load:
            source = load.source
            if note and note.is_expired and note.source and run:
                run.promised.append((state, name, note))
                source = note.source
            # In a refresh, the loaders that need a second query ignore their criteria.
            if is_refresh and name not in state.dict and name not in state.callables:
                source = None
            _set_note(state, name, _Note(source) if source else None)


def _may_fill(state: InstanceState[Any], name: str, context: Any, load: Load | None) -> bool:
    """Returns whether a query may load a value that the guard has expired."""
    run, note = _running.get(), _notes(state)[name]
    if load is None:
        return note.source is None
    if run and note.source:
        return load.source is not None and run.source is note.source
    is_new_query = not run and not is_implicit(context)
    if note.source:
        if not (is_new_query and load.is_explicit):
            return False
        # An unfiltered query would widen a loaded value, so it only replaces one that is lost.
        is_kept = note.was_loaded and not note.is_refused and note.source.can_run()
        return load.source is not None or not is_kept
    if load.source:
        return is_new_query
    if is_new_query and load.is_explicit and not _has_criteria_for(state, name):
        return True
    return _has_all(context, _kept_criteria(state))


def _kept_criteria(state: InstanceState[Any]) -> list[LoaderCriteriaOption]:
    """Returns the `with_loader_criteria` that SQLAlchemy applies to the object's lazy loads."""
    return [option for option in state.load_options if isinstance(option, LoaderCriteriaOption)]


def _has_criteria_for(state: InstanceState[Any], name: str) -> bool:
    """Returns whether the kept criteria are what filters a relationship's lazy load."""
    relationship = state.mapper.relationships.get(name)
    if relationship is None or relationship.direction is MANYTOONE:
        return False
    return any(relationship.mapper in option._all_mappers() for option in _kept_criteria(state))


def _has_all(context: Any, options: Sequence[object]) -> bool:
    return {*map(id, options)} <= {*map(id, context.propagated_loader_options)}


def _take_back(
    state: InstanceState[Any], context: Any, name: str, names: Collection[str] | None
) -> None:
    """Without the guard's expiry, the query would have left this attribute alone."""
    # In a refresh, further rows of a join still append to the collection, so it must stay alive.
    context.attributes[_NOTES, state, name] = state.dict.pop(name, None)
    if isinstance(names, set):  # In other queries, they fill the attributes in this set.
        names.discard(name)
    _add_loaders(state)


def before_merge(session: Session, source: InstanceState[Any], *, load: bool) -> None:
    """A merge replaces the options and loaders of its target, so use their filters first."""
    key = source.key or source.mapper.identity_key_from_instance(source.obj())
    if (row := session.identity_map.get(key)) is None:
        return
    target = attributes.instance_state(row)
    for name, relationship in target.mapper.relationships.items():
        note, is_merged = _notes(target).get(name), name in source.dict
        loses_criteria = (
            not (note and note.source)
            and not _kept_criteria(source)
            and _has_criteria_for(target, name)
        )
        is_read = load and is_merged and relationship.uselist and relationship.cascade.merge
        if note and note.is_expired and (is_read or loses_criteria):
            target.get_impl(name).get(target, target.dict, FORCED_LOAD)
        if loses_criteria and name in target.dict:
            _set_note(target, name, _Note(_UNKNOWN))


def note_merged(source: InstanceState[Any], target: InstanceState[Any], *, load: bool) -> None:
    """A merge copies the lazy loaders. Without `load`, it also copies values as they are."""
    for name, note in _notes(source).items():
        if name not in target.dict or (name in source.dict and not load):
            _set_note(target, name, replace(note))
    _add_loaders(target)


@event.listens_for(Mapper, "expire", raw=True)
def _on_expire(state: InstanceState[Any], names: Collection[str] | None) -> None:
    if notes := getattr(state, _NOTES, None):
        for name in [*notes] if names is None else names:
            # The expiry of one attribute leaves its lazy loader, which may have criteria.
            if (note := notes.get(name)) and (note.is_expired or name not in state.callables):
                del notes[name]


@event.listens_for(Mapper, "after_update", raw=True)
def _on_updated(_mapper: object, _connection: object, state: InstanceState[Any]) -> None:
    for name in _notes(state).keys() & state.committed_state:
        relationship = state.mapper.relationships.get(name)
        if relationship and relationship.direction is MANYTOONE:  # The application has assigned it.
            _set_note(state, name, None)


@event.listens_for(Mapper, "pickle", raw=True)
def _on_pickle(state: InstanceState[Any], contents: dict[str, Any]) -> None:
    """A pickle cannot hold a query. It gets only names, so that it also loads without the guard."""
    if names := [name for name, note in _notes(state).items() if note.source]:
        contents[_NOTES] = {name: _notes(state)[name].is_expired for name in names}
        loaders = dict(state.callables).items()
        contents["callables"] = {name: each for name, each in loaders if not _is_ours(each)}


def _is_ours(loader: object) -> bool:
    return isinstance(loader, partial) and loader.func is _load


@event.listens_for(Mapper, "unpickle", raw=True)
def _on_unpickle(state: InstanceState[Any], contents: dict[str, Any]) -> None:
    for name, is_expired in contents.get(_NOTES, _NO_NOTES).items():
        _set_note(state, name, _Note(_UNKNOWN, {} if is_expired else None))
    _add_loaders(state)


def _watch_fills(fill: Callable[..., Any]) -> Callable[..., Any]:
    """No event shows who fills a relationship. All but joins use this method."""

    @wraps(fill)
    def watched(self: Any, state: InstanceState[Any], values: object, value: object) -> Any:
        caller = sys._getframe(1).f_code
        if caller is attributes.set_committed_value.__code__:
            _set_note(state, self.key, _Note(_UNKNOWN))
        elif caller.co_name == "get" and self.key not in state.callables:  # A plain lazy load.
            _set_note(state, self.key, None)
        elif caller.co_name in _LATE_LOADERS:
            note = _notes(state).get(self.key)
            if note and note.is_expired:  # `note_loaded` has turned this query down.
                return None
        return fill(self, state, values, value)

    return watched


for _name in "CollectionAttributeImpl", "ScalarObjectAttributeImpl":
    _kind = getattr(attributes, f"_{_name}", None) or getattr(attributes, _name)  # 2.1, or 2.0
    _kind.set_committed_value = _watch_fills(_kind.set_committed_value)
