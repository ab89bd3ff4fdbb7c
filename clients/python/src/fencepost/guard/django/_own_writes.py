"""Recognizes the columns that the holder has set itself, without the instance's `save`."""

from collections.abc import Callable, Collection
from datetime import date, time
from typing import Any
from uuid import UUID

from django.db import models
from django.db.models.expressions import Col, CombinedExpression
from django.db.models.lookups import Exact, In

from ._columns import is_stored_as
from ._commits import status_of_write
from ._reads import is_fenced
from ._seen import OwnWrite, Section, current, is_expression, key_of, remember

# A program usually assigns these, whereas it computes a number or a collection from the old one.
_ASSIGNED = (str, bool, date, time, UUID, type(None))


def is_own_write(field: Any, instance: Any, stored: Any, alias: str, is_changed: bool) -> bool:
    """Returns whether the transaction has set the column, and the instance may write it again."""
    write = current.own_writes[alias].get((field, key_of(instance)))
    if write is None or write.status["is_committed"] is False:
        return False
    # The program may have repeated its write in the instance.
    return is_stored_as(field, vars(instance)[field.attname], stored, alias) or (
        is_changed
        and (field.is_relation or isinstance(stored, _ASSIGNED))
        and is_stored_as(field, write.value, stored, alias)
    )


def is_write_of_lease(
    field: Any, value: Any, stored: Any, then: Section | None, alias: str
) -> bool:
    """Returns whether only this holder has written since `then`, and `value` may replace that."""
    return (
        then is not None
        and then.get("is_committed", False)
        and then["alias"] == alias
        and then["tokens"] == current.sections[alias].get("tokens")
        # An equal number may be the result of two increments.
        and (isinstance(stored, str) or not is_stored_as(field, value, stored, alias))
    )


def recording_updates(update: Callable[..., int]) -> Callable[..., int]:
    """Wraps the method of `QuerySet`."""

    def wrapper(self: Any, /, **values: Any) -> int:
        count = update(self, **values)
        if count == 1 and (saved := current.last_saved()) is not None:
            _remember_mirrored(saved, self, values)
        sections = current.sections
        if count and sections and (alias := self.db) in sections and is_fenced(alias):
            keys, status = _keys_of(self.query, count), status_of_write(alias)
            for name, value in values.items():
                field = self.model._meta.get_field(name)
                if isinstance(value, models.Model) and field.is_relation:
                    value = getattr(value, field.target_field.attname)
                # Other expressions, as those of `bulk_update`, may have kept the column's value.
                if isinstance(value, CombinedExpression) or not is_expression(value):
                    write = OwnWrite(value, status)
                    current.own_writes[alias] |= {(field, key): write for key in keys}
        return count

    return wrapper


def _remember_mirrored(instance: Any, queryset: Any, values: dict[str, Any]) -> None:
    """Counts it as a write of the instance if an `update` stores the very value of its attribute.

    A receiver of `post_save` does this to avoid a second `save`.
    """
    own = vars(instance)
    names = [n for n, v in values.items() if isinstance(v, _ASSIGNED) and own.get(n, ...) is v]
    if (
        names
        and isinstance(instance, queryset.model._meta.concrete_model)
        and (alias := queryset.db) == instance._state.db
        and key_of(instance) in _keys_of(queryset.query, 1)
    ):
        remember([instance], names, alias, status_of_write(alias))


def _keys_of(query: Any, count: int) -> Collection[object]:
    """Returns the keys of the `count` rows that a query has matched, if its filter names them."""
    where = query.where
    for lookup in where.children if where.connector == "AND" and not where.negated else ():
        if (
            isinstance(lookup, Exact | In)
            and isinstance(lookup.lhs, Col)
            and lookup.lhs.target.primary_key
            and lookup.lhs.alias == query.base_table
            and lookup.rhs_is_direct_value()
        ):
            keys = {*lookup.rhs} if isinstance(lookup, In) else {lookup.rhs}
            if len(keys) == count:
                return keys
    return ()
