"""The abort of `_abort.py` for sqlite3, which has no read-only transactions.

Temporary triggers refuse the later writes, and a broken foreign key fails the commit. Both touch
only the temporary database, so the replacement locks nothing.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

from ._abort import NOTHING_LOST
from ._cursor import as_texts

# SQLITE_DBCONFIG_ENABLE_FKEY. Unlike the pragma, it also works inside a transaction.
_FOREIGN_KEYS = 1002
_MESSAGE = "fencepost: a refusal or an error has ended this transaction; roll it back"
_REFUSAL = "fencepost_refusal"
_CREATE_REFUSAL = (
    f"CREATE TEMP TABLE IF NOT EXISTS {_REFUSAL}"
    f" (id PRIMARY KEY, parent REFERENCES {_REFUSAL} DEFERRABLE INITIALLY DEFERRED)"
)


def has_written(connection: Any) -> bool:
    """Returns False only if the transaction has certainly changed no page of any database."""
    if not connection.in_transaction:
        return False
    with suppress(Exception):
        return not all(
            _is_unchanged(connection, _quote(schema), is_file=bool(file))
            for _, schema, file in _rows(connection, "PRAGMA database_list")
        )
    return True


def _is_unchanged(connection: Any, schema: str, *, is_file: bool) -> bool:
    """SQLite ignores a request for another journal mode once the transaction has changed a page.

    Nothing else in sqlite3 shows this: it lacks `sqlite3_txn_state`, and its count of changes is
    that of the connection.
    """
    pragma = f"PRAGMA {schema}.journal_mode"
    [[mode]] = _rows(connection, pragma)
    if is_file:
        # Inside a transaction, a change to or from WAL is an error, so the mode stays as it is.
        try:
            _rows(connection, f"{pragma} = {'delete' if mode == 'wal' else 'wal'}")
        except connection.OperationalError as error:
            return "wal mode from within a transaction" in str(error)
        return False
    try:
        return _rows(connection, f"{pragma} = {'memory' if mode == 'off' else 'off'}") != [[mode]]
    finally:
        _rows(connection, f"{pragma} = {mode}")


def abort_sqlite(connection: Any, has_written: bool | None) -> None:
    """Replaces the transaction. `has_written` is None if that is unknown."""
    loses_writes = has_written is not False
    # The triggers of a replacement may be committed, so they depend on a flag that ends with it.
    # If the application uses that flag too, they would refuse its next attempt.
    uses_flag = _rows(connection, "PRAGMA defer_foreign_keys") == [["1"]]
    with suppress(connection.OperationalError):
        _rows(connection, f"ROLLBACK TO {NOTHING_LOST}")
        loses_writes = uses_flag = False
    if connection.in_transaction:
        _rows(connection, "ROLLBACK")
    try:
        # Inside the replacement, this would take a lock.
        tables = [row[:3] for row in _rows(connection, "PRAGMA table_list")]
    except connection.OperationalError:  # Another writer has locked the database.
        tables = []
    # A virtual table cannot have triggers.
    if loses_writes or uses_flag or not tables or any(kind == "virtual" for *_, kind in tables):
        with _beginning(connection):
            _rows(connection, _CREATE_REFUSAL)
            _refuse_writes(connection, tables, f"EXISTS (SELECT 1 FROM temp.{_REFUSAL})")
        _fail_commit(connection)
        return
    # The first write of a later transaction disables the triggers for good.
    condition = (
        f"total_changes() = {connection.total_changes:d}"
        " AND (SELECT defer_foreign_keys FROM pragma_defer_foreign_keys)"
    )
    with _beginning(connection):
        _refuse_writes(connection, tables, condition)
    _rows(connection, "PRAGMA defer_foreign_keys = ON")
    _rows(connection, f"SAVEPOINT {NOTHING_LOST}")


@contextmanager
def _beginning(connection: Any) -> Iterator[None]:
    """Encloses the changes of the schema, and begins the replacement.

    Its rollback should remove them, but such a rollback also aborts a query that the application
    is still reading. In that case they come first, and stay without effect.
    """
    if not _has_open_query(connection):
        _rows(connection, "BEGIN")
    yield
    if not connection.in_transaction:
        _rows(connection, "BEGIN")


def _has_open_query(connection: Any) -> bool:
    """SQLite refuses to delete a collation while any statement is running."""
    try:
        connection.create_collation(_REFUSAL, lambda *_: 0)
        connection.create_collation(_REFUSAL, None)
    except connection.OperationalError:
        return True
    return False


def _fail_commit(connection: Any) -> None:
    """The commit counts the broken key, even if foreign keys are turned off again by then."""
    was_on = connection.getconfig(_FOREIGN_KEYS)
    connection.setconfig(_FOREIGN_KEYS, True)
    try:
        _rows(connection, f"INSERT INTO temp.{_REFUSAL} VALUES (1, 2)")
    finally:
        connection.setconfig(_FOREIGN_KEYS, was_on)


def _refuse_writes(connection: Any, tables: list[list[str]], condition: str) -> None:
    for schema, table, kind in tables:
        if kind != "table" or table == _REFUSAL or table.lower().startswith("sqlite_"):
            continue
        for event in "INSERT", "UPDATE", "DELETE":
            name = _quote(f"fencepost: {schema}.{table}: {event}")
            _rows(connection, f"DROP TRIGGER IF EXISTS temp.{name}")
            _rows(
                connection,
                f"CREATE TEMP TRIGGER {name} BEFORE {event} ON {_quote(schema)}.{_quote(table)}"
                f" WHEN {condition} BEGIN SELECT RAISE(ABORT, '{_MESSAGE}'); END",
            )


def _rows(connection: Any, statement: str) -> list[list[str]]:
    """Returns texts, whatever the connection's factories are."""
    with closing(connection.cursor()) as cursor:
        cursor.row_factory = None
        return [[cell or "" for cell in as_texts(row)] for row in cursor.execute(statement)]


def _quote(name: str) -> str:
    return '"{}"'.format(name.replace('"', '""'))
