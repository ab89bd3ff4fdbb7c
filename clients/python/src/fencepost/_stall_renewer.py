"""Renews leases while long calls of the application keep the GIL.

A thread that releases the GIL may get it back only after the application's next call. An ordinary
renewal needs it up to five times after it has noted its send time: when gRPC has sent the request,
when gRPC's thread starts, has read the response and has freed the call, and in the client's loop.
A lease must outlast two renewals in a row, and so ten such calls.

A blocking call needs the GIL at most three times. So after long stalls, separate threads make such
calls and apply the outcomes themselves. Each has its own channel, because gRPC keeps the mutex of a
channel while it waits for the GIL.

After each call of the application, Python guarantees the GIL to only one waiting thread, and not to
the one that has waited longest. The loop's timer could thus take any number of turns in a row from
these threads. So it rests while they renew one batch after another.

The ordinary renewals take over as soon as one of these threads has given up, or the loop's timer is
on time again. A lease can end before that, so the threads report their own failures.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import grpc

from . import _clock
from ._attempt_error import AttemptError
from ._call import Calls
from ._channel import open_channel
from ._connection import error_info
from ._discovery import other_cluster
from ._errors import FencepostError
from ._fork import gate, never_finalized
from ._lease import Grant
from ._node import Node
from ._renewal import BATCH_MAX, apply_failure, apply_outcomes, renew_request
from ._stalls import Stalls
from ._threads import Signal, require_real_threads, spawn_without_waiting
from .v1.issuer_pb2_grpc import IssuerStub

# A lease is due when stalls have taken this share of its TTL.
_STALL_SHARE = 0.1
# The GIL is not fair, so a single thread can miss several turns in a row.
_THREADS = 2
# How long a thread and its channel wait for another stall.
_IDLE_SECONDS = 10.0
_POLL_SECONDS = 0.1
# How gRPC ends a call whose channel a fork has closed. That says nothing about the node.
_CLOSED = "Channel closed!"


class StallRenewer:
    def __init__(
        self,
        calls: Calls,
        stalls: Stalls,
        grants: Callable[[], list[Grant]],
        resume: Callable[[], None],
    ) -> None:
        """The loop calls `resume` when a thread pauses or fails, to end the rest of its timer."""
        # Whether the threads have just renewed, and continue at once.
        self.is_busy = False
        self._resume = resume
        self._loop: asyncio.AbstractEventLoop | None = None
        self._calls = calls
        self._stalls = stalls
        self._grants = grants
        # The numbers of the threads that run. Single operations on a set are atomic.
        self._running: set[int] = set()

    def on_stall(self) -> bool:
        """Starts the threads if a lease needs them. Returns whether they were all running."""
        missing = set(range(_THREADS)) - self._running
        if missing and self._due() and (nodes := self._calls.nodes_for_renewals()):
            self._loop = asyncio.get_running_loop()
            for number in missing:
                self._running.add(number)
                try:
                    require_real_threads()
                    spawn_without_waiting(partial(self._run, number, nodes))
                except RuntimeError, MemoryError, FencepostError:
                    self._running.discard(number)
        return not missing

    def _run(self, number: int, nodes: list[Node]) -> None:
        """Tries each node once. If all fail, the next stall starts another thread."""
        try:
            for node in nodes:
                # A channel raises ValueError once a fork has closed it.
                with suppress(ValueError, MemoryError):
                    if self._renew_at(node):
                        return
        finally:
            self._running.discard(number)
            self._pause()

    def _pause(self) -> None:
        if self.is_busy:
            self.is_busy = False
            self._wake_timer()

    def end_rest(self) -> None:
        """Wakes the loop's timer if it can be resting. Any thread may call it."""
        if self._running:
            self._wake_timer()

    def _wake_timer(self) -> None:
        if self._loop:
            with suppress(RuntimeError, MemoryError):  # The loop may be closed.
                self._loop.call_soon_threadsafe(self._resume)

    def _renew_at(self, node: Node) -> bool:
        """Renews until the stalls or the leases have ended. Returns False to try another node."""
        tls = node.credentials.tls if node.credentials else None
        # A fork that has cancelled the call at the previous node is in progress just now.
        with gate.blocking_call():
            never_finalized.add(channel := open_channel(node.address, node.endpoint, tls))
        try:
            with gate.blocking_call():  # A stub registers its methods with gRPC.
                renew = IssuerStub(channel).Renew
            while (batch := self._next_batch()) and not node.closed:
                # The leases that are not due yet depend on this thread too.
                timeout = min(grant.ttl for grant in [*batch, *self._grants()]) / 4
                with gate.blocking_call(cancel=channel.close):
                    request, sent = renew_request(batch), _clock.now()
                    response = renew(request, timeout, node.metadata(), wait_for_ready=False)
                if response.header.cluster_id != self._calls.cluster.cluster_id:
                    self._report(batch, other_cluster(node), sent)
                    return False
                if len(response.outcomes) != len(batch):
                    return False
                apply_outcomes(batch, response, sent)
                self.is_busy = True
            return not batch
        except grpc.RpcError as call:
            if _CLOSED not in str(call.details()):
                message = f"{node}: {call.code().name}: {call.details()}"
                self._report(batch, AttemptError(message, call.code(), error_info(call)), sent)
            return False
        finally:
            with gate.blocking_call():
                channel.close()
            never_finalized.discard(channel)

    def _report(self, batch: list[Grant], error: AttemptError, sent: _clock.Instant) -> None:
        self._pause()
        apply_failure(batch, error, self._calls.explain(error), sent)
        self._calls.warn_if_lasting(error, min(grant.failing_since for grant in batch))

    def _next_batch(self) -> list[Grant]:
        while not (due := self._due()) and self._await_stall():
            pass
        # After a response of another cluster, only the ordinary renewals can tell what to do.
        is_in_doubt = self._calls.cluster.needs_verification(is_new_work=False)
        return [] if is_in_doubt else due[:BATCH_MAX]

    def _due(self) -> list[Grant]:
        """Returns the leases that need a renewal, the most urgent first."""
        now, stalls = _clock.now(), self._stalls
        due = [g for g in self._grants() if stalls.since(g.sent, now) >= g.ttl * _STALL_SHARE]
        return sorted((g for g in due if g.is_renewable()), key=lambda grant: grant.remaining(now))

    def _await_stall(self) -> bool:
        """Returns False if there is no further stall, or no lease."""
        self._pause()
        began = now = _clock.now()
        while self._grants() and now.since(began) < _IDLE_SECONDS:
            Signal().wait(_POLL_SECONDS)  # Tests mock `time.sleep`.
            if self._stalls.since(began, now := _clock.now()):
                return True
        return False
