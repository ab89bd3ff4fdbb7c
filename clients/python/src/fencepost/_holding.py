"""Knows which thread or task has which hold of a client.

The Rust client cannot know that. It lets `close` skip the work of its own caller, and lets an error
say that a hold waits for itself.
"""

import threading
from asyncio import AbstractEventLoop
from contextvars import ContextVar

from ._core import Held
from ._terms import Target
from .guard._locked_marks import current_caller

# Bounds the cost of a caller with very many open blocks. Its thread or task identifies the others.
_ENCLOSING_MAX = 16

# From so many open holds on, a client forgets those whose leases have ended.
_PRUNE_MIN = 256

# The holds of these kinds compete for the same locks if they have the same name.
_FAMILIES = {"ticket": "lock", "group": "lock", "exclusive": "shared"}

# The innermost blocks. `asyncio.to_thread` and new tasks inherit them.
_enclosing: ContextVar[tuple[Holding, ...]] = ContextVar("fencepost.enclosing", default=())


class Holding:
    """One request of a hold, and then its work."""

    __slots__ = ("_holdings", "_locks", "caller", "has_block", "held", "loop", "thread")

    def __init__(self, held: Held) -> None:
        self.held = held
        self.caller = current_caller()
        self.thread = threading.get_ident()
        self.has_block = False
        self.loop: AbstractEventLoop | None = None  # set if the work runs in one
        self._holdings: Holdings | None = None  # until its end
        # The resource that it has, by family and name.
        self._locks: dict[tuple[str, str], str] = {}

    def begin_work(self, target: Target, resources: list[str], has_block: bool) -> None:
        family = _FAMILIES.get(target.kind, target.kind)
        if holdings := self._holdings:
            for name, resource in zip(target.names, resources, strict=True):
                self._locks[family, name] = resource
                holdings._newest[family, name] = self
        # Without a block, the caller may pass the lock on, so its next hold need not be nested.
        if has_block:
            self.has_block = True
            # A block may end in another context, so the next one removes it.
            outer = [each for each in _enclosing.get()[-_ENCLOSING_MAX:] if each._holdings]
            _enclosing.set((*outer, self))

    def end(self) -> None:
        holdings, self._holdings = self._holdings, None
        if holdings:
            holdings._open.pop(self, None)
            for key in self._locks:
                if holdings._newest.get(key) is self:
                    holdings._newest.pop(key, None)

    def _encloses_caller(self) -> bool:
        """Also sees a caller that runs in `asyncio.run` inside the block."""
        return self.has_block and self.caller in (current_caller(), threading.get_ident())

    def _is_over(self) -> bool:
        """The client keeps the lock of revoked work, and that of a closing client, for a while."""
        loss = self.held.loss(0)
        has_ended = loss is not None and loss.cause not in ("revoked", "closed")
        return has_ended and len(self._locks) == 1


class Holdings:
    """The holds of one client in one process, from their requests until their ends."""

    def __init__(self) -> None:
        self._open: dict[Holding, None] = {}
        self._newest: dict[tuple[str, str], Holding] = {}
        self._spared: list[Holding] = []
        self._prune_above = _PRUNE_MIN

    def add(self, held: Held) -> Holding:
        # A program need not release a lock that has reached its maximum.
        if len(self._open) > self._prune_above:
            for each in self._open.copy():
                if not each.has_block and each._is_over():
                    each.end()
            self._prune_above = 2 * len(self._open) + _PRUNE_MIN
        holding = Holding(held)
        holding._holdings = self
        self._open[holding] = None
        return holding

    def spare(self, *, blocks_thread: bool) -> list[Held]:
        """Returns the holds that a caller of `close` runs in, or whose event loop it blocks."""
        caller, thread, enclosing = current_caller(), threading.get_ident(), _enclosing.get()
        own = [
            each
            for each in self._open.copy()
            if each in enclosing
            or each.caller in (caller, thread)
            or (blocks_thread and each.thread == thread)
        ]
        self._spared.extend(own)
        return [each.held for each in own]

    def spared_resources(self) -> list[str]:
        """Returns the resources of those holds whose work still runs."""
        running = (each for each in set(self._spared) if each._holdings and not each._is_over())
        return sorted(resource for each in running for resource in each._locks.values())

    def outer_resource(self, target: Target, name: str) -> str | None:
        """Returns the resource of a block that the caller runs in, if it competes for this name."""
        key = _FAMILIES.get(target.kind, target.kind), name
        for each in (*_enclosing.get(), self._newest.get(key)):
            if each and each._holdings is self and key in each._locks and each._encloses_caller():
                return each._locks[key]
        return None

    def own_resource(self, target: Target, name: str) -> str | None:
        """The same for any hold of this client."""
        key = _FAMILIES.get(target.kind, target.kind), name
        newest = self._newest.get(key)
        return newest._locks[key] if newest and not newest.held.loss(None) else None
