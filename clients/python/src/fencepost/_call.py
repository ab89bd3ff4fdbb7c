"""Calls to the cluster: chooses a node for each attempt, and retries."""

import asyncio
import itertools
import math
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import Any, NamedTuple

from google.protobuf.message import Message

from . import _clock
from ._attempt_error import AttemptError, Code
from ._backoff import Backoff
from ._budget import Budget
from ._discovery import KnownCluster, other_cluster
from ._errors import CallFailedError
from ._events import EventQueue
from ._flow import Flow
from ._lock_warnings import LockWarnings
from ._long_call import LongCall
from ._members import Members
from ._node import PROBE_SECONDS, Connection, Node
from ._progress import Latency
from ._router import Router
from ._settings import Settings
from ._threads import warn
from ._window import Lane, Window
from .v1.cluster_pb2 import StatusResponse
from .v1.guard_pb2 import AdmitRequest
from .v1.issuer_pb2 import (
    AcquireRequest,
    ReleaseRequest,
    RenewRequest,
    ResponseHeader,
    ResumeRequest,
    WatchRequest,
    WatchResponse,
)

ATTEMPT_SECONDS = 1.0
# Longer than an election. Without a warning, a wrong address would look like a long queue.
_WARNING_DELAY = 3.0
_WARNING_INTERVAL = 60.0
# How many waiters retry in one iteration of the loop. After a failover, all of them do so without
# the congestion window, and a single iteration with thousands would delay the renewals by seconds.
_RETURNING_WAITERS_MAX = 64
_TOO_LATE = (
    "the request has waited behind other calls of this client for longer than its minimum hold,"
    " so it could repeat a job that has finished elsewhere; start fewer holds at once"
)
_WITH_EFFECT = (AcquireRequest, ResumeRequest, RenewRequest, ReleaseRequest, AdmitRequest)


class Reply(NamedTuple):
    response: Any
    sent: _clock.Instant  # of the attempt that was answered


