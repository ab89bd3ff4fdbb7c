"""Calls to the cluster: chooses a node for each attempt, and retries."""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from google.protobuf.message import Message

from . import _clock
from ._backoff import Backoff
from ._errors import CallFailedError
from ._identity import Identity
from ._node import PROBE_SECONDS, AttemptError, Code, Node
from ._nodes import Nodes
from ._settings import Settings

log = logging.getLogger("fencepost")

ATTEMPT_SECONDS = 1.0
# Longer than an election. Without a warning, a wrong address would look like a long queue.
_WARNING_DELAY = 3.0
_WARNING_INTERVAL = 60.0


class Reply(NamedTuple):
    response: Any
    sent: _clock.Instant  # of the attempt that was answered


class Cluster:
    def __init__(self, settings: Settings, on_replaced: Callable[[], None]) -> None:
        self.timeout = settings.timeout
        self.identity = Identity(settings.cluster_id, on_replaced)
        self._nodes = Nodes(settings)
        self._verification: asyncio.Task[Exception | None] | None = None
        self._warn_at = 0.0

    def close(self) -> None:
        self._nodes.close()

    async def call(
        self,
        request: Callable[[], Message],
        *,
        deadline: float | None = None,
        attempt_timeout: float = ATTEMPT_SECONDS,
        wait: float = 0,
        retry: Callable[[AttemptError], bool] = lambda error: error.retryable,
    ) -> Reply:
        """Sends `request()` until a node answers, or `time.monotonic()` reaches the deadline.

        With a `wait`, an attempt stays open for that long if its node answers probes.
        """
        deadline = time.monotonic() + self.timeout if deadline is None else deadline
        backoff = Backoff()
        while True:
            node = None
            try:
                if not self.identity.verified:
                    await self._verify(ATTEMPT_SECONDS * backoff.timeout_scale, deadline)
                node = self._nodes.choose(backoff.tried)
                timeout = attempt_timeout * backoff.timeout_scale
                if wait:
                    timeout = longest_wait(wait) + self.timeout
                sent = _clock.now()
                attempt = node.send(request(), min(timeout, deadline - time.monotonic()))
                response = await (
                    _while_alive(node, asyncio.create_task(attempt), backoff) if wait else attempt
                )
                if not self.identity.accepts(node, response.header):
                    raise AttemptError(f"{node} belongs to another cluster")
                self._nodes.prefer(node, response.header)
                return Reply(response, sent)
            except AttemptError as error:
                if node:
                    self._nodes.avoid(node)
                pause = backoff.record([node] if node else self._nodes.all, error, self._nodes.all)
                now = time.monotonic()
                if not retry(error) or now + pause >= deadline:
                    raise CallFailedError(self.explain(error), int(error.code.value[0])) from None
                if now > max(backoff.failing_since + _WARNING_DELAY, self._warn_at):
                    self._warn_at = now + _WARNING_INTERVAL
                    log.warning("the cluster is unavailable; retrying: %s", self.explain(error))
            await asyncio.sleep(pause)

    def explain(self, error: AttemptError) -> str:
        return self._nodes.explain(error)

    async def _verify(self, timeout: float, deadline: float) -> None:
        """Verifies the cluster, in a task that concurrent calls share."""

        async def verify() -> Exception | None:
            try:
                self._nodes.prefer(*await self.identity.verify(self._nodes, timeout))
            except Exception as error:
                return error
            return None

        if self._verification is None or self._verification.done():
            self._verification = asyncio.create_task(verify())
        done, _ = await asyncio.wait([self._verification], timeout=deadline - time.monotonic())
        if not done:
            raise AttemptError("no response", Code.DEADLINE_EXCEEDED)
        if error := done.pop().result():
            raise error


def longest_wait(wait: float) -> float:
    """Returns how long the cluster may take for a wait, because it allows for slow clocks."""
    return wait + wait / 256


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
