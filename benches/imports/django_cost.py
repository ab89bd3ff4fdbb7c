"""Prints what the import of the Django guard costs outside fenced blocks, with SQLite in memory.

Run it with a Python that has the client and Django. It takes about a minute.
"""

import json
from collections.abc import Callable
from functools import partial
from typing import Any

import django
from django.conf import settings
from django.db import connection, models, transaction

from measure import Case, compare

ROWS = 100
SAVES = 10

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
)
django.setup()


class DocumentField(models.TextField):
    """Like the third-party fields for JSON, pickles and schemas."""

    def from_db_value(self, value: str, *_: object) -> object:
        return json.loads(value)

    def get_prep_value(self, value: object) -> str:
        return json.dumps(value)


def create_model(name: str, **fields: object) -> Any:
    columns = {"name": models.CharField(max_length=20), "total": models.IntegerField(), **fields}
    meta = type("Meta", (), {"app_label": "shop"})
    model = type(name, (models.Model,), {"__module__": __name__, "Meta": meta, **columns})
    with connection.schema_editor() as editor:
        editor.create_model(model)
    return model


Plain = create_model("Plain")
WithJson = create_model("WithJson", lines=models.JSONField())
WithDocument = create_model("WithDocument", lines=DocumentField())


def new_rows(model: Any, count: int) -> list[Any]:
    """Empties the table, and returns unsaved instances. A document has 20 lines, in 1 KB."""
    model.objects.all().delete()
    rows = [model(name=f"order {number}", total=number) for number in range(count)]
    for row in rows if model is not Plain else ():
        row.lines = [{"item": f"A{n}", "count": n, "tags": ["x", "y"]} for n in range(20)]
    return rows


def load(model: Any) -> Callable[[], object]:
    if model.objects.count() != ROWS:
        bulk_create(model)()
    return lambda: list(model.objects.all())


def save(model: Any) -> Callable[[], object]:
    bulk_create(model, SAVES)()
    rows = list(model.objects.all())
    return lambda: [row.save() for row in rows]


def save_in_atomic(model: Any) -> Callable[[], object]:
    return transaction.atomic(save(model))


def bulk_create(model: Any, count: int = ROWS) -> Callable[[], object]:
    return partial(model.objects.bulk_create, new_rows(model, count))


def get(model: Any) -> Callable[[], object]:
    keys = [row.pk for row in model.objects.bulk_create(new_rows(model, SAVES))]
    return lambda: [model.objects.get(pk=key) for key in keys]


CASES: dict[str, Case] = {
    "load plain rows": partial(load, Plain),
    "load rows with JSON": partial(load, WithJson),
    "load a field with its own `from_db_value`": partial(load, WithDocument),
    "`get`": partial(get, Plain),
    "`save`": partial(save, Plain),
    "`save` in `atomic`": partial(save_in_atomic, Plain),
    "`save` with JSON": partial(save, WithJson),
    "`save` a field with its own `from_db_value`": partial(save, WithDocument),
    "`bulk_create`": partial(bulk_create, Plain),
    "`bulk_create` with JSON": partial(bulk_create, WithJson),
    "`bulk_create` a field with its own `from_db_value`": partial(bulk_create, WithDocument),
}

if __name__ == "__main__":
    compare("fencepost.guard.django", CASES)
