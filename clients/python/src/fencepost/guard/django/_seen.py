"""Records the values that each instance has last read or written, and under which fence.

The record is part of `_state`, so it follows copies and pickles of its instance. A process without
the guard may read the same cache, so all its types are `TypedDict`s, which pickle as plain dicts.

Every row that the application loads or writes gets a record, and few are ever read. So the latest
access is stored as a whole, and only `versions_of` takes it apart. `_state` has these attributes:

    fencepost_access: the `Access` of the latest load or write.
    fencepost_values: the snapshot of each of its fields, or `_UNKNOWN`.
    fencepost_earlier: if they still matter, the `Versions` from before that access.

Copies share these objects, so they are replaced, and never changed.
"""

import threading
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, NotRequired, TypedDict

from ._commits import COMMITTED, CommitStatus
from ._snapshots import (
    SCALARS,
    JsonTexts,
    copy_of,
    is_json,
    is_mutable,
    json_snapshot_of,
    snapshot_of,
    value_of,
)

# An instance remembers this many uncommitted writes of a column, in different savepoints.
_MAX_WRITES = 8
# Stands for a value that is deferred, or the result of an expression. It survives a pickle.
_UNKNOWN = ...
_NEED_NO_COPY = SCALARS | {type(_UNKNOWN)}


class Section(TypedDict):
    """The statements of one connection from one raised mark to the next. Compare it with `is`."""

    # These exist only if a block has begun the transaction. `is_committed` appears at its commit.
    alias: NotRequired[str]
    tokens: NotRequired[Sequence[object]]
    is_committed: NotRequired[bool]


class Access(TypedDict):
    """One query or write. All its instances share this record."""

    # The `attname` of each field.
    names: Sequence[str]
    # None before the thread's first fence.
    section: Section | None
    # A load counts as committed.
    status: CommitStatus


class Version(TypedDict):
    """A value that an instance has read from a column, or written to it."""

    snapshot: Any
    access: Access


# By `attname`, what each column may hold if no other writer has changed it, newest first.
type Versions = dict[str, list[Version]]


class OwnWrite(NamedTuple):
    """A value that the current section has written to a column, through any instance or query."""

    value: Any
    status: CommitStatus


class _Thread(threading.local):
    """Like Django's connections, this belongs to one thread. asgiref's `Local` is much slower."""

    def __init__(self) -> None:
        # By alias.
        self.sections: dict[str, Section] = {}
        # By alias, and then by field and primary key.
        self.own_writes: dict[str, dict[tuple[Any, object], OwnWrite]] = {}
        # A weak reference to the instance of the latest `save`.
        self.last_saved: Callable[[], Any] = lambda: None


current = _Thread()


def begin_section(alias: str) -> None:
    current.sections[alias], current.own_writes[alias] = {}, {}


@dataclass(frozen=True, slots=True)
class Columns:
    """Some of a model's concrete fields, in their order, and the positions of the special ones."""

    fields: Sequence[Any]
    names: Sequence[str]
    mutable: Sequence[int]
    json: Sequence[int]

    @staticmethod
    def of(fields: Sequence[Any]) -> Columns:
        return Columns(
            fields,
            names=[field.attname for field in fields],
            mutable=[index for index, field in enumerate(fields) if is_mutable(field)],
            json=[index for index, field in enumerate(fields) if is_json(field)],
        )


def columns_of(model: Any, names: Collection[str] | None = None) -> Columns:
    """Returns the fields of a model or an instance that have these names, or all."""
    meta = model._meta
    columns: Columns | None = vars(meta).get("fencepost_columns")
    if columns is None or columns.fields is not meta.concrete_fields:  # A model can gain fields.
        columns = meta.fencepost_columns = Columns.of(meta.concrete_fields)
    if names is None or names == columns.names:
        return columns
    return Columns.of([f for f in columns.fields if f.name in names or f.attname in names])


