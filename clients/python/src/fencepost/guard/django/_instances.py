"""Refuses to save an instance from before the fence over a newer value.

Django has no list of its instances, so the guard cannot reload them. Instead, it compares the row
with what the instance has last read or written, as in optimistic concurrency control. That takes
one query, unless the instance has seen all the written fields since the last mark was raised.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Any
from weakref import ref

from django.db import connections, models, router
from django.db.models import signals
from django.db.models.query_utils import DeferredAttribute

from .._errors import TransactionError
from .._replicas import is_replica
from ._columns import is_set_by_database, is_set_by_field, is_stored_as
from ._commits import status_of_write
from ._hooks import Method, wrap
from ._own_writes import is_own_write, is_write_of_lease, recording_updates
from ._reads import is_fenced
from ._seen import Version, columns_of, current, is_expression, is_only_from, remember, versions_of
from ._snapshots import expect_json, take_json_texts, value_of

# By field, the versions that an instance has seen.
type _Seen = dict[Any, list[Version]]

# Databases limit the parameters of a statement.
_BATCH_ROWS = 400


def install() -> None:
    """Adds the hooks. Django has no signal for a refresh or a bulk operation."""
    signals.pre_save.connect(_before_save)
    wrap(signals.post_save, "send", _send_post_save)
    wrap(models.Model, "refresh_from_db", _refresh_from_db)
    wrap(models.QuerySet, "bulk_create", _bulk_create)
    wrap(models.QuerySet, "bulk_update", _bulk_update)
    wrap(models.QuerySet, "update", recording_updates)
    if hasattr(DeferredAttribute, "fetch_many"):  # Since Django 6.1.
        wrap(DeferredAttribute, "fetch_many", _fetch_many)


def _before_save(instance: Any, using: str, update_fields: Any, raw: bool, **_: object) -> None:
    _check([instance], update_fields, using, may_insert=not update_fields, runs_pre_save=not raw)
    _expect_write(instance, [instance])


def _send_post_save(send: Method) -> Method:
    """Records a save before any receiver can change the instance, save it again, or fail."""

    def wrapper(sender: Any, **named: Any) -> Any:
        if named.get("using") and "instance" in named:  # Applications also send this signal.
            _remember_write([named["instance"]], named.get("update_fields"), named["using"])
            current.last_saved = ref(named["instance"])
        return send(sender, **named)

    return wrapper


def _refresh_from_db(method: Method) -> Method:
    def wrapper(self: Any, using: Any = None, fields: Any = None, *rest: Any, **more: Any) -> None:
        names = None if fields is None else [*fields]
        method(self, using, names, *rest, **more)
        source = rest[0] if rest else more.get("from_queryset")
        if source is not None:
            listed, are_deferred = source.all().query.deferred_loading
            names = [
                field.name
                for field in columns_of(self, names).fields
                if (field.name in listed or field.attname in listed) != are_deferred
            ]
        remember([self], names, self._state.db)

    return wrapper


def _fetch_many(method: Method) -> Method:
    def wrapper(self: Any, instances: Sequence[Any]) -> None:
        name = self.field.attname
        lacking = [instance for instance in instances if name not in vars(instance)]
        method(self, instances)
        if lacking:
            remember(lacking, [name], instances[0]._state.db)

    return wrapper


def _bulk_create(method: Method) -> Method:
    def wrapper(self: Any, objs: Iterable[Any], *rest: Any, **more: Any) -> Any:
        instances, alias = [*(objs or ())], _writer_of(self)
        if more.get("update_conflicts"):
            more["update_fields"] = [*(more.get("update_fields") or ())]
            _check(instances, more["update_fields"], alias, may_insert=True)
        _expect_write(self.model, instances)
        result = method(self, instances, *rest, **more)
        # After a conflict, the row keeps some or all of its values.
        if more.get("update_conflicts"):
            _remember_write(instances, more["update_fields"], alias)
        elif not more.get("ignore_conflicts"):
            _remember_write(instances, None, alias)
        return result

    return wrapper


def _bulk_update(method: Method) -> Method:
    def wrapper(self: Any, objs: Iterable[Any], fields: Any, *rest: Any, **more: Any) -> Any:
        instances, names, alias = [*objs], [*(fields or ())], _writer_of(self)
        deleted = {*map(id, _check(instances, names, alias, may_insert=False))}
        _expect_write(self.model, instances)
        count = method(self, instances, names, *rest, **more)
        _remember_write([each for each in instances if id(each) not in deleted], names, alias)
        return count

    return wrapper


def _writer_of(queryset: Any) -> str:
    return str(queryset._db or router.db_for_write(queryset.model, **queryset._hints))


def _expect_write(model: Any, instances: list[Any]) -> None:
    columns = columns_of(model)
    if columns.json:
        names = [columns.names[index] for index in columns.json]
        expect_json(each.__dict__.get(name) for each in instances for name in names)


def _remember_write(instances: list[Any], names: Collection[str] | None, alias: str) -> None:
    texts = take_json_texts()
    if not instances:  # There may be no connection.
        return
    is_fenced_write = alias in current.sections and is_fenced(alias)  # The first test is faster.
    status = status_of_write(alias)
    remember(instances, names, alias, status, texts=texts, is_fenced_write=is_fenced_write)


def _check(
    instances: list[Any],
    names: Collection[str] | None,
    alias: str,
    *,
    may_insert: bool,
    runs_pre_save: bool = False,
) -> list[Any]:
    """Refuses outdated instances, and returns those that it has found to have no row."""
    section = current.sections.get(alias)
    if section is None or not is_fenced(alias):
        return []
    instances = [each for each in instances if not is_only_from(each, section)]
    old = [(each, seen) for each in instances if (seen := _old_fields(each, names, alias))]
    deleted = []
    for model in {each._meta.model for each, _ in old}:
        group = [(each, seen) for each, seen in old if each._meta.model is model]
        for start in range(0, len(group), _BATCH_ROWS):
            batch = group[start : start + _BATCH_ROWS]
            keys = [field.attname for field in _key_fields(model)]
            columns = {field.attname for _, seen in batch for field in seen}
            query = model._base_manager.using(alias).filter(pk__in=[each.pk for each, _ in batch])
            rows = {_key(model, row): row for row in query.order_by().values(*keys, *columns)}
            for each, seen in batch:
                if row := rows.get(_key(model, vars(each))):
                    _compare(each, seen, row, alias, runs_pre_save)
                elif may_insert and _is_from(each, alias):
                    raise TransactionError(
                        f"the row of {model.__name__} {each.pk!r} was deleted or rolled back after"
                        " the instance had seen it, and saving would create it again; look for the"
                        " row after the mark is raised, and build a new instance to bring it back"
                    )
                else:
                    deleted.append(each)
    return deleted


def _old_fields(instance: Any, names: Collection[str] | None, alias: str) -> _Seen:
    """Returns the fields to be written that the instance has last seen before the mark."""
    seen, section, keys = versions_of(instance), current.sections[alias], _key_fields(instance)
    if instance._state.adding or instance.pk is None:
        return {}
    # With another key, the instance is a copy that gets a new row.
    if any(
        key.attname in seen
        and value_of(seen[key.attname][0]["snapshot"], key, instance)
        != vars(instance).get(key.attname)
        for key in keys
    ):
        return {}
    return {
        field: seen[field.attname]
        for field in columns_of(instance, names).fields
        if field.attname in seen
        and seen[field.attname][0]["access"]["section"] is not section
        and field not in keys
        and not getattr(field, "auto_now", False)
        and not getattr(field, "generated", False)
        and field.attname in vars(instance)
        and not is_expression(vars(instance)[field.attname])
    }


def _key_fields(model: Any) -> Sequence[Any]:
    return getattr(model._meta, "pk_fields", [model._meta.pk])  # Since Django 5.2.


def _key(model: Any, values: dict[str, Any]) -> tuple[object, ...]:
    return tuple(field.get_prep_value(values[field.attname]) for field in _key_fields(model))


def _compare(
    instance: Any, old: _Seen, row: dict[str, Any], alias: str, runs_pre_save: bool
) -> None:
    model = instance._meta.model
    for field, seen in old.items():
        value, stored = vars(instance)[field.attname], row[field.attname]
        known = [value_of(version["snapshot"], field, instance) for version in seen]
        if any(is_stored_as(field, each, stored, alias) for each in known):
            continue
        is_changed = not is_stored_as(field, value, known[0], alias)
        section = seen[0]["access"]["section"]
        if (
            is_own_write(field, instance, stored, alias, is_changed)
            or (is_changed and is_write_of_lease(field, value, stored, section, alias))
            # A related manager's `add` writes the foreign key without a signal.
            or (field.is_relation and is_stored_as(field, value, stored, alias))
            or (runs_pre_save and is_set_by_field(field, instance))
        ):
            continue
        if alias != router.db_for_write(model, instance=instance) and not _is_from(instance, alias):
            return  # The instance is copied from an unrelated database.
        if is_changed or not is_set_by_database(field, instance, stored, old, alias):
            alternative = "" if is_changed else ", or leave that field out with `update_fields`"
            raise TransactionError(
                f"saving {model.__name__} {instance.pk!r} would overwrite a newer value of"
                f" `{field.name}`, which has changed since the instance last read or wrote it;"
                " the block's own bulk update also counts as a change, and a recomputed value"
                " looks like an outdated one; reload the instance in the block before you change"
                f" it or validate its form, or write with `QuerySet.update`{alternative}"
            )


def _is_from(instance: Any, alias: str) -> bool:
    """Returns whether an instance is from this database, or from a replica."""
    source = instance._state.db
    if source == alias or source not in connections:
        return bool(source == alias)
    connection = connections[source]
    connection.ensure_connection()
    return is_replica(connection.connection, connection.vendor, connections[alias].vendor)
