"""Finds the triggers of `fencepost guard sql --table`, which keep a row's mark from falling.

See "Require the triggers" in docs/reference/sql.md.
"""

from ._cursor import Executor, Steps
from ._driver_errors import MYSQL_NEEDS_PRIVILEGE, code_of

_IN_POSTGRES = (
    "EXISTS (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid = {table}"
    " AND tgname = 'zz_fencepost_2_update' AND tgenabled IN ('O', 'A'))"
)
# A view may also read other tables, and may rename the column.
_BEHIND_VIEW = (
    "WITH RECURSIVE behind (id) AS (SELECT CAST({table} AS oid)"
    " UNION SELECT refobjid FROM behind JOIN pg_catalog.pg_rewrite AS rule ON ev_class = id"
    " JOIN pg_catalog.pg_depend ON objid = rule.oid AND classid = CAST('pg_rewrite' AS regclass)"
    " AND refclassid = CAST('pg_class' AS regclass))"
    " SELECT 1 FROM (SELECT {has_triggers} AS has_triggers, id FROM behind"
    " JOIN pg_catalog.pg_class AS class ON class.oid = id AND relkind <> 'v') AS tables"
    " WHERE has_triggers OR EXISTS (SELECT 1 FROM pg_catalog.pg_attribute"
    " WHERE attrelid = id AND attname = '{column}') HAVING bool_and(has_triggers)"
)
_GRANTS = "SELECT CONCAT(privilege_type, ' ', REPLACE(grantee, '''', '')) FROM information_schema."
# MariaDB shows triggers to any writer, but MySQL only to an account with the privilege TRIGGER.
_MISSING_IN_MYSQL = (
    "SELECT 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {table}"
    " AND table_type <> 'VIEW' AND NOT EXISTS (SELECT 1 FROM information_schema.triggers"
    " WHERE event_object_schema = {schema} AND event_object_table = {table}"
    " AND LEFT(trigger_name, 10) = 'fencepost_' AND RIGHT(trigger_name, 7) = '_update')"
    " AND (LOCATE('MariaDB', VERSION()) OR CONCAT('TRIGGER ', CURRENT_USER()) IN ("
    "{grants}user_privileges UNION ALL {grants}schema_privileges WHERE table_schema = {schema}"
    " UNION ALL {grants}table_privileges WHERE table_schema = {schema} AND table_name = {table}))"
)


class Triggers:
    """The triggers of one table. Its names must be validated."""

    def __init__(self, dialect: str, parts: list[str], key: str, column: str) -> None:
        self._dialect = dialect
        self._is_sqlite = dialect == "sqlite"
        # In MySQL, a condition would make each UPDATE ten times slower. So ask `exist` once.
        self.needs_query = dialect == "mysql"
        self._parts = parts
        self._key = key
        self._column = column
        self._regclass = "CAST('{}' AS regclass)".format(".".join(f'"{part}"' for part in parts))

    def condition(self) -> str:
        """Returns SQL that is true only if the triggers exist. If it is false, ask `exist`."""
        if self._dialect == "mysql":
            return "TRUE"
        if not self._is_sqlite:
            return _IN_POSTGRES.format(table=self._regclass)
        if len(self._parts) == 2:
            return self._trigger_in(self._parts[0])
        # A temporary table hides one with the same name.
        return f"{self._trigger_in('main')} AND NOT {self._table_in('temp')}"

    def exist(self, executor: Executor) -> Steps[bool]:
        """Also looks behind a view, and finds the attached database that has the table."""
        if self._dialect == "mysql":
            if self.needs_query and (yield from self._may_exist_in_mysql(executor)):
                self.needs_query = False
            return not self.needs_query
        if not self._is_sqlite:
            query = _BEHIND_VIEW.format(
                table=self._regclass,
                has_triggers=_IN_POSTGRES.format(table="id"),
                column=self._column,
            )
            return bool((yield from executor.rows(query, ())))
        schemas = self._parts[:-1]
        if not schemas:
            attached = yield from executor.rows("PRAGMA database_list", ())
            schemas = ["temp", *(str(row[1]) for row in attached)]
        for schema in schemas:
            query = f"SELECT {self._trigger_in(schema)} WHERE {self._table_in(schema)}"
            if rows := (yield from executor.rows(query, ())):
                return rows == [["1"]]
        return False

    def advice(self) -> str:
        """Returns the message for a table without the triggers."""
        table = self._parts[-1] if self._is_sqlite else ".".join(self._parts)
        dialect = "postgres" if self._dialect == "postgresql" else self._dialect
        options = "" if self._key == "id" else f" --key {self._key}"
        options += "" if self._column == "fencing_token" else f" --token-column {self._column}"
        return (
            f"{table} has no enabled triggers that protect its token column, so an ORM can write an"
            f" old mark back; apply the output of `fencepost guard sql --dialect {dialect} --table"
            f" {table}{options}` (add `--unnamed-token allow` if an ORM also saves these rows, and"
            " `--deletes keep-mark` if you delete any), or pass `unmapped_column=True` if no ORM"
            " maps the column"
        )

    def _may_exist_in_mysql(self, executor: Executor) -> Steps[bool]:
        """Lock the row first: unlike SHOW, a query of the catalog takes the snapshot in MySQL."""
        *schema, table = self._parts
        name = ".".join(f"`{part}`" for part in (*schema, f"fencepost_{table}_update"))
        try:
            yield from executor.rows(f"SHOW CREATE TRIGGER {name}", ())
            return True
        except Exception as error:
            if code_of(error) == MYSQL_NEEDS_PRIVILEGE:  # It exists.
                return True
        # The table may be a view, or have another name than its triggers.
        query = _MISSING_IN_MYSQL.format(
            schema=f"'{schema[0]}'" if schema else "DATABASE()", table=f"'{table}'", grants=_GRANTS
        )
        return not (yield from executor.rows(query, ()))

    def _trigger_in(self, schema: str) -> str:
        return self._entry_in(schema, "type = 'trigger' AND name GLOB 'fencepost_*_update'")

    def _table_in(self, schema: str) -> str:
        return self._entry_in(schema, "type IN ('table', 'view')")

    def _entry_in(self, schema: str, condition: str) -> str:
        return (
            f"EXISTS (SELECT 1 FROM `{schema.replace('`', '``')}`.sqlite_master"
            f" WHERE tbl_name = '{self._parts[-1]}' COLLATE NOCASE AND {condition})"
        )
