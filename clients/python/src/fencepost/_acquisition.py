"""The protocol of one lock: acquire, claim, and at the end hand it to the cleanup."""

import asyncio
import math
import secrets

from . import _clock
from ._attempt_error import Code
from ._budget import Budget
from ._call import ATTEMPT_SECONDS, longest_wait, out_of_time
from ._cleanup import CleanupJob
from ._errors import CallFailedError, NotAcquiredError, temporary_failure
from ._lease import Grant
from ._limits import Limits
from ._operation import Services
from ._renewal import end_reason, renew_request
from ._ticket import Ticket
from ._validate import SECONDS_MAX
from ._window import Lane
from .guard._fence import Fence
from .v1 import issuer_pb2 as pb

# No node reports a waiter while it claims an early grant. So it soon repeats its request.
_EARLY_CLAIM_SECONDS = 0.5


class Acquisition:
    """Acquires one lock, which is renewed until `clean_up`. An election has an infinite `wait`."""

    def __init__(
        self,
        services: Services,
        resource: str,
        holder: str,
        ttl: float,
        wait: float,
        limits: Limits,
    ) -> None:
        self.resource = resource
        self.timeout = limits.timeout or services.calls.timeout
        self.budget = Budget(longest_wait(wait) + self.timeout)
        self.job: CleanupJob | None = None
        self._services = services
        self._holder = holder
        self._ttl = ttl
        self._wait = wait
        self._limits = limits
        self._request: pb.AcquireRequest | pb.ResumeRequest = pb.AcquireRequest()
        self._token = 0
        self._grant: Grant | None = None

    async def acquire(self) -> Grant:
        wait, wait_end = self._wait, _clock.monotonic() + self._wait
        while not (grant := await self._acquire(min(wait, SECONDS_MAX))):
            if self.budget.remaining() <= 0:
                raise out_of_time(f"no grant of {self.resource} was confirmed in time")
            wait = max(0, wait_end - _clock.monotonic())
        self._grant, grant.limits = grant, self._limits
        self._services.on_grant(grant)
        self._services.renewer.add(grant)
        return grant

    async def detach(self, keep: float) -> Ticket:
        """Sends the last renewal of a lease that has ended for its holder."""
        assert self._grant
        self._services.renewer.remove(self._grant)
        request = renew_request([self._grant])
        request.items[0].ttl_ms = round(keep * 1000)
        # After a failure, the cleanup must last as long as the grant can.
        self._request.ttl_ms = max(self._request.ttl_ms, request.items[0].ttl_ms)
        response, _ = await self._services.calls.call_in_lane(
            Lane.IMMEDIATE,
            lambda: request,
            Budget(self.timeout),
            attempt_timeout=min(ATTEMPT_SECONDS, self._ttl / 6),
        )
        if not response.outcomes[0].HasField("renewed"):
            raise end_reason(response.outcomes[0].ended).error(self.resource)
        return Ticket(self.resource, self._holder, self._token, self._grant.fence.issuer or "")

    def stop_renewing(self) -> None:
        if self._grant:
            self._grant.end()
            self._services.renewer.remove(self._grant)

    def clean_up(self) -> CleanupJob | None:
        """Ends the lease, and returns the job that withdraws or releases, if one is needed."""
        self.stop_renewing()
        if not self.job and self.budget.can_have_had_effect:
            # A revocation ends the minimum hold.
            limits = Limits() if self._grant and self._grant.is_revoked else self._limits
            self.job = CleanupJob(self._request, self._token, limits)
            self._services.cleanup.add(self.job)
        return self.job

    async def _acquire(self, wait: float) -> Grant | None:
        """Acquires with a new request id. Returns None if the hold must start again."""
        calls, budget = self._services.calls, self.budget
        cluster = calls.cluster
        request = pb.AcquireRequest(
            resource=self.resource,
            holder=self._holder,
            ttl_ms=round(self._ttl * 1000),
            wait_ms=round(wait * 1000),
            request_id=secrets.token_bytes(16),
            accepts_uncommitted=wait > 0,
        )
        first_sent = _clock.now()

        def next_attempt() -> pb.AcquireRequest:
            nonlocal first_sent
            if request.attempt == 0:
                first_sent = _clock.now()
                request.asked_at.cluster_id = cluster.cluster_id
                request.asked_at.applied_index = cluster.applied_index
                self._request, self._token = request, 0
            request.attempt += 1
            return request

        try:
            reply = await calls.call(next_attempt, budget, wait=wait)
            while reply.response.granted.uncommitted:
                if grant := await self._claim_early(reply.response.granted):
                    return grant
                reply = await calls.call_in_lane(Lane.IMMEDIATE, next_attempt, budget, wait=wait)
        except CallFailedError as error:
            if error.code != Code.ABORTED.value[0]:
                raise
            # TOO_OLD: the header of a linearizable read has a current `asked_at`.
            inspect = pb.InspectRequest(resource=self.resource)
            await calls.call(lambda: inspect, budget)
            return None

        response: pb.AcquireResponse = reply.response
        budget.can_have_had_effect = response.HasField("granted")
        match response.WhichOneof("outcome"):
            case "granted":
                if grant := await self._confirm(response.granted, first_sent):
                    return grant
            case "held":
                raise NotAcquiredError(self.resource, response.held.holder or None)
            case "left" if response.left.how == pb.LEFT_HOW_WAITED_OUT:
                if self._wait != math.inf:
                    raise NotAcquiredError(self.resource, None)
            case "left" if response.left.how == pb.LEFT_HOW_DETACHED:
                pass
            case "ended":
                self._raise_unless_expired(response.ended)
            case _:
                raise temporary_failure(f"the cluster has ended the request for {self.resource}")
        if budget.wait:
            budget.wait.record_missed_turn()
        return None

    async def _claim_early(self, granted: pb.Granted) -> Grant | None:
        """Claims a grant that is not committed yet. Returns None if the request must be repeated.

        The token may never be issued. So until then, the cleanup withdraws the request.
        """
        cluster = self._services.calls.cluster
        fence = Fence(token=granted.token.value, resource=self.resource, issuer=cluster.issuer)
        early = Grant(fence, self._holder, _clock.now(), granted.lease_ms)
        # As the deadline of the call, the limit would count against a node that is only slow.
        claim = asyncio.create_task(self._services.claims.send(early, self.budget))
        try:
            await asyncio.wait([claim], timeout=_EARLY_CLAIM_SECONDS)
        finally:
            claim.cancel()
        if not claim.done() or isinstance(claim.exception(), CallFailedError):
            return None
        outcome, sent = claim.result()
        claimed = Grant(fence, self._holder, sent, outcome.renewed.lease_ms)
        if not outcome.HasField("renewed") or claimed.loss():
            return None
        self._token = fence.token
        cluster.last_token = max(cluster.last_token, self._token)
        return claimed

    async def _confirm(self, granted: pb.Granted, first_sent: _clock.Instant) -> Grant | None:
        """Returns the lease of a response, after a renewal if it needs one."""
        cluster = self._services.calls.cluster
        self._token = granted.token.value
        cluster.last_token = max(cluster.last_token, self._token)
        fence = Fence(token=self._token, resource=self.resource, issuer=cluster.issuer)
        grant = Grant(fence, self._holder, first_sent, granted.lease_ms)
        is_old = _clock.now().since(first_sent) >= self._ttl / 3
        # With a TTL of at most 2 s, a grant from the queue already has its whole lease.
        is_short = granted.after_wait and granted.lease_ms != self._request.ttl_ms
        if is_short or granted.replayed or is_old:
            return await self._claim(grant)
        return grant

    async def _claim(self, grant: Grant) -> Grant | None:
        """Renews a grant whose remaining time is unknown or short. Returns None if it expired."""
        while self.budget.remaining() > 0:
            outcome, sent = await self._services.claims.send(grant, self.budget)
            if not outcome.HasField("renewed"):
                if outcome.ended.how != pb.ENDED_HOW_REVOKED:  # That may wait for its release.
                    self._token, self.budget.can_have_had_effect = 0, False
                self._on_failed_claim(outcome)
                break
            claimed = Grant(grant.fence, self._holder, sent, outcome.renewed.lease_ms)
            if not claimed.loss():
                return claimed
        return None

    def _on_failed_claim(self, outcome: pb.RenewOutcome) -> None:
        """Raises an error, unless the hold may start again."""
        # After a long outage, the cluster may have forgotten the grant: `unknown`.
        if outcome.HasField("ended"):
            self._raise_unless_expired(outcome.ended)

    def _raise_unless_expired(self, ended: pb.Ended) -> None:
        if ended.how != pb.ENDED_HOW_EXPIRED:
            cause = end_reason(ended).message
            raise temporary_failure(f"the grant of {self.resource} has ended: {cause}")
