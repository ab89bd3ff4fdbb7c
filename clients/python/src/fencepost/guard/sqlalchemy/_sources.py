"""Finds the attributes that a query loads with a filter, and runs such a query again.

An object keeps only the options of the query that has created it, and SQLAlchemy does not apply all
of them after an expiry. Only the private notes of a compiled query show what it really filters.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from sqlalchemy import Select, select, tuple_
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import MANYTOONE, InstanceState, Mapper, RelationshipProperty, Session
from sqlalchemy.sql import visitors

# Databases limit the parameters of a statement. `selectinload` has the same size.
_BATCH_ROWS = 500
_JOINED = ("joined", False)
_EAGER = (*_JOINED, "selectin", "subquery", "immediate")
_NEVER = ("noload", None)


class _Root(NamedTuple):
    """The class that a query selects, with what its options need."""

    mapper: Mapper[Any]
    options: Sequence[Any]
    # The relationships that have led to this query. The options start before them.
    path: Any
    default_compile_options: Any


@dataclass(eq=False)
class Source:
    """A query that has loaded filtered values. Without arguments, it cannot run again."""

    statement: Any = None
    # This is set if the filter is in the options, so that it needs no part of the statement.
    root: _Root | None = None
    parameters: Mapping[str, Any] = field(default_factory=dict)
    execution_options: Mapping[str, Any] = field(default_factory=dict)
    bind_arguments: Mapping[str, Any] = field(default_factory=dict)

    def can_run(self) -> bool:
        return bool(self.root and self._by_keys is not None) or _only_reads(self.statement)

    def run(self, session: Session, states: Sequence[InstanceState[Any]]) -> bool:
        """Loads the expired attributes of these objects. Returns whether there was a query."""
        queries: list[Select[Any]] = []
        if self.root and self._by_keys is not None:
            queries += in_batches(self._by_keys, self.root.mapper, states)
        elif _only_reads(self.statement):
            queries.append(self.statement)
        for query in queries:
            session.execute(
                query,
                self.parameters,
                # The query must not overwrite what the application has changed since.
                execution_options={**self.execution_options, "populate_existing": False},
                bind_arguments={**self.bind_arguments},
            ).unique(id).all()
        return bool(queries)

    @cached_property
    def _by_keys(self) -> Select[Any] | None:
        """The statement may no longer find the objects, but their primary keys do."""
        assert self.root
        query: Any = select(self.root.mapper).options(*self.root.options)
        if self.root.path:
            path = {"_current_path": self.root.path}
            query._compile_options = self.root.default_compile_options + path
        return query if is_complete(query, self.parameters) else None


class Load(NamedTuple):
    """How a query loads one attribute."""

    # The query, if the value has a filter that an expiry would drop.
    source: Source | None
    # Whether an option of the query asks for the attribute. Otherwise, the mapping does.
    is_explicit: bool


def has_options(context: Any) -> bool:
    """Returns whether a query may filter anything. This is much faster than `loads_of`."""
    return bool(context.compile_state.select_statement._with_options)


def is_implicit(context: Any) -> bool:
    """Returns whether a query belongs to a refresh or a lazy load, which reuses old options."""
    top = context.top_level_context or context
    return bool(top.refresh_state or top.load_options._lazy_loaded_from)


def loads_of(context: Any, mapper: Mapper[Any], *, keeps_options: bool) -> dict[str, Load]:
    """Returns the relationships and expressions that a query loads for the objects of a class.

    `keeps_options` says whether the objects keep the query's options for their lazy loads. If a
    class appears at several places of the query, a filter at one place counts for all. That is
    harmless, because the same query loads the values again.
    """
    key = Load, mapper, keeps_options
    if key not in context.attributes:
        context.attributes[key] = dict(_loads(context, mapper, keeps_options))
    loads: dict[str, Load] = context.attributes[key]
    return loads


def _loads(context: Any, mapper: Mapper[Any], keeps_options: bool) -> Iterator[tuple[str, Load]]:
    notes = context.compile_state.attributes.copy()
    options = {path: notes["loader", path] for path in _paths(notes, "loader")}
    places = [path for path in _paths(notes, "memoized_setups") if mapper.isa(path[-1].mapper)]
    is_root = len(places) == len(places[0]) == 1 and places[0][0].is_mapper if places else False
    root = places[0][0] if is_root else None
    # An alias in `of_type` can select any rows, and an inner join drops those without a partner.
    narrowed = [path[-1] for path in _paths(notes, "path_with_polymorphic")]
    narrowed += [
        step
        for path, option in options.items()
        if option.local_opts.get("innerjoin")
        for step in path[:-1]
    ]
    for path, option in options.items():
        if dict(option.strategy or ()).get("query_expression") and mapper.isa(path[-1].parent):
            yield path[-1].key, Load(_source(context, root), is_explicit=True)
    has_parameters = context.params and not context.refresh_state
    for relationship in mapper.relationships:
        own = [option for path, option in options.items() if path[-1] is relationship]
        wildcards = (
            []
            if own
            else [
                option for path, option in options.items() if _is_wildcard_for(path, relationship)
            ]
        )
        own += wildcards
        strategies = [dict(option.strategy or ()).get("lazy", relationship.lazy) for option in own]
        strategies = strategies or [relationship.lazy]
        is_eager = any(strategy in _EAGER for strategy in strategies)
        criteria = _criteria(context, relationship) if is_eager else []
        # A lazy load has no parameters, and takes a single object from the session unfiltered.
        keeps_criteria = (
            keeps_options
            and relationship.direction is not MANYTOONE
            and not (has_parameters and any(strategy in _JOINED for strategy in strategies))
        )
        if any("eager_from_alias" in option.local_opts for option in own) or not all(
            option.propagate_to_loaders for option in criteria
        ):
            yield relationship.key, Load(_source(context, None), bool(own))
        elif (
            any(option._extra_criteria for option in own)
            or any((strategy in _NEVER) != (relationship.lazy in _NEVER) for strategy in strategies)
            or (criteria and not keeps_criteria)
            or (is_eager and any(step is relationship for step in narrowed))
        ):
            # The objects do not keep a wildcard among their options.
            yield relationship.key, Load(_source(context, None if wildcards else root), bool(own))
        elif is_eager:
            yield relationship.key, Load(None, bool(own))


def _paths(notes: Mapping[object, Any], kind: str) -> list[Any]:
    return [key[1] for key in notes if isinstance(key, tuple) and key[0] == kind]


def _is_wildcard_for(path: Sequence[Any], relationship: RelationshipProperty[Any]) -> bool:
    if not (isinstance(path[-1], str) and path[-1].startswith("relationship:")):
        return False
    return len(path) == 1 or relationship.parent.common_parent(path[-2].mapper)


def _criteria(context: Any, relationship: RelationshipProperty[Any]) -> Sequence[Any]:
    """Returns the query's `with_loader_criteria` for the members of a relationship."""
    key = "additional_entity_criteria", relationship.mapper
    criteria: Sequence[Any] = context.compile_state.global_attributes.get(key, ())
    return criteria


