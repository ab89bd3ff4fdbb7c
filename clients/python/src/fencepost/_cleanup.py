"""The queue of all withdrawals, releases and last renewals, which no caller can repeat.

Each job gets one attempt of its own. While the cluster does not answer, a single task retries the
failed jobs in turn. The first response lets all of them go again.
"""

import asyncio
import heapq
import math
from collections import deque
from dataclasses import dataclass, field

from google.protobuf.message import Message

from . import _clock
from ._attempt_error import AttemptError, Code
from ._budget import Budget
from ._call import ATTEMPT_SECONDS, Calls
from ._errors import CallFailedError
from ._limits import Limits
from ._loss import REVOKED, SUPERSEDED, Loss
from ._promise import Promise
from ._renewal import end_reason
from ._window import Lane
from .v1 import issuer_pb2 as pb

# A job takes about 2 kB.
_FAILED_MAX = 10_000
_SWEEP_INTERVAL = 1.0
_CLOSE_SECONDS_MIN = 2.0
_TTL_MS_MIN = 100
_ATTEMPT_SECONDS_MAX = 8.0
_UNEXPECTED_PAUSE = 0.1
_PAUSE_MAX = 1.0
_STILL_LOCKED = "%s may still be locked; retrying: %s"


@dataclass(eq=False)
class CleanupJob:
    """Ends one request or grant. It withdraws `request` unless it has a token."""

    request: pb.AcquireRequest | pb.ResumeRequest
    token: int
    limits: Limits
    created: float = field(default_factory=_clock.monotonic)
    expires: float = math.inf
    failure: str = "no response"
    has_failed: bool = False
    was_reported: bool = False
    # Set if the grant was taken from its holder. An expiry may have come after the work.
    eviction: Loss | None = None
    was_given_up: bool = False
    done: Promise[None] = field(default_factory=Promise)

    def next_request(self) -> Message:
        acquire = self.request
        if not self.token:
            return pb.WithdrawRequest(
                resource=acquire.resource,
                holder=acquire.holder,
                request_id=acquire.request_id,
                attempt=acquire.attempt,
                asked_at=acquire.asked_at if isinstance(acquire, pb.AcquireRequest) else None,
            )
        if self.limits.at_least and (rest := self.limits.until_minimum(_clock.now())) > 0:
            item = pb.RenewItem(resource=acquire.resource, holder=acquire.holder, token=self.token)
            item.ttl_ms = max(math.ceil(rest * 1000), _TTL_MS_MIN)
            item.finished = self.limits.has_finished
            return pb.RenewRequest(items=[item])
        return pb.ReleaseRequest(resource=acquire.resource, holder=acquire.holder, token=self.token)

    def completes_with(
        self, response: pb.WithdrawResponse | pb.ReleaseResponse | pb.RenewResponse
    ) -> bool:
        if isinstance(response, pb.WithdrawResponse):
            self.token = response.granted.token.value
            return not self.token
        outcome = response.outcomes[0] if isinstance(response, pb.RenewResponse) else response
        if (loss := end_reason(outcome.ended)) in (REVOKED, SUPERSEDED):
            self.eviction = loss
        return True


