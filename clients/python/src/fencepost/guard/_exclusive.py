"""What the guards know of an `ExclusiveLease`, which they cannot import."""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NoReturn

from .._errors import InvalidArgumentError
from ._fence import Fence

_ADVICE = "one token cannot fence the shared holders; pass the lease to a fenced transaction"


class ExclusiveFences(ABC):
    """An `ExclusiveLease`."""

    @abstractmethod
    def fences(self) -> list[Fence]: ...

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __getattr__(self, name: str) -> NoReturn:
            advice = f": {_ADVICE}" if name in ("token", "headers", "resource") else ""
            raise AttributeError(f"{type(self).__name__} has no attribute {name!r}{advice}")


def refuse_exclusive(field: str, value: object) -> None:
    """Checks the argument of a guard that has only one mark."""
    if isinstance(value, ExclusiveFences):
        raise InvalidArgumentError(field, f"must not be an ExclusiveLease: {_ADVICE}")
