"""The protocol of one hold: acquire, claim, and at the end withdraw or release."""

import asyncio
import math
import secrets
import time

from . import _clock
from ._cluster import Cluster, log, longest_wait
from ._errors import CallFailedError, LeaseLostError, NotAcquiredError
from ._lease import Grant
from ._node import Code
from ._renewer import REVOKED, Renewer, end_reason, renew_request
from ._runtime import Operation
from ._validate import SECONDS_MAX
from .guard._fence import Fence
from .v1 import issuer_pb2 as pb

# A grant from the queue lasts 2 s, which must suffice for an attempt at each node.
_CLAIM_ATTEMPT_SECONDS = 0.5


class Holding(Operation[list[Grant]]):
    """Holds locks until it is stopped."""

    # Set if a release has found that an operator had revoked the grant.
    revocation: LeaseLostError | None = None


class Acquisition(Holding):
    """Holds a lock until it is stopped. An election has an infinite `wait`."""

    def __init__(self, resource: str, holder: str, ttl: float, wait: float) -> None:
        super().__init__()
        self._resource = resource
        self._holder = holder
        self._ttl = ttl
        self._wait = wait
        # What the cleanup must withdraw and release.
        self._unanswered: pb.AcquireRequest | None = None
        self._token = 0

    async def work(self, cluster: Cluster, renewer: Renewer) -> None:
        wait_end = time.monotonic() + self._wait
        deadline = time.monotonic() + longest_wait(self._wait) + cluster.timeout
        wait = self._wait
        while not (grant := await self._acquire(cluster, min(wait, SECONDS_MAX), deadline)):
            if time.monotonic() >= deadline:
                raise CallFailedError(f"no grant of {self._resource} was confirmed in time")
            wait = max(0, wait_end - time.monotonic())
        renewer.add(grant)
        try:
            self.result.set_result([grant])
            await asyncio.Future()
        finally:
            grant.end()
            renewer.remove(grant)

    async def _acquire(self, cluster: Cluster, wait: float, deadline: float) -> Grant | None:
        """Acquires with a new request id. Returns None if the hold must start again."""
        identity = cluster.identity
        request = pb.AcquireRequest(
            resource=self._resource,
            holder=self._holder,
            ttl_ms=round(self._ttl * 1000),
            wait_ms=round(wait * 1000),
            request_id=secrets.token_bytes(16),
        )
        first_sent = _clock.now()

        def next_attempt() -> pb.AcquireRequest:
            nonlocal first_sent
            if request.attempt == 0:
                first_sent = _clock.now()
                request.asked_at.cluster_id = identity.cluster_id
                request.asked_at.applied_index = identity.applied_index
                self._unanswered = request
            request.attempt += 1
            return request

        try:
            reply = await cluster.call(next_attempt, deadline=deadline, wait=wait)
        except CallFailedError as error:
            if error.code != Code.ABORTED.value[0]:
                raise
            # TOO_OLD: the header of a linearizable read has a current `asked_at`.
            inspect = pb.InspectRequest(resource=self._resource)
            await cluster.call(lambda: inspect, deadline=deadline)
            return None
        self._unanswered = None

        response: pb.AcquireResponse = reply.response
        match response.WhichOneof("outcome"):
            case "granted":
                granted = response.granted
                self._token = granted.token.value
                identity.last_token = max(identity.last_token, self._token)
                fence = Fence(token=self._token, resource=self._resource, issuer=identity.issuer)
                grant = Grant(fence, self._holder, first_sent, granted.lease_ms)
                is_old = _clock.now().since(first_sent) >= self._ttl / 3
                if granted.after_wait or granted.replayed or is_old:
                    return await self._claim(cluster, grant, deadline)
                return grant
            case "held":
                raise NotAcquiredError(self._resource, response.held.holder or None)
            case "left" if response.left.how == pb.LEFT_HOW_WAITED_OUT:
                if self._wait != math.inf:
                    raise NotAcquiredError(self._resource, None)
            case "left" if response.left.how == pb.LEFT_HOW_DETACHED:
                pass
            case "ended":
                self._raise_unless_expired(response.ended)
            case _:
                raise CallFailedError(f"the cluster has ended the request for {self._resource}")
        return None

    async def _claim(self, cluster: Cluster, grant: Grant, deadline: float) -> Grant | None:
        """Renews a grant whose remaining time is unknown or short. Returns None if it expired."""
        request = renew_request([grant])
        while time.monotonic() < deadline:
            response, sent = await cluster.call(
                lambda: request, deadline=deadline, attempt_timeout=_CLAIM_ATTEMPT_SECONDS
            )
            outcome: pb.RenewOutcome = response.outcomes[0]
            if not outcome.HasField("renewed"):
                self._token = 0
                # After a long outage, the cluster may have forgotten the grant: `unknown`.
                if outcome.HasField("ended"):
                    self._raise_unless_expired(outcome.ended)
                break
            claimed = Grant(grant.fence, self._holder, sent, outcome.renewed.lease_ms)
            if not claimed.loss():
                return claimed
        return None

    def _raise_unless_expired(self, ended: pb.Ended) -> None:
        if ended.how != pb.ENDED_HOW_EXPIRED:
            raise CallFailedError(f"the grant of {self._resource} has ended: {end_reason(ended)}")

    async def clean_up(self, cluster: Cluster) -> None:
        try:
            if request := self._unanswered:
                withdraw = pb.WithdrawRequest(
                    resource=self._resource,
                    holder=self._holder,
                    request_id=request.request_id,
                    attempt=request.attempt,
                    asked_at=request.asked_at,
                )
                response, _ = await cluster.call(lambda: withdraw)
                self._token = response.granted.token.value
            if self._token:
                release = pb.ReleaseRequest(
                    resource=self._resource, holder=self._holder, token=self._token
                )
                response, _ = await cluster.call(lambda: release)
                if response.ended.how == pb.ENDED_HOW_REVOKED:
                    self.revocation = LeaseLostError(self._resource, REVOKED)
        except CallFailedError as error:
            log.info("%s may stay locked until its lease expires: %s", self._resource, error)
