"""Loads the objects of a session again, for code that cannot load them on access."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from sqlalchemy import Executable, Select, select, tuple_
from sqlalchemy.exc import InvalidRequestError, SQLAlchemyError
from sqlalchemy.orm import PassiveFlag, Session, attributes

# This also loads a relationship with lazy="raise".
_LOAD = PassiveFlag.PASSIVE_OFF | PassiveFlag.NO_RAISE
# Databases limit the parameters of a statement. `selectinload` has the same size.
_BATCH_ROWS = 500


def reload(session: Session) -> None:
    """Loads again what the session's objects have loaded. One whose row is gone stays expired."""
    loaded = [(state.obj(), state, {*state.dict}) for state in session.identity_map.all_states()]
    queries = [*_batch_queries(session)]
    session.expire_all()
    with session.no_autoflush:
        for query in queries:
            session.execute(query).unique().all()
        # A batch omits deferred columns, and the rows that a filter of the application hides.
        for row, state, names in loaded:
            if columns := names.difference(state.dict) & {*state.mapper.column_attrs.keys()}:
                with suppress(InvalidRequestError):
                    session.refresh(row, columns)
        # `refresh` would reset the relationships of the objects that it loads eagerly.
        for row, state, names in loaded:
            for name in names.intersection(state.mapper.relationships.keys()):
                with suppress(InvalidRequestError):
                    attributes.get_history(row, name, _LOAD)


def _batch_queries(session: Session) -> Iterator[Executable]:
    """Yields queries for the objects of each class, with the options that have loaded them."""
    groups = defaultdict(list)
    for state in session.identity_map.all_states():
        # Options that start at another class come with its query. A token names a shard.
        fits = not state.load_options or state.load_path.path == (state.mapper,)
        if fits and not state.expired and state.identity_token is None:
            groups[state.mapper, state.load_options].append(state.identity)
    for (mapper, options), keys in groups.items():
        query = select(mapper).options(*options)
        if len(keys) == 1 or (options and not _is_complete(query)):
            continue
        for start in range(0, len(keys), _BATCH_ROWS):
            in_batch = tuple_(*mapper.primary_key).in_(keys[start : start + _BATCH_ROWS])
            yield query.where(in_batch)


def _is_complete(query: Select[Any]) -> bool:
    """Returns whether the options need no class, parameter or join of their original query."""
    try:
        query.compile().construct_params()
        return len(query.get_final_froms()) == 1
    except SQLAlchemyError:
        return False