class Cleanup:
    def __init__(self, calls: Calls) -> None:
        self.answered_at = -math.inf
        self._added_at = -math.inf
        self._calls = calls
        # All unfinished jobs, the oldest first. Each is in one of the queues, or in a task.
        self._jobs: dict[CleanupJob, None] = {}
        self._new: deque[CleanupJob] = deque()
        self._failed: dict[CleanupJob, None] = {}
        # A heap of the failed jobs by their expiry, while there are too many. Some may have left.
        self._overflow: list[tuple[float, int, CleanupJob]] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._retrying: asyncio.Task[None] | None = None
        self._retried: CleanupJob | None = None  # the job of that task
        self._is_failing = False
        # For the failed jobs. It follows the last retry, so that not each has to find it out.
        self._retry_timeout = ATTEMPT_SECONDS
        self._timer: asyncio.TimerHandle | None = None

    def add(self, job: CleanupJob) -> None:
        wait_ms = job.request.wait_ms if isinstance(job.request, pb.AcquireRequest) else 0
        lifetime = (job.request.ttl_ms + wait_ms) / 1000
        job.expires = job.created + max(lifetime, self._calls.timeout)
        self._jobs[job], self._added_at = None, job.created
        if self._is_failing and len(self._tasks) >= self._calls.window.limit:
            self._park(job)
        else:
            self._new.append(job)
        self.resume()

    def resume(self) -> None:
        """Starts what can start. It is safe to call at any time."""
        if self._jobs and not self._timer:
            self._timer = asyncio.get_running_loop().call_later(_SWEEP_INTERVAL, self._sweep)
        limit = self._calls.window.limit
        # A job leaves its queue only when it has a task, whose creation can fail.
        while self._new and len(self._tasks) < limit:
            self._tasks.add(asyncio.create_task(self._send(self._new[0])))
            self._new.popleft()
        while self._failed and not self._is_failing and len(self._tasks) < limit:
            job = next(iter(self._failed))
            self._tasks.add(asyncio.create_task(self._send(job, self._retry_timeout)))
            self._take_failed()
        if self._failed and self._is_failing and not self._retrying:
            self._retrying = asyncio.create_task(self._send(next(iter(self._failed))))
            self._retried = self._take_failed()

    async def drain(self, is_patient: bool) -> None:
        """Waits for the jobs: while the cluster answers, or for as long as they are retried."""
        earliest = math.inf if is_patient else _clock.monotonic() + _CLOSE_SECONDS_MIN
        while self._jobs:
            end = max(max(self._added_at, self.answered_at) + self._calls.timeout, earliest)
            if (rest := end - _clock.monotonic()) <= 0:
                return
            await next(reversed(self._jobs)).done.await_within(rest)

    def give_up_all(self, reason: str) -> None:
        self._new.clear()
        for job in list(self._jobs):
            self._give_up(job, reason)

    def report(self, reason: str) -> None:
        """Warns about all jobs. Any thread may call it."""
        for job in list(self._jobs):
            self._warn_of(job, reason)

    async def _send(self, job: CleanupJob, timeout: float = ATTEMPT_SECONDS) -> None:
        """Makes one attempt, or as the retrying task, as many as it takes to get a response."""
        task = asyncio.current_task()
        is_retrying, is_refused, pause = task is self._retrying, False, 0.0

        def request() -> Message:
            if job.done.is_done():
                raise asyncio.CancelledError
            return job.next_request()

        def retry(error: AttemptError) -> bool:
            nonlocal job, is_refused, pause
            job.failure, is_refused = self._calls.explain(error), not error.retryable
            job.has_failed = True
            if is_refused or not is_retrying:
                # The retrying task would otherwise call the same busy node at once.
                pause = min(error.least_pause(), _PAUSE_MAX) if error.is_overloaded else 0
                return False
            self._park(job)
            if not self._failed:
                return False
            job = self._retried = self._take_failed()
            return True

        try:
            lane = Lane.IMMEDIATE if is_retrying else Lane.CLEANUP  # Only one task retries.
            response, sent = await self._calls.call_in_lane(
                lane, request, Budget(math.inf), attempt_timeout=timeout, retry=retry
            )
            self._is_failing, self.answered_at = False, _clock.monotonic()
            if is_retrying:
                needed = 2 * _clock.now().since(sent)
                self._retry_timeout = min(max(ATTEMPT_SECONDS, needed), _ATTEMPT_SECONDS_MAX)
            if job.completes_with(response):
                self._finish(job)
            elif not job.done.is_done():
                self._new.appendleft(job)
        except CallFailedError as error:
            if error.code == Code.ABORTED.value[0]:  # TOO_OLD: there is no grant.
                self.answered_at = _clock.monotonic()
                self._finish(job)
            elif is_refused or error.code is None:
                job.failure = str(error)
                self._give_up(job, "the cleanup was refused")
            else:
                self._is_failing = True
                if pause:
                    await _clock.sleep(pause)
                self._park(job)
        except Exception as error:
            self._is_failing, job.has_failed, job.failure = True, True, repr(error)
            self._park(job)
            await _clock.sleep(_UNEXPECTED_PAUSE)
        finally:
            if is_retrying:
                self._retrying = self._retried = None
            elif task:
                self._tasks.discard(task)
            self.resume()

    def _take_failed(self) -> CleanupJob:
        job = next(iter(self._failed))
        del self._failed[job]
        return job

    def _park(self, job: CleanupJob) -> None:
        if not job.done.is_done():
            self._failed[job] = None
        retried = self._retried
        others = (
            [retried] if retried and retried in self._jobs and retried not in self._failed else []
        )
        if len(self._failed) + len(others) <= _FAILED_MAX:
            self._overflow.clear()
            return
        for each in [job] if self._overflow else [*self._failed, *others]:
            heapq.heappush(self._overflow, (each.expires, id(each), each))
        while (first := heapq.heappop(self._overflow)[-1]) not in self._failed:
            if first in others:
                break
        self._give_up(first, f"more than {_FAILED_MAX} requests wait for the cluster")

    def _sweep(self) -> None:
        self._timer = None
        self.resume()
        now = _clock.monotonic()
        overdue = now - self._calls.timeout
        for job in list(self._jobs):
            # A job that only waits for its turn, while others get responses, has not failed.
            has_failed = job.has_failed or self.answered_at <= overdue
            if now >= job.expires:
                self._give_up(job, "the cleanup has run out of time")
            elif has_failed and job.created <= overdue and not job.was_reported:
                job.was_reported = True
                self._warn(_STILL_LOCKED, job)

    def _give_up(self, job: CleanupJob, reason: str) -> None:
        if not job.done.is_done():
            job.was_given_up = True
            self._warn_of(job, reason)
            self._finish(job)

    def _finish(self, job: CleanupJob) -> None:
        self._jobs.pop(job, None)
        self._failed.pop(job, None)
        if not self._jobs:
            self._overflow.clear()
        job.done.set(None)

    def _warn_of(self, job: CleanupJob, reason: str) -> None:
        self._warn(f"%s may stay locked until the lease expires, because {reason}: %s", job)

    def _warn(self, message: str, job: CleanupJob) -> None:
        self._calls.lock_warnings.warn(message, job.request.resource, job.failure)