def _source(context: Any, mapper: Mapper[Any] | None) -> Source:
    """Returns one object for all values of a query, so that it runs only once for them."""
    if (Source, mapper) not in context.attributes:
        query, compiled, root = context.query, context.compile_state, None
        if mapper:
            kept = context.propagated_loader_options
            root = _Root(mapper, kept, compiled.current_path, compiled.default_compile_options)
        options = {**query._execution_options, **context.execution_options}
        # An INSERT may have a list.
        parameters = context.params if isinstance(context.params, Mapping) else {}
        context.attributes[Source, mapper] = Source(
            # A refresh needs its object, and a streamed result may not fit into memory.
            None if context.refresh_state or context.yield_per else query,
            root,
            {**getattr(query, "_params", {}), **parameters},
            {name: value for name, value in options.items() if _is_of_application(name)},
            {name: value for name, value in context.bind_arguments.items() if name != "clause"},
        )
    source: Source = context.attributes[Source, mapper]
    return source


def _is_of_application(option: object) -> bool:
    """Returns whether an execution option also fits another run. A listener may need it."""
    if not isinstance(option, str) or option.startswith(("_", "sa_")):
        return False
    return option not in ("autoflush", "stream_results", "yield_per")


def _only_reads(statement: object) -> bool:
    """Returns whether a statement is a SELECT without a write in a CTE. Text could be anything."""
    query = getattr(statement, "_resolved", statement)  # This unwraps a `lambda_stmt`.
    if not isinstance(query, Select):
        return False
    return not any(getattr(part, "is_dml", False) for part in visitors.iterate(query))


def in_batches(
    query: Select[Any], mapper: Mapper[Any], states: Sequence[InstanceState[Any]]
) -> Iterator[Select[Any]]:
    for start in range(0, len(states), _BATCH_ROWS):
        keys = [state.identity for state in states[start : start + _BATCH_ROWS]]
        yield query.where(tuple_(*mapper.primary_key).in_(keys))


def is_complete(query: Select[Any], parameters: Mapping[str, Any] | None = None) -> bool:
    """Returns whether the options need no class, parameter or join of their original query."""
    try:
        query.compile().construct_params(parameters and {**parameters})
        return len(query.get_final_froms()) == 1
    except SQLAlchemyError:
        return False
