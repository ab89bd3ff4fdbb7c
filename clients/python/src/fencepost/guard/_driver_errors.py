"""Recognizes the errors of databases, without importing their drivers."""

import re
from typing import NamedTuple

from .._errors import FencepostError

_MYSQL_CHANGED_SINCE_SNAPSHOT = 1020
_MYSQL_NO_DATABASE = 1049
_MYSQL_NO_TABLE = 1146
MYSQL_NO_VARIABLE = 1193
MYSQL_NEEDS_PRIVILEGE = 1227
_MYSQL_READ_ONLY = 1290
_MYSQL_NO_SAVEPOINT = 1305
MYSQL_IN_TRANSACTION = 1568
MYSQL_OVERFLOW = 1690
_POSTGRES_INVALID_TEXT = "22P02"

# The server may translate the text around this.
_REFUSAL = re.compile(r"fencepost refuses: (\d+) ([0-9a-f]*) ([0-9a-f]+)(?: ([tf]))?")


class RefusingMark(NamedTuple):
    """The stored mark that has failed the guard's statement."""

    token: str
    issuer: str
    resource: str
    has_written: bool | None


def code_of(error: BaseException) -> object:
    """Returns PostgreSQL's SQLSTATE, MySQL's number, or SQLite's message."""
    if isinstance(error, FencepostError):  # Its first argument may be a token or an issuer.
        return None
    # SQLAlchemy keeps the driver's error in `orig`, and Django in `__cause__`.
    original = getattr(error, "orig", None)
    cause = original if isinstance(original, BaseException) else error
    if type(cause).__module__ == "django.db.utils":
        cause = cause.__cause__ or cause
    first = next(iter(cause.args), None)
    # MariaDB's own connector has the number only in `errno`.
    for number in first, getattr(cause, "errno", None):
        if isinstance(number, int):
            return number
    return getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None) or str(first)


def refusing_mark(error: BaseException) -> RefusingMark | None:
    """Returns the mark in an error of PostgreSQL."""
    # An ORM adds the parameters to the message of any error, and a name could look like a mark.
    if code_of(error) != _POSTGRES_INVALID_TEXT or not (found := _REFUSAL.search(str(error))):
        return None
    issuer, resource = (bytes.fromhex(name).decode(errors="replace") for name in found.group(2, 3))
    return RefusingMark(found[1], issuer, resource, found[4] == "t" if found[4] else None)


def is_missing_table(error: BaseException, table: str) -> bool:
    codes = ("42P01", _MYSQL_NO_DATABASE, _MYSQL_NO_TABLE, f"no such table: {table}")
    return code_of(error) in codes


def is_old_snapshot(error: BaseException) -> bool:
    return code_of(error) == _MYSQL_CHANGED_SINCE_SNAPSHOT


def is_read_only(error: BaseException) -> bool:
    return code_of(error) in ("25006", _MYSQL_READ_ONLY)


def is_sqlite_refusal(error: BaseException) -> bool:
    """The triggers of a protected table refuse a token before the statement compares it."""
    reasons = (
        "fencepost refuses: ",
        "fencepost: stale fencing token",
        "fencepost: issuer change refused",
    )
    return any(reason in str(code_of(error)) for reason in reasons)


def is_missing_savepoint(error: BaseException) -> bool:
    code = code_of(error)
    return code in ("3B001", _MYSQL_NO_SAVEPOINT) or str(code).startswith("no such savepoint")
