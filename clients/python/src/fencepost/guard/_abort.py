"""Ends a transaction after the guard has failed in it, unless that call has begun it.

A rollback unlocks the marks, and removes the savepoints, which could revive the transaction. The
owner does not know this, so a *replacement* transaction awaits its commit or rollback. The
replacement refuses writes. If the rollback has undone writes, its commit also fails, because a
success would say that they are stored.

A savepoint in the replacement says whether writes were lost. Unlike a note on the connection, it
cannot outlive the transaction, however the owner ends that.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from ._block import NEEDS_ROLLBACK, NOT_COMMITTED
from ._cursor import Executor, Steps
from ._driver_errors import is_read_only
from ._earlier_writes import EarlierWrites
from ._errors import TransactionError
from ._marks import Marks

WRITES_LOST = "fencepost_writes_lost"
NOTHING_LOST = "fencepost_nothing_lost"

_REPLACE = {
    "postgresql": ["ROLLBACK AND CHAIN", "SET TRANSACTION READ ONLY"],
    "mysql": ["ROLLBACK", "START TRANSACTION READ ONLY"],
    "sqlite": ["ROLLBACK", "BEGIN"],
}
# The server runs the query of such a cursor at COMMIT. `random` keeps the planner from doing so.
_FAIL_COMMIT_IN_POSTGRES = (
    "DECLARE fencepost_refused CURSOR WITH HOLD FOR SELECT CAST('fencepost: a refusal has undone"
    " the writes of this transaction' || left(CAST(random() AS TEXT), 0) AS BIGINT)"
)

# The connections whose transaction a block has begun, and whether it was aborted. The keys are ids,
# because some connections have no weak references.
_owned: dict[int, bool] = {}


def abort(executor: Executor, dialect: str, has_written: bool | None) -> Steps[None]:
    """Replaces the transaction with SQL alone, which fails a commit only in PostgreSQL."""
    for statement in _replacement(dialect, has_written):
        with suppress(Exception):
            yield from executor.count(statement, ())


def _replacement(dialect: str, has_written: bool | None) -> list[str]:
    if has_written is False:
        return [*_REPLACE[dialect], f"SAVEPOINT {NOTHING_LOST}"]
    fail_commit = [_FAIL_COMMIT_IN_POSTGRES] if dialect == "postgresql" else []
    return [*_REPLACE[dialect], *fail_commit, f"SAVEPOINT {WRITES_LOST}"]


def is_owned(connection: object) -> bool:
    return id(connection) in _owned


@contextmanager
def owning(connection: object) -> Iterator[None]:
    """Encloses the body of a block that has begun the transaction, and fails after an abort."""
    _owned[id(connection)] = False
    try:
        yield
    finally:
        is_aborted = _owned.pop(id(connection), False)
    if is_aborted:
        raise TransactionError(NOT_COMMITTED)


class Abort:
    """Prepares the abort before one call of the guard. Invalid arguments leave it without marks."""

    def __init__(
        self, connection: object, marks: Marks | None, has_written: Callable[[], bool | None]
    ) -> None:
        self._connection = connection
        self.marks = marks
        # A block that has begun the transaction loses at least its mark.
        self.earlier = EarlierWrites(is_owned(connection) or has_written())
        # Whether the call has failed in the replacement of an earlier abort.
        self._is_repeated = False

    def question(self) -> EarlierWrites | None:
        """Returns the last argument of `Marks.raise_all`."""
        return self.earlier if self.earlier.exist is None else None

    def explain(self, error: BaseException) -> None:
        """Raises a clearer error if the call has only failed because of an earlier abort."""
        if self._is_repeated and is_read_only(error):
            raise TransactionError(NEEDS_ROLLBACK) from error

    def fail_enclosing_block(self) -> None:
        if is_owned(self._connection):
            _owned[id(self._connection)] = True

    def in_postgres(
        self, executor: Executor, run_script: Callable[[str], Any], savepoints: Sequence[str] = ()
    ) -> Steps[None]:
        """Replaces the transaction, and defines the owner's `savepoints` again.

        A rollback to a missing one fails the replacement, which then answers COMMIT with a silent
        rollback.
        """
        if self.earlier.exist is None:
            if self.marks:
                yield from self.marks.ask_postgres(executor, self.earlier)
            yield from self._find_replacement(executor)
        statements = _replacement("postgresql", self.earlier.exist)
        statements += (f"SAVEPOINT {name}" for name in savepoints)
        # In one message, so that no statement of another task comes between them.
        yield run_script("; ".join(statements))

    def _find_replacement(self, executor: Executor) -> Steps[None]:
        for name in NOTHING_LOST, WRITES_LOST:
            with suppress(Exception):
                yield from executor.count(f"ROLLBACK TO SAVEPOINT {name}", ())
                self.earlier.exist, self._is_repeated = name == WRITES_LOST, True
                return
