"""Tests without a cluster."""

import os
from datetime import timedelta
from typing import Self

from . import _settings, _validate
from ._client import Client
from ._core import Memory
from ._errors import InvalidArgumentError
from ._events import Listener
from .guard._errors import MEMORY_ISSUER

__all__ = ["MemoryCluster"]


class MemoryCluster:
    """A cluster in this process, whose clients open no socket. Create it with `isolated`.

    Leases expire on the real clock. In a forked child, the cluster is empty again.
    """

    def __init__(self, issuer: str) -> None:
        self._issuer = _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        self._by_process: dict[int, Memory] = {}

    @classmethod
    def isolated(cls, issuer: str = MEMORY_ISSUER) -> Self:
        """Returns a cluster whose tokens are below all real ones.

        They increase across all such clusters, so a guarded table can outlast one. The issuer is
        "memory", unless the code under test expects another one.
        """
        return cls(issuer)

    def client(
        self,
        *,
        timeout: float | timedelta = 10,
        holder: str | None = None,
        listener: Listener | None = None,
    ) -> Client:
        """Returns a new client of this cluster. It ignores the FENCEPOST_* variables."""
        seconds = _settings.timeout(timeout)
        holder = None if holder is None else _settings.holder(holder)
        client = Client.__new__(Client)
        client._open(lambda: self._memory().settings(seconds), holder, listener)
        return client

    def occupy(self, resource: str, *, holder: str = "another holder") -> int:
        """Makes a resource busy until `revoke`, and returns the token. Its holder loses it."""
        _validate.name("holder", holder, _validate.NAME_CHARS_MAX)
        return self._memory().occupy(_validate.name("resource", resource), holder)

    def revoke(self, resource: str) -> None:
        """Ends the grant of a resource, if it has one. The lease is lost when this returns.

        A semaphore or a shared lock has several resources: pass `lease.resource`.
        """
        self._memory().revoke(_validate.name("resource", resource))

    def set_available(self, available: bool) -> None:
        """Begins or ends an outage, in which no client reaches this cluster.

        Calls are retried for their wait and the client's `timeout`, and then raise
        `CallFailedError`. Leases are lost at their deadlines, and waiters lose their positions.
        """
        if not isinstance(available, bool):
            reason = f"must be a bool, not {type(available).__name__}"
            raise InvalidArgumentError("available", reason)
        self._memory().set_available(available)

    def _memory(self) -> Memory:
        pid = os.getpid()
        return self._by_process.get(pid) or self._by_process.setdefault(pid, Memory(self._issuer))
