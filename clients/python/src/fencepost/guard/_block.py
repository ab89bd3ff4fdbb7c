"""What the adapters of the fenced transaction share: the block, and the rules for its use."""

import re
import warnings
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any

from ._errors import TransactionError

NO_TRANSACTION = "raising a mark needs a transaction; begin one, or use the block `fenced`"
IN_SAVEPOINT = (
    "a rollback of this nested transaction would undo the mark;"
    " raise it in the outermost transaction, or use the block `fenced`"
)
UNKNOWN_OWNER = (
    "a transaction is open, and the block cannot know whether anything will commit it;"
    " end it before the block, or call `raise_mark` and commit it yourself"
)
NOT_COMMITTED = (
    "the fenced transaction was not committed, because a refusal, an error or a rollback had"
    " ended it; let errors leave the block, or roll back after them"
)
NEEDS_ROLLBACK = (
    "the transaction was not committed, because a refusal or an error has ended it;"
    " call `rollback()` before you continue"
)
ENDED_INSIDE = (
    "the fenced transaction has ended inside its block, by a commit, a rollback or a swallowed"
    " error; let the block end it"
)
IS_ASYNC = "the connection is asynchronous; use `async with fenced` or `await araise_mark`"
IS_SYNC = "the connection is not asynchronous; use `with fenced` or `raise_mark`"
_NOT_ENTERED = (
    "`fenced` was never entered, so it has fenced nothing; use it in `with` or `async with`,"
    " or call `raise_mark` or `araise_mark` in a transaction of yours"
)

_COMMENTS = r"(?:\s|--[^\n]*\n|/\*(?:[^*]|\*(?!/))*\*/)*"
_WRITE = re.compile(
    _COMMENTS + r"(?:INSERT|UPDATE|DELETE|REPLACE|MERGE|TRUNCATE"
    r"|WITH\b.*[()]\s*(?:INSERT|UPDATE|DELETE|MERGE))\b",
    re.IGNORECASE | re.DOTALL,
)
_READ = re.compile(_COMMENTS + r"(?:\(|(?:SELECT|WITH|TABLE|CALL|EXEC|EXECUTE)\b)", re.IGNORECASE)


def is_write(statement: object) -> bool:
    return bool(_WRITE.match(str(statement)))


def is_read(statement: object) -> bool:
    return bool(_READ.match(str(statement)))


def refuse_write(statement: object, database: object) -> None:
    """Raises an error if a statement for another database than the fenced one is a write."""
    if is_write(statement):
        raise TransactionError(
            f"the block does not fence writes to {database};"
            " give that database its own block, or list it in `unfenced`"
        )


class Block[T]:
    """A fenced transaction. Enter it once: with `async with` if the connection is asynchronous."""

    def __init__(
        self,
        manager: AbstractContextManager[T] | AbstractAsyncContextManager[T],
        is_sync_message: str = IS_SYNC,
    ) -> None:
        self._manager: Any = manager
        self._is_sync_message = is_sync_message
        self._is_used = False

    def __del__(self) -> None:
        if not self._is_used:
            warnings.warn(_NOT_ENTERED, RuntimeWarning, stacklevel=2)

    def __enter__(self) -> T:
        self._use("__enter__", IS_ASYNC)
        value: T = self._manager.__enter__()
        return value

    def __exit__(self, *error: object) -> None:
        self._manager.__exit__(*error)

    async def __aenter__(self) -> T:
        self._use("__aenter__", self._is_sync_message)
        value: T = await self._manager.__aenter__()
        return value

    async def __aexit__(self, *error: object) -> None:
        await self._manager.__aexit__(*error)

    def _use(self, method: str, message: str) -> None:
        if self._is_used:
            raise TransactionError("a block runs only once; call `fenced` again")
        self._is_used = True
        if not hasattr(self._manager, method):
            raise TransactionError(message)
