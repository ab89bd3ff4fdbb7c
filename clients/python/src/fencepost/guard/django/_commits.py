"""Tells whether a write was committed or rolled back, in any transaction.

`on_commit` cannot: a callback that has not run may be waiting, dropped, or behind a failed one.
"""

from dataclasses import dataclass, field
from typing import Any, TypedDict

from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from ._hooks import Method, wrap


class CommitStatus(TypedDict):
    """The writes of a transaction from one savepoint to the next share this record."""

    # None until the transaction ends, and for ever in a pickle from before then.
    is_committed: bool | None


COMMITTED = CommitStatus(is_committed=True)


@dataclass(slots=True)
class Part:
    """A part of a transaction, from its start or a savepoint to the next savepoint."""

    savepoint: str | None
    status: CommitStatus = field(default_factory=lambda: CommitStatus(is_committed=None))
    # Whether a statement of the program may have stored something.
    has_writes: bool = False


def install() -> None:
    wrap(BaseDatabaseWrapper, "commit", _commit)
    for name in "rollback", "close", "connect":  # `connect` may follow a `close` that has failed.
        wrap(BaseDatabaseWrapper, name, _rollback)
    wrap(BaseDatabaseWrapper, "savepoint", _savepoint)
    wrap(BaseDatabaseWrapper, "savepoint_rollback", _savepoint_rollback)


def status_of_write(alias: str) -> CommitStatus:
    """Returns the status of the write that has just run in this database."""
    connection = connections[alias]
    if connection.autocommit and not connection.in_atomic_block:
        return COMMITTED
    return current_part(connection).status


def current_part(connection: Any) -> Part:
    if not (parts := parts_of(connection)):
        parts.append(Part(None))
    return parts[-1]


def parts_of(connection: Any) -> list[Part]:
    """Returns the parts of the open transaction that no rollback has undone, oldest first."""
    parts: list[Part] = vars(connection).setdefault("fencepost_parts", [])
    return parts


def _end_parts(connection: Any, *, is_committed: bool, since: str | None = None) -> None:
    parts = parts_of(connection)
    while parts:
        part = parts.pop()
        part.status["is_committed"] = is_committed
        if since and part.savepoint == since:
            break


def _commit(commit: Method) -> Method:
    def wrapper(self: Any) -> None:
        commit(self)
        _end_parts(self, is_committed=True)

    return wrapper


def _rollback(rollback: Method) -> Method:
    def wrapper(self: Any) -> None:
        rollback(self)
        _end_parts(self, is_committed=False)

    return wrapper


def _savepoint(savepoint: Method) -> Method:
    def wrapper(self: Any) -> Any:
        if sid := savepoint(self):
            parts_of(self).append(Part(sid))
        return sid

    return wrapper


def _savepoint_rollback(savepoint_rollback: Method) -> Method:
    def wrapper(self: Any, sid: str | None) -> None:
        savepoint_rollback(self, sid)
        if sid:
            _end_parts(self, is_committed=False, since=sid)
            parts_of(self).append(Part(sid))  # The savepoint still exists.

    return wrapper
