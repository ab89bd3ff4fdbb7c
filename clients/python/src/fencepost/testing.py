"""Tests without a cluster."""

from datetime import timedelta
from typing import TYPE_CHECKING

from . import _settings, _validate
from ._client import Client
from ._events import Listener
from ._memory import MemoryTransport
from .guard._errors import MEMORY_ISSUER

__all__ = ["MemoryCluster"]


if TYPE_CHECKING:
    from typing_extensions import Self, deprecated
else:

    def deprecated(_message):
        # Only type checkers warn, because test suites often turn warnings into errors.
        return lambda function: function


class MemoryCluster:
    """A cluster in this process, whose clients open no socket. Create it with `isolated`.

    Leases expire on the real clock.
    """

    @deprecated("use MemoryCluster.isolated(), whose tokens cannot make real holders stale")
    def __init__(self) -> None:
        """Deprecated: use `isolated`.

        The issuer is "fencepost", and tokens start at the wall clock in microseconds. A mark that
        such a token has raised makes the holders of a real cluster stale.
        """
        self._transport = MemoryTransport("fencepost")

    @classmethod
    def isolated(cls) -> "Self":
        """Returns a cluster with the issuer "memory", whose tokens are below all real ones.

        They increase across all such clusters, so a guarded table can outlast one.
        """
        cluster = cls()
        cluster._transport = MemoryTransport(MEMORY_ISSUER)
        return cluster

    def client(
        self,
        *,
        timeout: float | timedelta = 10,
        holder: str | None = None,
        listener: Listener | None = None,
    ) -> Client:
        """Returns a new client of this cluster. It ignores the FENCEPOST_* variables."""
        # The address is only a name for the one node.
        settings = _settings.Settings(["0.0.0.0:0"], _settings.timeout(timeout), None, None)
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
