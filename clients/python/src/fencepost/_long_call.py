"""A call that stays open: a waiting Acquire or a watch. A frozen node would never end it."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from ._attempt_error import AttemptError
from ._backoff import Backoff
from ._budget import Budget
from ._discovery import KnownCluster
from ._loop import await_either
from ._node import PROBE_SECONDS, Connection, Probe
from .v1.cluster_pb2 import StatusResponse


class LongCall:
    """Follows the probes of its connection.

    A probe that succeeds does not wake up the caller's task. With thousands of waiters, that alone
    would keep the client's thread busy.
    """

    def __init__(
        self,
        connection: Connection,
        backoff: Backoff,
        budget: Budget,
        cluster: KnownCluster,
        on_status: Callable[[StatusResponse], None],
    ) -> None:
        self._connection = connection
        self._backoff = backoff
        self._budget = budget
        self._cluster = cluster
        self._on_status = on_status
        self._probe: Probe | None = None
        self._failure: asyncio.Future[Exception] = asyncio.Future()

    async def run(self, call: Coroutine[Any, Any, Any]) -> Any:
        """Awaits the call, and cancels it if a probe fails."""
        attempt = asyncio.create_task(call)
        self._connection.add_long_call()
        try:
            self._follow_next_probe()
            await await_either(attempt, self._failure)
            if attempt.done():
                return attempt.result()
            raise self._failure.result()
        finally:
            if not attempt.cancel() and not attempt.cancelled():
                attempt.exception()  # Or asyncio logs an error that raced with a cancellation.
            if self._probe:
                del self._probe.listeners[self._on_probe]
            self._connection.remove_long_call()

    def _follow_next_probe(self) -> None:
        probe = self._connection.probe(PROBE_SECONDS * self._backoff.timeout_scale, self._on_status)
        probe.listeners[self._on_probe] = None
        self._probe = probe

    def _on_probe(self, probe: asyncio.Task[float | AttemptError]) -> None:
        try:
            round_trip = probe.result()
            if isinstance(round_trip, AttemptError):
                self._failure.set_result(round_trip)
                return
            outage, status = self._budget.outage, self._connection.status
            if outage and status and status.in_touch and self._cluster.has_sent(status):
                outage.end()
            # Past failures must not delay the next failover, but a slow link keeps its pace.
            if round_trip < PROBE_SECONDS / 2:
                self._backoff.reset()
            self._follow_next_probe()
        except Exception as error:  # The other listeners must still hear of this probe.
            self._failure.set_result(error)
