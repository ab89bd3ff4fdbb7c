"""Judges a read of a fenced transaction from another database, which may lack the newest writes.

A server shows whether it is read-only. A writable replica looks like an unrelated primary, whose
reads are correct, so all other reads are only logged.
"""

from contextlib import closing, suppress
from typing import Any

from .._log import logger
from ._errors import TransactionError

# Since MariaDB 12, `read_only` is a word.
_MYSQL = (
    "SELECT 1 FROM DUAL WHERE CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF') OR @@innodb_read_only"
)
# By the name of a dialect in Django or SQLAlchemy, a query that returns a row only on a replica.
_PROBES = {
    "postgresql": "SELECT 1 WHERE pg_catalog.pg_is_in_recovery()",
    "mysql": _MYSQL,
    "mariadb": _MYSQL,
}

# The databases whose reads were logged.
_logged: dict[object, object] = {}


def is_replica(connection: Any, dialect: str, fenced_dialect: str) -> bool:
    """Asks the server of a driver's connection whether it may be a replica of the fenced one."""
    probe = _PROBES.get(dialect)
    if probe is None or probe != _PROBES.get(fenced_dialect):
        return False
    # On a broken connection, the application's statement fails too, with its framework's error.
    with suppress(Exception), closing(connection.cursor()) as cursor:
        cursor.execute(probe)
        return bool(cursor.fetchall())
    return False


def replica_error(name: str, remedy: str) -> TransactionError:
    return TransactionError(
        "the fenced transaction reads from the replica"
        f' "{name}", which may be behind; {remedy}, or list the replica in `unfenced` if old data'
        " does no harm"
    )


def log_read(database: object, name: str) -> None:
    """Logs the first read from another database. A Python warning would fail under `-W error`."""
    if _logged.setdefault(database, claim := object()) is claim:  # Only one thread wins.
        logger.warning(
            'a fenced transaction reads from the database "%s", which it does not fence; if that'
            " is a writable replica, it may be behind and updates can be lost, so read from the"
            ' fenced database (see "Where reads go" in docs/reference/topologies.md);'
            " otherwise list it in the argument `unfenced`",
            name,
        )
