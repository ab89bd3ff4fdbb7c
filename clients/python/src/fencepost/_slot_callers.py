"""What a client knows about a semaphore without a call: its own callers."""

from collections.abc import Iterator
from contextlib import contextmanager


class SlotCallers:
    """Lists callers by the name of their semaphore, in the order in which they joined."""

    def __init__(self) -> None:
        self._by_name: dict[str, list[object]] = {}

    def of(self, name: str) -> list[object]:
        return self._by_name.get(name, [])

    @contextmanager
    def joined(self, name: str, caller: object) -> Iterator[None]:
        callers = self._by_name.setdefault(name, [])
        callers.append(caller)
        try:
            yield
        finally:
            callers.remove(caller)
            if not callers:
                del self._by_name[name]
