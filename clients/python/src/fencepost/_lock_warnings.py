"""Combines the warnings about locks, so that one outage does not log a line for each."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

from ._threads import warn

_INTERVAL = 10.0
_NAMES_MAX = 10


@dataclass
class _Repeats:
    count: int = 0
    names: list[str] = field(default_factory=list)
    details: tuple[object, ...] = ()  # of the last one


class LockWarnings:
    """Logs the first warning of a cause at once, and the further ones as one line every 10 s.

    A thread without the client's loop may use it too, but must then call `flush`.
    """

    def __init__(self) -> None:
        self._repeats: dict[str, _Repeats] = {}

    def warn(self, message: str, resource: str, *details: object) -> None:
        """`message` is the cause. Its first `%s` stands for the resource, or for a count."""
        if repeats := self._repeats.get(message):
            repeats.count += 1
            repeats.details = details
            if len(repeats.names) < _NAMES_MAX:
                repeats.names.append(resource)
        else:
            warn(message, resource, *details)
            self._begin_interval(message)

    def flush(self) -> None:
        """Logs what has been counted."""
        for message in self._repeats.copy():
            self._log_repeats(message)

    def _begin_interval(self, message: str) -> None:
        repeats = _Repeats()
        with suppress(RuntimeError):  # No loop is running.
            asyncio.get_running_loop().call_later(_INTERVAL, self._end_interval, message, repeats)
        self._repeats[message] = repeats

    def _end_interval(self, message: str, repeats: _Repeats) -> None:
        if self._repeats.get(message) is repeats and self._log_repeats(message):
            self._begin_interval(message)

    def _log_repeats(self, message: str) -> bool:
        repeats = self._repeats.pop(message, None)  # This is atomic, so only one thread logs them.
        if not repeats or not repeats.count:
            return False
        names = ", ".join(repeats.names) + (", ..." if repeats.count > len(repeats.names) else "")
        locks = "lock" if repeats.count == 1 else "locks"
        warn(message, f"{repeats.count} more {locks} ({names})", *repeats.details)
        return True
