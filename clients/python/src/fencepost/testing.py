"""Tests without a cluster."""

from datetime import timedelta
from typing import Self

from . import _settings, _validate
from ._client import Client
from ._errors import InvalidArgumentError
from ._events import Listener
from ._memory import MemoryTransport
from .guard._errors import MEMORY_ISSUER

__all__ = ["MemoryCluster"]


class MemoryCluster:
    """A cluster in this process, whose clients open no socket. Create it with `isolated`.

    Leases expire on the real clock.
    """

    def __init__(self, transport: MemoryTransport) -> None:
        self._transport = transport

    @classmethod
    def isolated(cls, issuer: str = MEMORY_ISSUER) -> Self:
        """Returns a cluster whose tokens are below all real ones.

        They increase across all such clusters, so a guarded table can outlast one. The issuer is
        "memory", unless the code under test expects another one.
        """
        _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        return cls(MemoryTransport(issuer))

    def client(
        self,
        *,
        timeout: float | timedelta = 10,
        holder: str | None = None,
        listener: Listener | None = None,
    ) -> Client:
        """Returns a new client of this cluster. It ignores the FENCEPOST_* variables."""
        # The address is only a name for the one node.
        settings = _settings.Settings(
            ["0.0.0.0:0"], _settings.timeout(timeout), None, None, is_in_memory=True
        )
        client = Client.__new__(Client)
        holder = None if holder is None else _settings.holder(holder)
        client._open(settings, holder, self._transport, listener)
        return client

    def occupy(self, resource: str, *, holder: str = "another holder") -> int:
        """Makes a resource busy until `revoke`, and returns the token. Its holder loses it."""
        _validate.name("holder", holder, _validate.NAME_CHARS_MAX)
        return self._transport.occupy(_validate.name("resource", resource), holder)

    def revoke(self, resource: str) -> None:
        """Ends the grant of a resource, if it has one. The lease is lost when this returns."""
        self._transport.revoke(_validate.name("resource", resource))

    def set_available(self, available: bool) -> None:
        """Begins or ends an outage, in which no client reaches this cluster.

        Calls are retried for their wait and the client's `timeout`, and then raise
        `CallFailedError`. Leases are lost at their deadlines, and waiters lose their positions.
        """
        if not isinstance(available, bool):
            reason = f"must be a bool, not {type(available).__name__}"
            raise InvalidArgumentError("available", reason)
        self._transport.set_available(available)
