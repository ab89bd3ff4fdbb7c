"""What the receiver of a ticket can do: resume, renew or release it."""

import secrets
from datetime import timedelta

from . import _clock
from ._acquisition import Acquisition
from ._budget import Budget
from ._errors import TicketRefusedError, temporary_failure
from ._hold import Hold
from ._holding import Holding, Terms
from ._lease import Grant
from ._limits import Limits
from ._operation import Operation, Services
from ._runtime import ParentClient
from ._ticket import Ticket
from .v1 import issuer_pb2 as pb

_REASONS = {
    pb.ENDED_HOW_SUPERSEDED: "used",
    pb.ENDED_HOW_RELEASED: "released",
    pb.ENDED_HOW_EXPIRED: "expired",
    pb.ENDED_HOW_REVOKED: "revoked",
}


class ResumeHold(Hold):
    def __init__(
        self, client: ParentClient, ticket: str, ttl: float | timedelta | None, limits: Limits
    ) -> None:
        self._ticket = Ticket.parse(ticket)
        super().__init__(client, self._ticket.resource, ttl, 0, limits)

    def _holding(self, terms: Terms) -> Holding:
        return _ResumeHolding(self._ticket, terms)


class _ResumeHolding(Holding):
    def __init__(self, ticket: Ticket, terms: Terms) -> None:
        super().__init__([ticket.resource], terms)
        self._ticket = ticket
        self.is_scheduled = False  # A ticket works only once, so it cannot repeat a job.

    async def work(self, services: Services) -> None:
        self._keep(await self._acquire(_Resumption(services, self._ticket, self.terms)))
        self._report_acquired()
        await self._hold()


class _Resumption(Acquisition):
    """Has only one request id. A second one would be a duplicate of the first."""

    def __init__(self, services: Services, ticket: Ticket, terms: Terms) -> None:
        super().__init__(services, ticket.resource, ticket.holder, terms.ttl, 0, terms.limits)
        self._ticket = ticket

    async def _acquire(self, wait: float) -> Grant | None:
        calls = self._services.calls
        request = self._request = pb.ResumeRequest(
            **self._ticket._asdict(),
            ttl_ms=round(self._ttl * 1000),
            request_id=secrets.token_bytes(16),
        )
        first_sent = _clock.now()

        def next_attempt() -> pb.ResumeRequest:
            nonlocal first_sent
            self._ticket.require_issuer(calls.cluster.issuer)
            if request.attempt == 0:
                first_sent = _clock.now()
            request.attempt += 1
            return request

        response, _ = await calls.call(next_attempt, self.budget)
        self.budget.can_have_had_effect = response.HasField("granted")
        match response.WhichOneof("outcome"):
            case "granted":
                # This returns None only when the time is over.
                return await self._confirm(response.granted, first_sent)
            case "refused":
                raise _refusal(self.resource, response.refused.how)
        raise temporary_failure(f"the cluster has ended the request for {self.resource}")

    def _on_failed_claim(self, outcome: pb.RenewOutcome) -> None:
        raise _refusal(self.resource, outcome.ended.how)


class _TicketCall[T](Operation[T]):
    def __init__(self, ticket: str, timeout: float) -> None:
        super().__init__()
        self._ticket = Ticket.parse(ticket)
        self._budget = Budget(timeout)

    def can_have_had_effect(self) -> bool:
        return self._budget.can_have_had_effect


class TicketRelease(_TicketCall[bool]):
    async def work(self, services: Services) -> None:
        resource, holder, token, _ = self._ticket

        def request() -> pb.ReleaseRequest:
            self._ticket.require_issuer(services.calls.cluster.issuer)
            return pb.ReleaseRequest(resource=resource, holder=holder, token=token)

        response, _ = await services.calls.call(request, self._budget)
        self.result.set(response.HasField("released"))


class TicketRenewal(_TicketCall[None]):
    async def work(self, services: Services) -> None:
        resource, holder, token, _ = self._ticket
        # A TTL could shorten the lease of a running worker, whose ticket `ticket_of` has found.
        item = pb.RenewItem(resource=resource, holder=holder, token=token)

        def request() -> pb.RenewRequest:
            self._ticket.require_issuer(services.calls.cluster.issuer)
            return pb.RenewRequest(items=[item])

        response, _ = await services.calls.call(request, self._budget, is_urgent=True)
        (outcome,) = response.outcomes
        if not outcome.HasField("renewed"):
            raise _refusal(resource, outcome.ended.how)
        self.result.set(None)


def _refusal(resource: str, how: pb.EndedHow) -> TicketRefusedError:
    return TicketRefusedError(resource, _REASONS.get(how, "unknown"))