class Calls:
    def __init__(
        self,
        settings: Settings,
        connect: Callable[[Node], Connection],
        on_replaced: Callable[[], None],
        events: EventQueue | None,
        is_in_use: Callable[[], bool],
    ) -> None:
        self.timeout = settings.timeout
        self._is_in_memory = settings.is_in_memory
        self._router = Router(settings, connect, events)
        self._members = Members(settings, self._router, is_in_use)
        self.cluster = KnownCluster(settings.cluster_id, on_replaced, self._members.observe)
        self._attempts = itertools.count(1)
        self.window = Window()
        self.lock_warnings = LockWarnings()
        self._latency = Latency()
        self._returning_waiters = asyncio.Semaphore(_RETURNING_WAITERS_MAX)
        self._verification: asyncio.Task[Exception | None] | None = None
        self._warned_at = -math.inf

    async def close(self) -> None:
        self._members.close()
        await self._router.close()

    async def call(
        self,
        request: Callable[[], Message],
        budget: Budget | None = None,
        *,
        wait: float = 0,
        once: bool = False,
        is_urgent: bool = False,
    ) -> Reply:
        """Like `call_in_lane`, for a call that does not follow an Acquire of this client.

        With `once`, an attempt that can have had an effect is the last, so it gets all the time.
        """
        budget = budget or Budget(self.timeout)

        def retry(error: AttemptError) -> bool:
            return error.retryable and not (once and budget.can_have_had_effect)

        return await self.call_in_lane(
            Lane.NEW,
            request,
            budget,
            attempt_timeout=self.timeout if once else ATTEMPT_SECONDS,
            wait=wait,
            retry=retry,
            is_urgent=is_urgent,
        )

    async def call_in_lane(
        self,
        lane: Lane | None,
        request: Callable[[], Message],
        budget: Budget,
        *,
        attempt_timeout: float = ATTEMPT_SECONDS,
        wait: float = 0,
        retry: Callable[[AttemptError], bool] = lambda error: error.retryable,
        is_urgent: bool = False,
    ) -> Reply:
        """Sends `request()` until a node answers, or the budget ends.

        With a `wait`, an attempt stays open for that long if its node answers probes.
        Without a `lane`, it bypasses the congestion window, and keeps its own timeout.
        """
        flow = Flow(
            self.window, self._latency, lane, budget, has_wait=wait > 0, is_urgent=is_urgent
        )

        async def attempt(node: Node, backoff: Backoff) -> Reply:
            sent, message = _clock.now(), request()
            connection = node.connection_for_long_call() if wait else node.connection()
            number, began, is_urgent = next(self._attempts), _clock.monotonic(), flow.is_urgent()
            if wait:
                timeout, extension = (
                    min(longest_wait(wait) + self.timeout, budget.remaining()),
                    None,
                )
                flow.leave_when_accepted(connection, began)
            else:
                least = attempt_timeout * backoff.timeout_scale
                timeout, extension = flow.timing(connection, began, least)
            had_effect = budget.can_have_had_effect
            budget.can_have_had_effect |= isinstance(message, _WITH_EFFECT)
            call = connection.send(message, timeout, is_urgent=is_urgent, extension=extension)
            try:
                if wait:
                    call = self._while_alive(node, connection, call, backoff, budget)
                response = await call
            except asyncio.CancelledError:
                flow.record_cancellation(connection, began)
                raise
            except AttemptError as error:
                if not error.can_have_had_effect:
                    budget.can_have_had_effect = had_effect
                # A refusal has no header, and says nothing about the required cluster.
                if node.is_foreign and not error.retryable:
                    raise other_cluster(node) from None
                if not error.retryable and node not in self._router.current():
                    raise AttemptError(f"{node} is no longer a member") from None
                raise
            header = response.header  # Each access makes a new object.
            self._accept(node, number, header)
            flow.record_completion(connection, began, header.congested)
            return Reply(response, sent)

        try:
            return await self._retry(attempt, flow, budget, retry)
        finally:
            flow.close()
            if budget.outage:
                budget.outage.end()

    async def watch(
        self, request: WatchRequest, receive: Callable[[WatchResponse], None], budget: Budget
    ) -> None:
        """Passes on the messages of a watch, and resumes it after failures. It ends by an error."""

        async def attempt(node: Node, backoff: Backoff) -> Any:
            def advance(response: WatchResponse) -> None:
                self._accept(node, number, response.header)
                receive(response)
                request.after.CopyFrom(response.cursor)

            connection, number = node.connection_for_long_call(), next(self._attempts)
            flow.leave_when_accepted(connection, _clock.monotonic())
            call = connection.watch(request, advance)
            await self._while_alive(node, connection, call, backoff, budget)

        flow = Flow(self.window, self._latency, Lane.NEW, budget, has_wait=True, is_urgent=True)
        with closing(flow):
            # Another node may have room for a watch.
            await self._retry(
                attempt, flow, budget, lambda e: e.retryable or e.code is Code.RESOURCE_EXHAUSTED
            )

    async def watch_once(
        self, request: WatchRequest, receive: Callable[[WatchResponse], None]
    ) -> None:
        """Like `watch`, but ends at the first failure, which does not count against the node."""

        def advance(response: WatchResponse) -> None:
            receive(response)
            request.after.CopyFrom(response.cursor)

        backoff = Backoff()
        node = self._router.choose(backoff)
        connection = node.connection_for_long_call()
        call = connection.watch(request, advance)
        await self._while_alive(node, connection, call, backoff, Budget(math.inf))

    def nodes_for_renewals(self) -> list[Node]:
        """Returns the nodes that another thread may call with gRPC, the best one first."""
        if self._is_in_memory or self.cluster.needs_verification(is_new_work=False):
            return []
        best = self._router.choose(Backoff())
        return sorted(self._router.current(), key=lambda node: (node is not best, node.failed_at))

    def explain(self, error: AttemptError) -> str:
        return self._router.explain(error)

    def warn_unavailable(self, cause: str, unless_since: float) -> None:
        """Logs an outage, unless any call has done so since this time."""
        if self._warned_at < unless_since:
            self._warned_at = _clock.monotonic()
            warn("the cluster is unavailable; retrying: %s", cause)

    def warn_if_lasting(
        self, error: AttemptError, failing_since: float, outage_began: float | None = None
    ) -> None:
        """Logs failures that have outlasted an election. Any thread may call it."""
        if (now := _clock.monotonic()) > failing_since + _WARNING_DELAY:
            self.warn_unavailable(self.explain(error), outage_began or now - _WARNING_INTERVAL)

    async def _retry(
        self,
        attempt: Callable[[Node, Backoff], Coroutine[Any, Any, Reply]],
        flow: Flow,
        budget: Budget,
        retry: Callable[[AttemptError], bool],
    ) -> Reply:
        backoff, began, timeouts = Backoff(), _clock.monotonic(), 0
        limit: AttemptError | None = None  # if it has refused the previous attempt
        while True:
            answered, queued_at = self._router.newest_attempt, _clock.monotonic()
            while not await flow.enter():
                is_late = _clock.monotonic() >= flow.latest
                if is_late and not self.window.failure and self.window.completed_at > queued_at:
                    raise _too_late(budget)
                cause = self.window.failure or AttemptError("no response", Code.DEADLINE_EXCEEDED)
                if is_late or budget.remaining() <= 0:
                    raise self._failure(cause, budget)
                self._report_failure(cause, backoff, budget)
            if self._router.newest_attempt != answered and flow.has_queued():
                backoff.follow_others()
            node, credentials, sent = None, self._router.credentials, _clock.monotonic()
            try:
                timeout = ATTEMPT_SECONDS * backoff.timeout_scale
                if self.cluster.needs_verification(not flow.follows_acquire):
                    await self._verify(timeout, budget)
                node = self._router.choose(backoff)
                if node.is_foreign and not flow.follows_acquire:
                    await self._require_own_cluster(node, min(timeout, budget.remaining()))
                if _clock.monotonic() >= flow.latest:
                    raise _too_late(budget)
                reply = await attempt(node, backoff)
                if budget.wait:
                    budget.wait.record_answer(sent)
                return reply
            except AttemptError as error:
                flow.record_failure(error, sent)
                reloader = self._router.reloader
                if reloader and error.code is Code.UNAUTHENTICATED and not error.is_outdated:
                    await reloader.reread(budget.remaining())
                    if self._router.credentials != credentials:
                        error.is_outdated = error.retryable = True
                if error.is_outdated:  # The node itself has not failed.
                    if retry(error) and budget.remaining() > 0:
                        continue
                    raise self._failure(error, budget) from None
                may_retry, is_urgent = retry(error), flow.is_urgent()
                # A NAT forgets all connections. Trying each of five would outlast a lease.
                is_unanswered = error.timed_out and not error.is_excused
                timeouts += is_unanswered
                if is_unanswered and timeouts == 2:
                    for each in self._router.all:
                        each.retire_if_silent(each.connections[-1], began, is_urgent)
                if node and (error.is_recall or error.is_excused or error.is_overloaded):
                    pause = self._router.plan_retry(node, error, backoff, sent, is_urgent)
                elif node and error.is_limit and may_retry and not is_urgent:
                    # The leader has refused this one request, so the node has not failed.
                    pause = backoff.stay(node, error, 1)
                else:
                    self._record_failure(node, error, may_retry, None if flow.has_wait else sent)
                    nodes = self._router.round_of(backoff)
                    pause = backoff.record([node] if node else nodes, error, nodes)
                if not may_retry or pause >= budget.remaining():
                    # An attempt that the deadline has cut short must not hide the cause.
                    if limit and error.timed_out and budget.deadline - sent < ATTEMPT_SECONDS:
                        raise self._failure(limit, budget) from None
                    raise self._failure(error, budget) from None
                limit = error if error.is_limit else None
                if not error.is_recall:
                    self._report_failure(error, backoff, budget)
                if budget.wait and not error.is_outage():
                    budget.wait.record_answer(sent)
                await _clock.sleep(pause)
                if flow.has_wait:
                    async with self._returning_waiters:
                        await _clock.sleep(0)
                if _clock.monotonic() >= flow.latest:
                    raise self._failure(error, budget) from None

    def _record_failure(
        self, node: Node | None, error: AttemptError, may_retry: bool, sent: float | None
    ) -> None:
        """Moves other calls away from a node that may be dead, and looks for new nodes."""
        self._members.ask()
        if error.is_from_node and not error.retryable and not may_retry:
            self._router.refresh()  # The node works, but the credentials may be old.
        elif node:
            self._router.avoid(node)
            if error.timed_out:
                self._ask_whether_slow(node, sent)

    def _ask_whether_slow(self, node: Node, sent: float | None) -> None:
        """Takes back the effects of a timeout if the node turns out to work.

        `sent` is None for a waiter, whose duration says nothing about the commits.
        """
        timed_out_at = _clock.monotonic()

        def on_answer(status: StatusResponse) -> None:
            if not status.in_touch or not self.cluster.has_sent(status):
                return
            now = _clock.monotonic()
            if sent is not None:
                self._latency.record(timed_out_at - sent, now)
            if status.header.congested or now >= timed_out_at + PROBE_SECONDS:
                node.failed_at = -math.inf  # Calls through its followers would slow a leader down.
            else:
                # It has CPU time to spare, so commits are slow, and need a large window. But its
                # calls may also hang, so it does not get them back.
                self.window.open()

        node.connection().ask(on_answer)

    def _report_failure(self, error: AttemptError, backoff: Backoff, budget: Budget) -> None:
        """Reports an attempt that will be retried."""
        if budget.wait and error.is_outage():
            budget.wait.record_failure(self.explain(error))
        outage = budget.outage
        if outage and (failure := self._failure(error, budget))._is_outage:
            outage.record(failure)
        self.warn_if_lasting(error, backoff.failing_since, outage.began if outage else None)

    def _accept(self, node: Node, attempt: int, header: ResponseHeader) -> None:
        self._router.reject_if_reused(node, header, self.cluster.cluster_id)
        if not self.cluster.accepts(node, header, is_outdated=self._router.is_outdated(node)):
            raise other_cluster(node)
        self._router.record_response(node, attempt, header)
        self._members.on_response(header)

    def _failure(self, error: AttemptError, budget: Budget) -> CallFailedError:
        code = int(error.code.value[0])
        failure = CallFailedError(self.explain(error), code, budget.can_have_had_effect)
        failure._is_outage = error.unavailable and error.code is not Code.RESOURCE_EXHAUSTED
        failure.is_temporary |= error.unavailable
        failure._is_limit = error.is_limit
        return failure

    async def _verify(self, timeout: float, budget: Budget) -> None:
        """Verifies the cluster, in a task that concurrent calls share."""

        async def verify() -> Exception | None:
            try:
                if self._router.reloader:
                    await self._router.reloader.start()
                self._router.prefer(*await self.cluster.verify(self._router, timeout))
            except Exception as error:
                return error
            return None

        if self._verification is None or self._verification.done():
            self._verification = asyncio.create_task(verify())
        done, _ = await asyncio.wait([self._verification], timeout=budget.remaining())
        if not done:
            raise AttemptError("no response", Code.DEADLINE_EXCEEDED)
        if error := done.pop().result():
            raise error

    async def _require_own_cluster(self, node: Node, timeout: float) -> None:
        """Asks a node that was in another cluster, before it gets new work.

        That cluster refuses an Acquire by its `asked_at`, but could apply other new work.
        """
        try:
            status = await node.connection().read_status(timeout)
        except AttemptError as error:
            if error.retryable:
                raise
            raise other_cluster(node) from None
        self._accept(node, next(self._attempts), status.header)

    def _while_alive(
        self,
        node: Node,
        connection: Connection,
        call: Coroutine[Any, Any, Any],
        backoff: Backoff,
        budget: Budget,
    ) -> Coroutine[Any, Any, Any]:
        def on_status(status: StatusResponse) -> None:
            if self.cluster.has_sent(status):
                self._members.observe(node, status)

        return LongCall(connection, backoff, budget, self.cluster, on_status).run(call)


def _too_late(budget: Budget) -> CallFailedError:
    return CallFailedError(_TOO_LATE, Code.UNAVAILABLE.value[0], budget.can_have_had_effect)


def out_of_time(message: str) -> CallFailedError:
    error = CallFailedError(message, Code.DEADLINE_EXCEEDED.value[0])
    error._is_outage = True
    return error


def longest_wait(wait: float) -> float:
    """Returns how long the cluster may take for a wait, because it allows for slow clocks."""
    return wait + wait / 256
