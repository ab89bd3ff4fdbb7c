"""Tests without a cluster."""

from datetime import timedelta

from . import _settings, _validate
from ._client import Client
from ._memory import MemoryTransport

__all__ = ["MemoryCluster"]


class MemoryCluster:
    """A cluster in this process, whose clients open no socket. Its issuer is "fencepost".

    Leases expire on the real clock. Tokens start at the wall clock in microseconds, and increase
    across all such clusters, so a guarded table can outlast one.
    """

    def __init__(self) -> None:
        self._transport = MemoryTransport()

    def client(self, *, timeout: float | timedelta = 10, holder: str | None = None) -> Client:
        """Returns a new client of this cluster. It ignores the FENCEPOST_* variables."""
        # The address is only a name for the one node.
        settings = _settings.Settings(["0.0.0.0:0"], _settings.timeout(timeout), None, None)
        client = Client.__new__(Client)
        client._open(
            settings, None if holder is None else _settings.holder(holder), self._transport
        )
        return client

    def occupy(self, resource: str, *, holder: str = "another holder") -> int:
        """Makes a resource busy until `revoke`, and returns the token. Its holder loses it."""
        _validate.name("holder", holder, _validate.NAME_CHARS_MAX)
        return self._transport.occupy(_validate.name("resource", resource), holder)

    def revoke(self, resource: str) -> None:
        """Ends the grant of a resource, if it has one. The lease is lost when this returns."""
        self._transport.revoke(_validate.name("resource", resource))
