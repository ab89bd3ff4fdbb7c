"""Single attempts at one node. This is the only written module that imports gRPC.

It uses the futures of gRPC's threaded API. `grpc.aio` has one poller for the whole process, which
the client's event loop would have to share with that of the application.
"""

import asyncio
import ctypes
import math
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import grpc
from google.protobuf.message import DecodeError, Message
from google.rpc import error_details_pb2, status_pb2

from ._fork import gate
from ._settings import Credentials
from .v1.cluster_pb2 import StatusRequest
from .v1.cluster_pb2_grpc import ClusterStub
from .v1.issuer_pb2 import AcquireRequest
from .v1.issuer_pb2_grpc import IssuerStub

Code = grpc.StatusCode

# The pause before a probe, and its first timeout. A waiter has 1.5 s to reach another node.
PROBE_SECONDS = 0.5

# Streams that were reset, proxies, and other servers at an outdated address give these codes.
_TRANSPORT_CODES = (Code.CANCELLED, Code.INTERNAL, Code.UNKNOWN, Code.UNIMPLEMENTED)

_CHANNEL_OPTIONS = (
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Replaces a connection that the network has dropped silently. Failover does not wait for this.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 20_000),
)


class AttemptError(Exception):
    """One attempt failed. `info` is the metadata of its ErrorInfo, which only nodes send."""

    def __init__(
        self, message: str, code: Code = Code.UNAVAILABLE, info: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.code = code
        self.is_from_node = info is not None
        transport = info is None and code in _TRANSPORT_CODES
        self.unavailable = transport or code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
        # A node may notice the deadline first, and cancel the call.
        self.timed_out = code in (Code.DEADLINE_EXCEEDED, Code.CANCELLED)
        delay = (info or {}).get("retry_after_ms", "")
        self.retry_after = int(delay) / 1000 if delay.isdecimal() else 0.0
        self.retryable = self.unavailable or (code is Code.RESOURCE_EXHAUSTED and delay.isdecimal())


class Node:
    """The channel to one IP address of an endpoint."""

    def __init__(self, endpoint: str, address: str, credentials: Credentials | None) -> None:
        self.endpoint = endpoint
        self.address = address
        self.credentials = credentials
        self.closed = False
        self.failed_at = -math.inf
        self._metadata = []
        target = f"dns:///{address}"
        # TLS checks the certificate against the authority.
        options = [*_CHANNEL_OPTIONS, ("grpc.default_authority", endpoint)]
        if credentials is None:
            self._channel = grpc.insecure_channel(target, options)
        else:
            tls = grpc.ssl_channel_credentials(credentials.ca, credentials.key, credentials.cert)
            self._channel = grpc.secure_channel(target, tls, options)
            if credentials.access_token:
                self._metadata.append(("authorization", f"Bearer {credentials.access_token}"))
        self._methods = vars(IssuerStub(self._channel)) | vars(ClusterStub(self._channel))
        self._probes: dict[float, asyncio.Task[float | AttemptError]] = {}

    def __str__(self) -> str:
        is_named = self.address != self.endpoint
        return f"{self.endpoint} at {self.address}" if is_named else self.address

    def close(self) -> None:
        """Closes the channel, which fails its open calls."""
        if not self.closed:
            self.closed = True
            self._channel.close()

    def _abandon(self) -> None:
        """Gives up a channel whose polling thread did not start. None of its calls would ever end.

        Closing it would wait for ever, and so would its finalizer. The reference that prevents this
        must outlast the modules, which Python clears at its exit.
        """
        self.closed = True
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._channel))

    async def send(self, request: Message, timeout: float) -> Any:
        """Calls the method that takes `request`, and returns the response of a cluster member."""
        method = self._methods[request.DESCRIPTOR.name.removesuffix("Request")]
        deadline = time.monotonic() + timeout

        def start() -> Any:
            if self.closed:
                raise AttemptError(f"{self}: the channel is being replaced")
            remaining = deadline - time.monotonic()
            try:
                return method.future(request, remaining, self._metadata, wait_for_ready=False)
            except RuntimeError as error:
                self._abandon()
                raise AttemptError(f"{self}: {error}") from None

        stays_open = isinstance(request, AcquireRequest) and request.wait_ms > 0
        while True:
            call = await gate.start(start, stays_open=stays_open)
            await _completion(call)
            if not call.cancelled():
                break
            # A fork has cancelled the call. That says nothing about the node.
            if isinstance(request, AcquireRequest):
                request.attempt += 1
        if (code := call.code()) is not Code.OK:
            message = f"{self}: {code.name}: {call.details()}"
            raise AttemptError(message, code, _error_info(call))
        response = call.result()
        if not response.header.cluster_id:
            raise AttemptError(f"{self} is in no cluster: {response.header.why_no_part}")
        return response

    def probe(self, timeout: float) -> asyncio.Task[float | AttemptError]:
        """Returns the next probe, which waiters share. It yields its duration or an error."""
        if timeout not in self._probes or self._probes[timeout].done():
            self._probes[timeout] = asyncio.create_task(self._probe(timeout))
        return self._probes[timeout]

    async def _probe(self, timeout: float) -> float | AttemptError:
        await asyncio.sleep(PROBE_SECONDS)
        start = time.monotonic()
        try:
            await self.send(StatusRequest(), timeout)
        except AttemptError as error:
            if error.unavailable:
                return error
        return time.monotonic() - start


async def _completion(call: Any) -> None:
    """Waits for a gRPC future, and passes a cancellation on to it."""
    loop = asyncio.get_running_loop()
    done = asyncio.Event()

    def wake(_: object) -> None:
        with suppress(RuntimeError):  # A cancelled call can outlast the loop.
            loop.call_soon_threadsafe(done.set)

    call.add_done_callback(wake)
    try:
        await done.wait()
    finally:
        call.cancel()


def _error_info(call: Any) -> Mapping[str, str] | None:
    details = dict(call.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    info = error_details_pb2.ErrorInfo()
    with suppress(DecodeError):
        for detail in status_pb2.Status.FromString(details).details:
            if detail.Unpack(info) and info.domain == "fencepost":
                return dict(info.metadata)
    return None
