"""Loads the objects of a session again, for code that cannot load them on access."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from sqlalchemy import Executable, select
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.orm import InstanceState, Session

from .._errors import TransactionError
from ._filters import FORCED_LOAD, expire_all, expired_names, load_filtered, own_queries
from ._sources import in_batches, is_complete


def reload(session: Session) -> None:
    """Loads again what the session's objects have loaded. One whose row is gone stays expired."""
    loaded = [(state.obj(), state, {*state.dict}) for state in session.identity_map.all_states()]
    states = [state for _, state, _ in loaded if not state.expired]
    expire_all(session)
    with session.no_autoflush, own_queries():
        load_filtered(session, [state for _, state, _ in loaded])
        for query in _batch_queries(states):
            session.execute(query).unique().all()
        # A batch omits deferred columns, and the rows that a filter of the application hides.
        for row, state, names in loaded:
            missing = names.difference(state.dict, expired_names(state))
            if columns := missing & {*state.mapper.column_attrs.keys()}:
                with suppress(InvalidRequestError):
                    session.refresh(row, columns)
        # `refresh` would reset the relationships of the objects that it loads eagerly.
        for _, state, names in loaded:
            for name in names & {*state.mapper.relationships.keys(), *expired_names(state)}:
                # A value that has lost its filter raises its error again when it is used.
                with suppress(InvalidRequestError, TransactionError):
                    state.get_impl(name).get(state, state.dict, FORCED_LOAD)


def _batch_queries(states: Sequence[InstanceState[Any]]) -> Iterator[Executable]:
    """Yields queries for the objects of each class, with the options that have loaded them."""
    groups = defaultdict(list)
    for state in states:
        # Options that start at another class come with its query. A token names a shard.
        fits = not state.load_options or state.load_path.path == (state.mapper,)
        if fits and state.identity_token is None:
            groups[state.mapper, state.load_options].append(state)
    for (mapper, options), members in groups.items():
        group = [state for state in members if state.expired]  # An earlier query loads others.
        query = select(mapper).options(*options)
        if len(group) > 1 and (not options or is_complete(query)):
            yield from in_batches(query, mapper, group)
