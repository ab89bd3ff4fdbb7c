"""Renews all leases of a client in batches, and watches their deadlines with one timer."""

import asyncio
import math
from collections import defaultdict

from . import _clock
from ._attempt_error import AttemptError, Code
from ._budget import Budget
from ._call import ATTEMPT_SECONDS, Calls
from ._errors import CallFailedError
from ._lease import Grant
from ._loss import Loss, RenewalFailure
from ._renewal import BATCH_MAX, apply_failure, apply_outcomes, renew_request
from ._stall_renewer import StallRenewer
from ._stalls import Stalls
from ._threads import log_error
from .v1 import issuer_pb2 as pb

# Timers stand still during a suspend, so they must read the clock this often.
_TICK_MAX = 0.1
# The longest rest of the timer beside the threads that renew after stalls, as a share of the TTL.
_REST_SHARE = 0.5
# The share that a rest leaves for ordinary renewals, in case those threads call a frozen node.
_FAILOVER_SHARE = 1 / 3
_NOT_RENEWED = "%s cannot be renewed: %s"


class Renewer:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        # Each grant, with its renewal if one is in progress.
        self._grants: dict[Grant, asyncio.Task[None] | None] = {}
        self._by_resource: dict[str, Grant] = {}
        self._timer: asyncio.TimerHandle | None = None
        # A rest can hide stalls, so the threads take it for one. The message of a loss does not.
        self._stalls = Stalls(_TICK_MAX)
        self._proven_stalls = Stalls(_TICK_MAX)
        self._stall_renewer = StallRenewer(
            calls, self._stalls, lambda: list(self._grants.copy()), self.resume
        )

    def add(self, grant: Grant) -> None:
        now = _clock.now()
        if not self._grants:
            self._stalls.restart(now)
            self._proven_stalls.restart(now)
        grant.stalls = self._proven_stalls
        grant.wake_timer = self._stall_renewer.end_rest
        self._grants[grant] = None
        self._by_resource[grant.fence.resource] = grant
        self._tick_within(_until_renewal(grant, now))

    def remove(self, grant: Grant) -> None:
        self._grants.pop(grant, None)
        if self._by_resource.get(grant.fence.resource) is grant:
            del self._by_resource[grant.fence.resource]

    def grant_of(self, resource: str) -> Grant | None:
        """Returns the grant with which this client holds a resource."""
        grant = self._by_resource.get(resource)
        return grant if grant and not grant.loss() else None

    def resume(self) -> None:
        """Restarts the timer, in case it rests or an error has stopped it."""
        self._tick_within(_TICK_MAX)

    def lose_all(self, reason: Loss) -> None:
        while self._grants:
            grant, _ = self._grants.popitem()
            grant.end(reason)

    def _tick_within(self, delay: float) -> None:
        loop = asyncio.get_running_loop()
        when = loop.time() + min(delay, _TICK_MAX)
        if self._timer is None or when < self._timer.when():
            later, self._timer = self._timer, loop.call_at(when, self._tick)
            if later:
                later.cancel()

    def _rest(self, delay: float) -> None:
        """Leaves the GIL to the threads that renew after stalls."""
        now = _clock.now()
        longest = min(_longest_rest(grant, now) for grant in self._grants)
        if min(delay, longest) <= _TICK_MAX:
            self._tick_within(delay)
            return
        delay = min(delay, longest)
        self._proven_stalls.excuse(delay - _TICK_MAX)
        sooner, self._timer = self._timer, asyncio.get_running_loop().call_later(delay, self._tick)
        if sooner:
            sooner.cancel()

    def _tick(self) -> None:
        timer, self._timer = self._timer, None
        if not self._grants:
            return
        self._tick_within(_TICK_MAX)
        now, delay = _clock.now(), math.inf
        self._proven_stalls.record_tick(now)
        # Ordinary renewals would only compete with the other threads for the GIL.
        is_relieved = self._stalls.record_tick(now) and self._stall_renewer.on_stall()
        due_by_ttl = defaultdict(list)
        for grant, renewal in list(self._grants.items()):
            if not is_relieved and _can_wait_for_next_tick(grant, now):
                continue
            remaining = grant.remaining(now)
            if remaining <= 0 and not grant.is_renewable():
                self.remove(grant)
                continue
            delay = min(delay, remaining)
            if grant.notices:
                delay = min(delay, grant.give_notices(remaining))
            if renewal is None and not is_relieved:
                until_renewal = _until_renewal(grant, now)
                # Renewing a little early gathers leases of about the same age into one call.
                if until_renewal <= min(grant.ttl / 30, _TICK_MAX):
                    due_by_ttl[grant.ttl].append(grant)
                else:
                    delay = min(delay, until_renewal)
        delay -= _clock.now().since(now)
        # A rest counts as a stall, so only a timer that was really late may begin the next one.
        is_late = timer is not None and _clock.monotonic() > timer.when() + _TICK_MAX
        if is_relieved and is_late and self._stall_renewer.is_busy and self._grants:
            self._rest(delay)
        else:
            self._tick_within(delay)
        for due in due_by_ttl.values():
            for start in range(0, len(due), BATCH_MAX):
                self._start(due[start : start + BATCH_MAX])

    def _start(self, batch: list[Grant]) -> None:
        self._grants |= dict.fromkeys(batch, asyncio.create_task(self._renew(batch)))

    async def _renew(self, batch: list[Grant]) -> None:
        """Renews a batch. After an unexpected error, a later tick takes up what is left of it."""
        pause = min(ATTEMPT_SECONDS, batch[0].ttl / 10)
        try:
            await self._send(batch)
        except Exception as error:
            log_error("a renewal failed unexpectedly; retrying", error=error)
            await _clock.sleep(pause)
            for grant in batch:
                if self._grants.get(grant) is asyncio.current_task():
                    self._grants[grant] = None

    async def _send(self, batch: list[Grant]) -> None:
        """Retries until the cluster answers, or all leases of the batch have ended."""
        began = _clock.now()

        def request() -> pb.RenewRequest:
            batch[:] = (grant for grant in batch if grant.is_renewable())
            if not batch:
                raise asyncio.CancelledError
            return renew_request(batch)

        def retry(error: AttemptError) -> bool:
            nonlocal began
            apply_failure(batch, error, self._calls.explain(error), began)
            began = _clock.now()
            return error.retryable or len(batch) == 1 or error.code is not Code.PERMISSION_DENIED

        try:
            response, sent = await self._calls.call_in_lane(
                None,
                request,
                Budget(math.inf),
                attempt_timeout=min(ATTEMPT_SECONDS, batch[0].ttl / 6),
                retry=retry,
            )
        except CallFailedError as error:
            if error.code is None:
                for grant in batch:
                    self._calls.lock_warnings.warn(_NOT_RENEWED, grant.fence.resource, str(error))
                    grant.record_failure(RenewalFailure(str(error)), began)
            else:
                # A permission that was withdrawn for one resource fails the whole call.
                for half in filter(None, (batch[::2], batch[1::2])):
                    self._start(half)
            return
        apply_outcomes(batch, response, sent)
        for grant in batch[: len(response.outcomes)]:
            if grant.is_renewable():
                self.add(grant)
            else:
                self.remove(grant)


def _can_wait_for_next_tick(grant: Grant, now: _clock.Instant) -> bool:
    """A quick test that spares each tick most of its work for thousands of leases."""
    return (
        _until_renewal(grant, now) > _TICK_MAX
        and grant.limits.until_maximum(now) > _TICK_MAX
        and not grant.notices
    )


def _longest_rest(grant: Grant, now: _clock.Instant) -> float:
    return min(grant.ttl * _REST_SHARE, grant.remaining(now) - grant.ttl * _FAILOVER_SHARE)


def _until_renewal(grant: Grant, now: _clock.Instant) -> float:
    return grant.ttl / 3 - now.since(grant.sent)
