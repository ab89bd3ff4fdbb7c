"""Follows the holder of a resource."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ._core import Call, Following
from ._errors import FencepostError
from ._runtime import Runtime
from ._waiting import aresult, result


@dataclass(frozen=True, kw_only=True)
class CurrentHolder:
    """The holder of a resource, and the token of its grant."""

    holder: str
    token: int


class Holders:
    """An iterator for `for` and `async for`, with one reader. `Client.holders` creates it.

    It follows the resource until it is closed or unreachable, or its `with` block ends.
    """

    def __init__(self, runtime: Runtime, resource: str) -> None:
        self._runtime = runtime
        self._resource = resource
        # By process id: a forked child starts again.
        self._following: dict[int, Following] = {}
        # The token that was returned last, or 0 for a free resource.
        self._known: int | None = None
        self._is_closed = False

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._is_closed = True
        if following := self._following.pop(os.getpid(), None):
            following.close()

    def __enter__(self) -> Holders:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Holders:
        return self

    def __aiter__(self) -> Holders:
        return self

    def __next__(self) -> CurrentHolder | None:
        if not self._is_closed:
            with self._unless_closed():
                return self._record(result(self._change()))
        raise StopIteration

    async def __anext__(self) -> CurrentHolder | None:
        if not self._is_closed:
            with self._unless_closed():
                return self._record(await aresult(self._change()))
        raise StopAsyncIteration

    def _change(self) -> Call[tuple[str, int] | None]:
        if (following := self._following.get(os.getpid())) is None:
            following = self._following[os.getpid()] = self._runtime.core().follow(self._resource)
            if self._is_closed:  # A concurrent `close` may have found nothing to end.
                following.close()
        return following.change(self._known)

    def _record(self, current: tuple[str, int] | None) -> CurrentHolder | None:
        self._known = current[1] if current else 0
        return CurrentHolder(holder=current[0], token=current[1]) if current else None

    @contextmanager
    def _unless_closed(self) -> Iterator[None]:
        """Hides the error that `close` causes. After any other, the caller may try again."""
        try:
            yield
        except FencepostError:
            self._following.pop(os.getpid(), None)
            if not self._is_closed:
                raise
