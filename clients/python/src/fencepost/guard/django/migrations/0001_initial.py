"""Creates the table of marks. Other services may share it, so nothing here changes or drops it."""

from typing import Any

from django.db import migrations, router
from django.db.migrations.operations.base import Operation

from fencepost.guard import create_table_sql


class CreateMarks(Operation):
    def state_forwards(self, app_label: str, state: Any) -> None:
        """The table has no model."""

    def database_forwards(self, app_label: str, schema_editor: Any, *_: Any, **__: Any) -> None:
        connection = schema_editor.connection
        is_supported = connection.vendor in ("postgresql", "mysql", "sqlite")
        if not is_supported or not router.allow_migrate(connection.alias, app_label):
            return
        if connection.vendor == "postgresql":
            # Two services that create the table at once would collide in the catalog.
            schema_editor.execute("SELECT pg_advisory_xact_lock(hashtext('fencepost marks'))")
        # IF NOT EXISTS would hide a table that comes later in PostgreSQL's search path.
        exists = "fencing_marks" in connection.introspection.table_names(include_views=True)
        if schema_editor.collect_sql or not exists:
            schema_editor.execute(create_table_sql(connection.vendor))

    def database_backwards(self, *_: Any, **__: Any) -> None:
        """Without the marks, stale writers would pass again."""

    def describe(self) -> str:
        return "Create the table fencing_marks"


class Migration(migrations.Migration):
    initial = True
    operations = (CreateMarks(),)
