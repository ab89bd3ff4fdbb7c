"""A node, the interface of its connections, and the error of one attempt."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import Any

import grpc
from google.protobuf.message import Message

from . import _clock
from ._credentials import Credentials
from .v1.cluster_pb2 import StatusRequest, StatusResponse
from .v1.issuer_pb2 import WatchRequest, WatchResponse

Code = grpc.StatusCode

# The pause before a probe, and its first timeout. A waiter has 1.5 s to reach another node.
PROBE_SECONDS = 0.5

# Streams that were reset, proxies, and other servers at an outdated address give these codes.
_TRANSPORT_CODES = (
    Code.CANCELLED,
    Code.INTERNAL,
    Code.UNKNOWN,
    Code.UNIMPLEMENTED,
    Code.RESOURCE_EXHAUSTED,
)
_ACCESS_CODES = (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED)


class AttemptError(Exception):
    """One attempt failed. `info` has the metadata and the reason of a node's ErrorInfo."""

    def __init__(
        self,
        message: str,
        code: Code = Code.UNAVAILABLE,
        info: Mapping[str, str] | None = None,
        *,
        was_sent: bool = True,
        had_old_credentials: bool = False,
        had_old_connection: bool = False,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.is_from_node = info is not None
        self.is_limit = (info or {}).get("reason") == "LIMIT"
        self.can_have_had_effect = was_sent and (info or {}).get("effect") != "none"
        transport = info is None and code in _TRANSPORT_CODES
        self.unavailable = transport or code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
        # A node may notice the deadline first, and cancel the call.
        self.timed_out = code in (Code.DEADLINE_EXCEEDED, Code.CANCELLED)
        delay = (info or {}).get("retry_after_ms", "")
        self.retry_after = int(delay) / 1000 if delay.isdecimal() else 0.0
        # A node ends open calls when their credentials are removed from its access file.
        self.is_outdated = had_old_connection or (had_old_credentials and code in _ACCESS_CODES)
        is_throttled = code is Code.RESOURCE_EXHAUSTED and delay.isdecimal()
        self.retryable = self.unavailable or is_throttled or self.is_outdated


class OldNodeError(AttemptError):
    """A node does not know `Resume`. Another one may, if this address has passed to a stranger."""

    def __init__(self, node: "Node") -> None:
        message = f"{node} cannot resume a ticket: upgrade all nodes to 0.1.5 or newer"
        super().__init__(message, Code.UNIMPLEMENTED, {"effect": "none"})
        self.retryable = True


class Connection(ABC):
    """Carries attempts to one node. A retired one finishes its calls, but gets no new ones."""

    def __init__(self) -> None:
        self.is_retired = False
        self.is_closed = False
        self.status: StatusResponse | None = None  # from the last probe
        self._received_at = -math.inf
        self._probes: dict[float, asyncio.Task[float | AttemptError]] = {}

    @abstractmethod
    async def send(self, request: Message, timeout: float, *, is_background: bool = False) -> Any:
        """Calls the method that takes `request`, and returns the response of a cluster member.

        A fork does not wait for a call that `is_background`.
        """

    @abstractmethod
    async def watch(self, request: WatchRequest, receive: Callable[[WatchResponse], None]) -> Any:
        """Passes on the messages of a watch until it fails. `receive` advances `request.after`."""

    def retire(self) -> None:
        self.is_retired = True

    def retire_if_silent(self, since: float) -> None:
        """A NAT may have forgotten this connection, and a new one would work."""
        if self._received_at < since:
            self.retire()

    def close(self) -> None:
        """Fails the open calls. `is_closed` follows when they have ended."""
        self.is_retired = self.is_closed = True

    def probe(self, timeout: float) -> asyncio.Task[float | AttemptError]:
        """Returns the next probe, which waiters share. It yields its duration or an error."""
        if timeout not in self._probes or self._probes[timeout].done():
            self._probes[timeout] = asyncio.create_task(self._probe(timeout))
        return self._probes[timeout]

    async def _probe(self, timeout: float) -> float | AttemptError:
        await _clock.sleep(PROBE_SECONDS)
        start = _clock.monotonic()
        try:
            self.status = await self.send(StatusRequest(), timeout)
        except AttemptError as error:
            self.status = None
            # A rate limit says nothing about the calls that are open.
            if error.unavailable and error.code is not Code.RESOURCE_EXHAUSTED:
                # This ends a waiting call, which was sent even if the probe was not.
                error.can_have_had_effect = True
                return error
        return _clock.monotonic() - start


class Node:
    """One IP address of an endpoint."""

    def __init__(
        self,
        endpoint: str,
        address: str,
        credentials: Credentials | None,
        connect: Callable[["Node"], Connection],
    ) -> None:
        self.endpoint = endpoint
        self.address = address
        self.credentials = credentials
        self.closed = False
        self.failed_at = -math.inf
        # Whether its last response was from another cluster than the required one.
        self.is_foreign = False
        # Whether it is a member that the client has found, and no configured endpoint.
        self.is_learned = False
        self._connect = connect
        # The last one is in use.
        self.connections = [connect(self)]

    def __str__(self) -> str:
        is_named = self.address != self.endpoint
        return f"{self.endpoint} at {self.address}" if is_named else self.address

    def connection(self) -> Connection:
        """Returns the connection for the next attempt."""
        if self.connections[-1].is_retired and not self.closed:
            draining = [each for each in self.connections if not each.is_closed]
            self.connections = [*draining, self._connect(self)]
        return self.connections[-1]

    def use(self, credentials: Credentials) -> None:
        """Sets the credentials of new attempts. Only new TLS files need a new connection."""
        if self.credentials and self.credentials.tls != credentials.tls:
            self.connections[-1].retire()
        self.credentials = credentials

    def close(self) -> None:
        self.closed = True
        for connection in self.connections:
            connection.close()

    def has_ended(self) -> bool:
        return self.closed and all(connection.is_closed for connection in self.connections)
