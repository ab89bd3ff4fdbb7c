"""Keeps the value of a field in a form that no later change in place affects.

A deep copy of a document costs more than loading it, and most snapshots are never read. So a
snapshot is the column's text wherever Django has just decoded or encoded the value, and only a
comparison decodes it again.
"""

import json
import pickle
import threading
from collections.abc import Iterable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Literal, TypedDict
from uuid import UUID

from django.db import DEFAULT_DB_ALIAS, connections
from django.db.backends.base.operations import BaseDatabaseOperations
from django.db.models import JSONField
from django.db.models.expressions import Col
from django.db.models.fields.files import FieldFile

from ._hooks import Method, wrap

# A value of these types is its own snapshot.
SCALARS = frozenset([str, int, float, bool, bytes, type(None), date, datetime, Decimal, UUID])
# Other fields return immutable values, unless they have `from_db_value`.
_MUTABLE_FIELDS = ("ArrayField", "BinaryField", "HStoreField")


class Snapshot(TypedDict):
    """A value of a mutable field, unless it is a scalar. Other fields keep only `copy_of` it."""

    # A "column" is what the field's `from_db_value` gets.
    form: Literal["column", "pickle", "copy"]
    data: Any


@dataclass(slots=True)
class LastDecoded:
    """Passes a column from a field's `from_db_value` to the model's `from_db`, which runs next."""

    # Threads share this object, so one assignment sets both.
    value_and_column: tuple[object, object] = None, None

    def snapshot_of(self, value: object) -> Snapshot:
        decoded, column = self.value_and_column
        if decoded is value and type(column) in SCALARS:
            return {"form": "column", "data": column}
        return snapshot_of(value)


# By the `id` of a value, and the class of its encoder.
type JsonTexts = dict[tuple[int, object], str]


class _WrittenJson(threading.local):
    """The JSON values of the running `save` or bulk write, and Django's texts of them."""

    def __init__(self) -> None:
        # By their `id`, which no other object can get while they are held here.
        self.values: dict[int, object] = {}
        self.texts: JsonTexts = {}


_json = _WrittenJson()


def install() -> None:
    wrap(Col, "get_db_converters", _keeping_columns)
    wrap(BaseDatabaseOperations, "adapt_json_value", _keeping_texts)


def is_mutable(field: Any) -> bool:
    """Returns whether a loaded value of the field may change in place."""
    return (
        hasattr(field, "from_db_value")
        or hasattr(field, "geom_type")
        or field.get_internal_type() in _MUTABLE_FIELDS
    )


def is_json(field: Any) -> bool:
    return isinstance(field, JSONField) and type(field).from_db_value is JSONField.from_db_value


def last_decoded_by(field: Any) -> LastDecoded:
    last: LastDecoded = vars(field).setdefault("fencepost_last_decoded", LastDecoded())
    return last


def _keeping_columns(get_db_converters: Method) -> Method:
    def wrapper(self: Any, connection: Any) -> Any:
        converters = get_db_converters(self, connection)
        if len(converters) != 1 or not hasattr(self.target, "from_db_value"):
            return converters
        [from_db_value], last = converters, last_decoded_by(self.target)

        def convert(column: object, expression: Any, connection: Any) -> object:
            value = from_db_value(column, expression, connection)
            last.value_and_column = value, column
            return value

        return [convert]

    return wrapper


def expect_json(values: Iterable[object]) -> None:
    """Collects the texts of these values, which Django is about to write."""
    _json.values, _json.texts = {id(value): value for value in values}, {}


def take_json_texts() -> JsonTexts:
    """Returns the texts that Django has made since `expect_json`."""
    texts = _json.texts
    _json.values, _json.texts = {}, {}
    return texts


def _keeping_texts(adapt_json_value: Method) -> Method:
    """PostgreSQL's backend overrides this method, and leaves the text to the driver."""

    def wrapper(self: Any, value: object, encoder: Any) -> Any:
        text = adapt_json_value(self, value, encoder)
        if (key := id(value)) in _json.values:
            _json.texts[key, encoder] = text
        return text

    return wrapper


def json_snapshot_of(value: object, field: Any, texts: JsonTexts) -> Snapshot:
    try:
        text = texts.get((id(value), field.encoder)) or json.dumps(value, cls=field.encoder)
    except TypeError, ValueError:
        return snapshot_of(value)
    return {"form": "column", "data": text}


def snapshot_of(value: Any) -> Snapshot:
    """Returns a snapshot of a value whose column is unknown."""
    if type(value) in (dict, list) and not _is_flat(value):
        with suppress(Exception):  # This is several times faster than `deepcopy`.
            return {"form": "pickle", "data": pickle.dumps(value)}
    return {"form": "copy", "data": copy_of(value)}


def _is_flat(value: Any) -> bool:
    return SCALARS.issuperset(map(type, value.values() if type(value) is dict else value))


def copy_of(value: Any) -> object:
    kind: Any = type(value)
    if kind in (dict, list) and _is_flat(value):
        return value.copy()
    if kind is memoryview:  # It cannot be pickled.
        return bytes(value)
    if isinstance(value, FieldFile):
        return value.name
    # By Python's convention, an object with a hash of its contents is immutable.
    if kind.__hash__ in (None, object.__hash__):
        with suppress(Exception):
            return deepcopy(value)
    return value


def value_of(snapshot: Any, field: Any, instance: Any) -> Any:
    """Returns the value that a field of this instance had at the time of the snapshot."""
    if type(snapshot) is not dict or not is_mutable(field):
        return snapshot
    if snapshot["form"] == "copy":
        return snapshot["data"]
    if snapshot["form"] == "pickle":
        return pickle.loads(snapshot["data"])
    alias = instance._state.db
    connection = connections[alias if alias in connections else DEFAULT_DB_ALIAS]
    value, column = snapshot["data"], field.get_col(field.model._meta.db_table)
    for convert in column.get_db_converters(connection):
        value = convert(value, column, connection)
    return value