def versions_of(instance: Any) -> Versions:
    """Returns what the instance has seen, without the writes that were rolled back."""
    state = instance._state
    if (access := getattr(state, "fencepost_access", None)) is None:
        return {}
    latest = dict(zip(access["names"], state.fencepost_values, strict=False))
    versions: Versions = {
        name: [{"snapshot": snapshot, "access": access}]
        for name, snapshot in latest.items()
        if snapshot is not _UNKNOWN
    }
    if not (earlier := getattr(state, "fencepost_earlier", None)):
        return {} if access["status"]["is_committed"] is False else versions
    for name, older in earlier.items():
        if name not in latest:
            versions[name] = older
        elif name in versions:
            # Writes with the same status commit together, so only the last one can be stored.
            versions[name] += (
                older[1:] if older[0]["access"]["status"] is access["status"] else older
            )
            del versions[name][_MAX_WRITES:-1]
    return {name: left for name, each in versions.items() if (left := _possible(each))}


def _possible(versions: list[Version]) -> list[Version]:
    left = []
    for version in versions:
        is_committed = version["access"]["status"]["is_committed"]
        if is_committed is not False:
            left.append(version)
        if is_committed:
            break
    return left


def is_only_from(instance: Any, section: Section) -> bool:
    """Returns whether one access in this section has given the instance all that it has seen."""
    state = instance._state
    access = getattr(state, "fencepost_access", None)
    return bool(
        access and access["section"] is section and not getattr(state, "fencepost_earlier", None)
    )


def share_record(source: Any, target: Any) -> None:
    """Lets an instance without a record have seen what the source of its values has seen."""
    if not hasattr(target._state, "fencepost_access"):
        for name in "fencepost_access", "fencepost_values", "fencepost_earlier":
            if hasattr(source._state, name):
                setattr(target._state, name, getattr(source._state, name))


def remember(
    instances: Sequence[Any],
    names: Collection[str] | None,
    alias: str,
    status: CommitStatus = COMMITTED,
    *,
    texts: JsonTexts | None = None,
    is_fenced_write: bool = False,
) -> None:
    """Records that the rows in `alias` have the instances' values of these fields, or of all."""
    needs_earlier = is_fenced_write or names is not None or status is not COMMITTED
    section, meta = current.sections.get(alias), None
    for instance in instances:
        if instance._meta is not meta:
            meta, columns = instance._meta, columns_of(instance, names)
            access: Access = {"names": columns.names, "section": section, "status": status}
        state, attributes = instance._state, instance.__dict__
        values = [attributes.get(name, _UNKNOWN) for name in columns.names]
        if hasattr(state, "fencepost_access"):
            state.fencepost_earlier = versions_of(instance) if needs_earlier else {}
            if is_fenced_write:
                _record_own_writes(instance, columns, state.fencepost_earlier, alias, status)
        if columns.json or not _NEED_NO_COPY.issuperset(map(type, values)):
            _replace_with_snapshots(values, columns, texts or {})
        state.fencepost_access, state.fencepost_values = access, values


def _replace_with_snapshots(values: list[Any], columns: Columns, texts: JsonTexts) -> None:
    for index, value in enumerate(values):
        # An encoder may also turn a scalar into another value, such as a date into its text.
        is_encoded = index in columns.json and value is not None and value is not _UNKNOWN
        if not is_encoded and type(value) in _NEED_NO_COPY:
            continue
        if is_expression(value):
            values[index] = _UNKNOWN
        elif is_encoded:
            values[index] = json_snapshot_of(value, columns.fields[index], texts)
        else:
            values[index] = snapshot_of(value) if index in columns.mutable else copy_of(value)


def _record_own_writes(
    instance: Any, columns: Columns, earlier: Versions, alias: str, status: CommitStatus
) -> None:
    for index, field in enumerate(columns.fields):
        value = vars(instance).get(field.attname, _UNKNOWN)
        if (
            type(value) in SCALARS
            and index not in columns.json
            and field.attname in earlier
            # An unchanged field may have the value of another holder.
            and value != value_of(earlier[field.attname][0]["snapshot"], field, instance)
        ):
            current.own_writes[alias][field, key_of(instance)] = OwnWrite(value, status)


def key_of(instance: Any) -> object:
    return instance._meta.pk.get_prep_value(instance.pk)


def is_expression(value: object) -> bool:
    return hasattr(value, "resolve_expression")
