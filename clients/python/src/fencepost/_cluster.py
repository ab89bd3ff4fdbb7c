"""Calls to the cluster: chooses a node for each attempt, and retries."""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from google.protobuf.message import Message

from . import _clock
from ._backoff import Backoff
from ._identity import Identity
from ._node import PROBE_SECONDS, AttemptError, Code, Node
from ._settings import Settings
from .v1.issuer_pb2 import ResponseHeader

log = logging.getLogger("fencepost")

ATTEMPT_SECONDS = 1.0
# Followers name a failed leader until they have elected another one.
_AVOID_SECONDS = 5.0
_WARNING_INTERVAL = 60.0


class Reply(NamedTuple):
    response: Any
    sent: _clock.Instant  # of the attempt that was answered


class Cluster:
    def __init__(self, settings: Settings, on_replaced: Callable[[], None]) -> None:
        self.timeout = settings.timeout
        self.identity = Identity(settings.cluster_id, on_replaced)
        self._nodes = [Node(address, settings.credentials) for address in settings.endpoints]
        self._preferred = self._nodes[0]
        self._verification: asyncio.Task[Exception | None] | None = None
        self._warn_at = 0.0
        self._has_tls = settings.credentials is not None

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    async def call(
        self,
        request: Callable[[], Message],
        *,
        deadline: float | None = None,
        attempt_timeout: float = ATTEMPT_SECONDS,
        wait: float = 0,
        retry_all: bool = False,
    ) -> Reply:
        """Sends `request()` until a node answers, or `time.monotonic()` reaches the deadline.

        With a `wait`, an attempt stays open for that long if its node answers probes.
        """
        start = time.monotonic()
        deadline = start + self.timeout if deadline is None else deadline
        backoff = Backoff(len(self._nodes))
        while True:
            node = None
            try:
                if not self.identity.verified:
                    await self._verify(ATTEMPT_SECONDS * backoff.timeout_scale, deadline)
                node = self._choose(backoff.tried)
                timeout = wait + self.timeout if wait else attempt_timeout * backoff.timeout_scale
                sent = _clock.now()
                attempt = node.send(request(), min(timeout, deadline - time.monotonic()))
                response = await (
                    _while_alive(node, asyncio.create_task(attempt), backoff) if wait else attempt
                )
                if not self.identity.accepts(node, response.header):
                    raise AttemptError(f"{node.address} belongs to another cluster")
                self._prefer(node, response.header)
                return Reply(response, sent)
            except AttemptError as error:
                if not (error.retryable or retry_all):
                    raise error.final() from None
                if node:
                    self._avoid(node)
                failed = [node] if node else self._nodes
                pause = backoff.record((each.address for each in failed), error)
                now = time.monotonic()
                if now + pause >= deadline:
                    raise error.final() from None
                if not backoff.tried and now > max(start + self.timeout, self._warn_at):
                    self._warn_at = now + _WARNING_INTERVAL
                    log.warning("the cluster is unavailable, and the client retries: %s", error)
            await asyncio.sleep(pause)

    async def _verify(self, timeout: float, deadline: float) -> None:
        """Verifies the cluster, in a task that concurrent calls share."""

        async def verify() -> Exception | None:
            try:
                self._prefer(*await self.identity.verify(self._nodes, timeout))
            except Exception as error:
                return error
            return None

        if self._verification is None or self._verification.done():
            self._verification = asyncio.create_task(verify())
        done, _ = await asyncio.wait([self._verification], timeout=deadline - time.monotonic())
        error = done.pop().result() if done else AttemptError("", Code.DEADLINE_EXCEEDED)
        if isinstance(error, AttemptError) and error.timed_out:
            # gRPC reconnects until the timeout if a node refuses a connection without TLS.
            hint = "" if self._has_tls else "; if the cluster requires TLS, set its CA file"
            addresses = ", ".join(node.address for node in self._nodes)
            raise AttemptError(f"no response from {addresses}{hint}", error.code)
        if error:
            raise error

    def _choose(self, tried: set[str]) -> Node:
        first = self._nodes.index(self._preferred)
        in_turn = self._nodes[first:] + self._nodes[:first]
        return next((node for node in in_turn if node.address not in tried), self._preferred)

    def _avoid(self, failed: Node) -> None:
        failed.failed_at = time.monotonic()
        self._preferred = self._choose({failed.address})

    def _prefer(self, answered: Node, header: ResponseHeader) -> None:
        self._preferred = answered
        recently = time.monotonic() - _AVOID_SECONDS
        for node in self._nodes:
            if node.address == header.leader.address and node.failed_at < recently:
                self._preferred = node


async def _while_alive(node: Node, attempt: asyncio.Task[Any], backoff: Backoff) -> Any:
    """Awaits an open call, and cancels it if a probe fails. A frozen node would never end it."""
    try:
        while True:
            probe = node.probe(PROBE_SECONDS * backoff.timeout_scale)
            await asyncio.wait([attempt, probe], return_when=asyncio.FIRST_COMPLETED)
            if attempt.done():
                return attempt.result()
            round_trip = probe.result()
            if isinstance(round_trip, AttemptError):
                raise round_trip
            # Past failures must not delay the next failover, but a slow link keeps its timeouts.
            if round_trip < PROBE_SECONDS / 2:
                backoff.reset()
    finally:
        if not attempt.cancel() and not attempt.cancelled():
            attempt.exception()  # Otherwise asyncio logs an error that raced with a cancellation.
