"""Gives each loaded instance its record. Every row of the application passes through here.

An iterator may yield a row long after it has fetched it, so a row belongs to the section in which
its query began. `from_db` does not get the query, but all rows of one model in a query get the
same list of field names. So the identity of that list stands for the query.
"""

import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import wraps
from itertools import islice
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from django.apps import apps
from django.db.models import signals
from django.db.models.fields.related_descriptors import ForwardOneToOneDescriptor
from django.db.models.query import ModelIterable, RawModelIterable, RelatedPopulator

from ._commits import COMMITTED
from ._hooks import Method, wrap
from ._seen import Access, columns_of, current, share_record
from ._snapshots import SCALARS, LastDecoded, last_decoded_by


class _MutableColumn(NamedTuple):
    position: int
    last_decoded: LastDecoded


@dataclass(slots=True, weakref_slot=True)
class _Load:
    """What the rows of one model in one query have in common."""

    model: type
    field_names: object
    access: Access
    mutable: Sequence[_MutableColumn]


class _Starting(threading.local):
    # While a query runs up to its first instance, this collects its loads.
    loads: list[_Load] | None = None


_OMITTED = object()
_starting = _Starting()
# By the `id` of their field names. A query holds its loads until it ends, and a model its latest.
_loads = WeakValueDictionary[int, _Load]()


def install() -> None:
    signals.class_prepared.connect(_wrap_from_db)
    for app_models in [*apps.all_models.values()]:
        for model in [*app_models.values()]:
            _wrap_from_db(model)
    wrap(ModelIterable, "__iter__", _holding_loads)
    wrap(RawModelIterable, "__iter__", _holding_loads)
    wrap(RelatedPopulator, "__init__", _beginning_related_load)
    wrap(ForwardOneToOneDescriptor, "get_object", _passing_record_to_parent)


def _wrap_from_db(sender: Any, **_: object) -> None:
    """Wraps the model's `from_db`, which need not call that of its base."""
    owner = next(base for base in sender.__mro__ if "from_db" in vars(base))
    method = vars(owner)["from_db"]
    if isinstance(method, classmethod) and not hasattr(method, "remembers_loads"):
        owner.from_db = wrapper = classmethod(_remembering(method.__func__))
        vars(wrapper)["remembers_loads"] = True


def _remembering(from_db: Method) -> Method:
    @wraps(from_db)
    def wrapper(
        cls: Any,
        db: str,
        field_names: Any,
        values: Any,
        *,
        fetch_mode: Any = _OMITTED,
        **options: Any,
    ) -> Any:
        try:
            load = cls._meta.fencepost_load
        except AttributeError:
            load = None
        if load is None or load.field_names is not field_names:
            load = cls._meta.fencepost_load = _load_of(cls, db, field_names)
        # Django 6.1 added `fetch_mode`. A call with `**` would cost a twentieth of a small row.
        if fetch_mode is _OMITTED:
            instance = from_db(cls, db, field_names, values, **options)
        elif options:
            instance = from_db(cls, db, field_names, values, fetch_mode=fetch_mode, **options)
        else:
            instance = from_db(cls, db, field_names, values, fetch_mode=fetch_mode)
        if load.mutable:
            values = [*values]
            for position, last_decoded in load.mutable:
                if type(value := values[position]) not in SCALARS:
                    values[position] = last_decoded.snapshot_of(value)
        state = instance._state
        state.fencepost_access = load.access
        state.fencepost_values = values
        return instance

    return wrapper


def _load_of(model: Any, alias: str, field_names: Any) -> _Load:
    known = _loads.get(id(field_names))
    if known and known.model is model:
        return known
    # A `from_db` may pass its row to that of another model.
    section = known.access["section"] if known else current.sections.get(alias)
    columns = columns_of(model, field_names or ())
    load = _Load(
        model,
        field_names,
        {"names": columns.names, "section": section, "status": COMMITTED},
        [_MutableColumn(at, last_decoded_by(columns.fields[at])) for at in columns.mutable],
    )
    if not known:
        _loads[id(field_names)] = load
        if _starting.loads is not None:
            _starting.loads.append(load)
    return load


def _holding_loads(iterate: Method) -> Method:
    def wrapper(self: Any) -> Iterator[Any]:
        instances, outer = iterate(self), _starting.loads
        loads: list[_Load] = []
        _starting.loads = loads
        try:
            first = [*islice(instances, 1)]
        finally:
            _starting.loads = outer
        if first:
            yield first.pop()
            yield from instances
        loads.clear()

    return wrapper


def _beginning_related_load(init: Method) -> Method:
    """With `select_related`, a model's first instance may come long after the first row."""

    def wrapper(self: Any, *arguments: Any, **options: Any) -> None:
        init(self, *arguments, **options)
        _load_of(self.model_cls, self.db, self.init_list)

    return wrapper


def _passing_record_to_parent(get_object: Method) -> Method:
    """Django builds `child.parent_ptr` from the child's attributes, without `from_db`."""

    def wrapper(self: Any, instance: Any) -> Any:
        related = get_object(self, instance)
        if self.field.remote_field.parent_link:
            share_record(instance, related)
        return related

    return wrapper
