"""The locking rules of a cluster, in memory. Only an outage or a refusal repeats a call."""

import itertools
import math
import secrets
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from google.protobuf.message import Message

from . import _clock
from ._attempt_error import AttemptError, Code
from ._holders import ENDS
from ._lease import Grant
from ._loss import REVOKED
from ._node import Connection, Node
from ._progress import Extension
from ._promise import Promise
from ._renewal import end_reason
from ._runtime import Transport
from ._shared_names import shared_lock_of
from ._threads import essential
from .v1 import guard_pb2
from .v1 import issuer_pb2 as pb
from .v1.cluster_pb2 import StatusRequest, StatusResponse

# Clusters share these tokens, and `next` is atomic. They are below all real ones, because a token
# column has no issuer. Tests may fake an early date.
_TOKENS = itertools.count(max(time.time_ns() // 1000 - 1_700_000_000_000_000, 1))

# For how many grants of a resource the cluster remembers how they ended.
_ENDED_MAX = 1024

_EVENT_KINDS = {how: kind for kind, how in ENDS.items()}

_UNAVAILABLE = "UNAVAILABLE: the cluster in memory was made unavailable"
_IN_SHARED_USE = (
    "FAILED_PRECONDITION: `{0}` is in use as a shared lock, whose holders a plain lock does not"
    " exclude: take the exclusive or the shared side, as in `fencepost hold {0} --exclusive`, or"
    " use another name"
)
_IN_PLAIN_USE = (
    "RESOURCE_EXHAUSTED: `{0}` is in use as a plain lock, which does not exclude the holders of a"
    " shared lock: let its holder take the exclusive side, as in `fencepost hold {0} --exclusive`,"
    " or rename one of the locks"
)


@dataclass(eq=False)
class _Claim:
    """A request, which waits or has a token."""

    request: pb.AcquireRequest
    token: int = 0
    expires: float = math.inf
    lease: Grant | None = None
    is_finished: bool = False  # whether only a minimum hold keeps the grant


@dataclass
class _Resource:
    issue: Callable[[], int]
    on_change: Callable[[], None]
    owner: _Claim | None = None
    queue: list[_Claim] = field(default_factory=list)
    last_token: int = 0
    mark: int = 0
    change: Promise[None] = field(default_factory=Promise)
    # By holder and token.
    ended: dict[tuple[str, int], pb.EndedHow] = field(default_factory=dict)

    def is_held_by(self, holder: str, token: int) -> bool:
        return bool(self.owner and (self.owner.request.holder, self.owner.token) == (holder, token))

    def pass_on(self, how: pb.EndedHow = pb.ENDED_HOW_EXPIRED) -> None:
        """Ends the grant, and gives the resource to the first waiter."""
        if self.owner:
            self.ended[self.owner.request.holder, self.owner.token] = how
            if len(self.ended) > _ENDED_MAX:
                del self.ended[next(iter(self.ended))]
        self.owner = self.queue.pop(0) if self.queue else None
        if self.owner:
            self.owner.token = self.last_token = self.issue()
            self.renew(self.owner, 0)
        else:
            self.announce()

    def renew(self, owner: _Claim, ttl_ms: int) -> None:
        owner.request.ttl_ms = ttl_ms or owner.request.ttl_ms
        owner.expires = _clock.monotonic() + (owner.request.ttl_ms / 1000 or math.inf)
        self.announce()

    def announce(self) -> None:
        change, self.change = self.change, Promise()
        change.set(None)
        self.on_change()

    def events(self, name: str) -> Iterator[pb.WatchEvent]:
        """Yields the last end and the current grant. A waiter finds an older end by its polls."""

        def event(kind: pb.WatchEventKind, holder: str, token: int) -> pb.WatchEvent:
            return pb.WatchEvent(kind=kind, resource=name, holder=holder, token={"value": token})

        if last := next(reversed(self.ended), None):
            yield event(_EVENT_KINDS[self.ended[last]], *last)
        if self.owner:
            yield event(pb.WATCH_EVENT_KIND_GRANTED, self.owner.request.holder, self.owner.token)

    def until_expiry(self) -> float:
        return self.owner.expires - _clock.monotonic() if self.owner else math.inf

    def revoke(self) -> None:
        if self.owner and self.owner.lease:
            self.owner.lease.end(REVOKED)
        self.pass_on(pb.ENDED_HOW_REVOKED)


class MemoryTransport(Transport):
    def __init__(self, issuer: str) -> None:
        self.header = pb.ResponseHeader(cluster_id=secrets.token_hex(16), issuer=issuer)
        self.resources: dict[str, _Resource] = defaultdict(
            lambda: _Resource(self._issue, self._announce)
        )
        self.change: Promise[None] = Promise()  # of any resource
        self._shared_parts: dict[str, set[str]] = {}  # those that were used, by shared lock
        self.last_token = 0
        self.outages = 0
        self._is_available = True
        self._mutex = threading.RLock()

    def connect(self, node: Node) -> Connection:
        return _MemoryConnection(node, self)

    def on_grant(self, grant: Grant) -> None:
        with self.resource(grant.fence.resource) as resource:
            if resource.owner and resource.owner.token == grant.fence.token:
                resource.owner.lease = grant
            else:
                how = resource.ended.get((grant.holder, grant.fence.token))
                grant.end(end_reason(pb.Ended(how=how)))

    def occupy(self, name: str, holder: str) -> int:
        with self.resource(name) as resource:
            resource.queue.insert(0, _Claim(pb.AcquireRequest(resource=name, holder=holder)))
            resource.revoke()
            return resource.last_token

    def revoke(self, name: str) -> None:
        with self.resource(name) as resource:
            resource.revoke()

    def set_available(self, available: bool) -> None:
        with essential(), self._mutex:
            self._is_available = available
            if not available:
                self.outages += 1
                for resource in list(self.resources.values()):
                    resource.queue.clear()
                    resource.announce()

    def require_available(self) -> None:
        if not self._is_available:
            raise AttemptError(_UNAVAILABLE, was_sent=False)

    def refuse_mixed_use(self, name: str) -> None:
        """A plain lock and the shared lock of the same name would not exclude each other."""
        if lock := shared_lock_of(name):
            with self.resource(lock) as plain:
                is_in_use = plain.queue or (plain.owner and not plain.owner.is_finished)
                if is_in_use and not shared_lock_of(lock):
                    info = {"reason": "LIMIT", "effect": "none", "retry_after_ms": "500"}
                    raise AttemptError(_IN_PLAIN_USE.format(lock), Code.RESOURCE_EXHAUSTED, info)
            return
        for part in list(self._shared_parts.get(name, ())):
            with self.resource(part) as resource:
                if resource.owner:
                    info = {"reason": "REFUSED", "effect": "none"}
                    raise AttemptError(_IN_SHARED_USE.format(name), Code.FAILED_PRECONDITION, info)

    def changes(self, seen: dict[str, Promise[None] | None]) -> tuple[list[pb.WatchEvent], float]:
        """Returns the events since `seen`, which it updates, and the time until the next expiry."""
        events: list[pb.WatchEvent] = []
        rest = math.inf
        with essential(), self._mutex:
            self.require_available()
            for name, change in seen.items():
                resource = self.resources[name]
                if resource.until_expiry() <= 0:
                    resource.pass_on()
                rest = min(rest, resource.until_expiry())
                if resource.change is not change:
                    seen[name] = resource.change
                    events += resource.events(name)
        return events, rest

    def _announce(self) -> None:
        change, self.change = self.change, Promise()
        change.set(None)

    def _issue(self) -> int:
        self.last_token = next(_TOKENS)
        return self.last_token

    @contextmanager
    def resource(self, name: str) -> Iterator[_Resource]:
        """Locks the state, and ends an expired grant."""
        with essential(), self._mutex:
            if lock := shared_lock_of(name):
                self._shared_parts.setdefault(lock, set()).add(name)
            resource = self.resources[name]
            if resource.until_expiry() <= 0:
                resource.pass_on()
            yield resource


class _MemoryConnection(Connection):
    def __init__(self, node: Node, cluster: MemoryTransport) -> None:
        super().__init__(node)
        self._cluster = cluster

    def has_room_for_long_call(self) -> bool:
        return True

    async def send(
        self,
        request: Message,
        timeout: float,
        *,
        is_background: bool = False,
        is_urgent: bool = False,
        extension: Extension | None = None,
    ) -> Any:
        self._cluster.require_available()
        response: Any
        match request:
            case pb.AcquireRequest():
                response = await self._acquire(request)
            case pb.ResumeRequest():
                response = self._resume(request)
            case pb.WithdrawRequest():
                response = self._withdraw(request)
            case pb.RenewRequest():
                response = pb.RenewResponse(outcomes=map(self._renew, request.items))
            case pb.ReleaseRequest():
                response = self._release(request)
            case pb.InspectRequest():
                response = self._inspect(request.resource, request.holder)
            case guard_pb2.AdmitRequest():
                response = self._admit(request)
            case pb.ListRequest():
                response = self._list(request)
            case _:
                assert isinstance(request, StatusRequest)
                response = StatusResponse(floor=1, in_touch=True)
        response.header.CopyFrom(self._cluster.header)
        return response

    async def watch(
        self, request: pb.WatchRequest, receive: Callable[[pb.WatchResponse], None]
    ) -> Any:
        """A prefix covers the resources that were used before, as all that a waiter needs were."""
        names = [request.resource] if request.resource else self._names(request.prefix)
        seen: dict[str, Promise[None] | None] = dict.fromkeys(names)
        while True:
            change = self._cluster.change  # before the read, so that no change is missed
            events, rest = self._cluster.changes(seen)
            receive(pb.WatchResponse(header=self._cluster.header, events=events))
            await change.await_within(rest)

    def _names(self, prefix: str) -> list[str]:
        return sorted(name for name in list(self._cluster.resources) if name.startswith(prefix))

    def _list(self, request: pb.ListRequest) -> pb.ListResponse:
        """The token of a page is the last resource of the previous one."""
        names = (name for name in self._names(request.prefix) if name > request.page_token)
        grants = (state.grant for state in map(self._inspect, names) if state.HasField("grant"))
        page = pb.ListResponse(grants=itertools.islice(grants, request.page_size))
        if next(grants, None):
            page.next_page_token = page.grants[-1].resource
        return page

    async def _acquire(self, request: pb.AcquireRequest) -> pb.AcquireResponse:
        claim = _Claim(pb.AcquireRequest.FromString(request.SerializeToString()))
        wait_end = _clock.monotonic() + request.wait_ms / 1000
        with self._cluster.resource(request.resource) as resource:
            self._cluster.require_available()
            outages = self._cluster.outages
            if resource.owner and resource.owner.request.request_id == request.request_id:
                return pb.AcquireResponse(granted=_granted(resource.owner, after_wait=True))
            self._cluster.refuse_mixed_use(request.resource)
            if resource.owner and not request.wait_ms:
                return pb.AcquireResponse(held=pb.Held(holder=resource.owner.request.holder))
            if request.attempt > 1:  # The client starts again, with the rest of its wait.
                return pb.AcquireResponse(left=pb.Left(how=pb.LEFT_HOW_DETACHED))
            resource.queue.append(claim)
            if not resource.owner:
                resource.pass_on()
                return pb.AcquireResponse(granted=_granted(claim, after_wait=False))
        while True:
            with self._cluster.resource(request.resource) as resource:
                if claim.token:
                    return pb.AcquireResponse(granted=_granted(claim, after_wait=True))
                if self._cluster.outages != outages:
                    raise AttemptError(_UNAVAILABLE)
                if (rest := wait_end - _clock.monotonic()) <= 0:
                    resource.queue.remove(claim)
                    return pb.AcquireResponse(left=pb.Left(how=pb.LEFT_HOW_WAITED_OUT))
                change, rest = resource.change, min(rest, resource.until_expiry())
            await change.await_within(rest)

    def _resume(self, request: pb.ResumeRequest) -> pb.ResumeResponse:
        with self._cluster.resource(request.resource) as resource:
            if not resource.is_held_by(request.holder, request.token):
                how = resource.ended.get((request.holder, request.token))
                return pb.ResumeResponse(refused=pb.TicketRefused(how=how))
            acquire = pb.AcquireRequest(
                holder=request.holder, ttl_ms=request.ttl_ms, request_id=request.request_id
            )
            resource.queue.insert(0, claim := _Claim(acquire))
            resource.pass_on(pb.ENDED_HOW_SUPERSEDED)
            return pb.ResumeResponse(granted=_granted(claim, after_wait=False))

    def _withdraw(self, request: pb.WithdrawRequest) -> pb.WithdrawResponse:
        with self._cluster.resource(request.resource) as resource:
            if resource.owner and resource.owner.request.request_id == request.request_id:
                return pb.WithdrawResponse(granted=_granted(resource.owner, after_wait=True))
            resource.queue = [
                c for c in resource.queue if c.request.request_id != request.request_id
            ]
            return pb.WithdrawResponse(left=pb.Left(how=pb.LEFT_HOW_WITHDRAWN))

    def _renew(self, item: pb.RenewItem) -> pb.RenewOutcome:
        with self._cluster.resource(item.resource) as resource:
            if how := resource.ended.get((item.holder, item.token)):
                return pb.RenewOutcome(ended=pb.Ended(how=how))
            if not resource.owner or not resource.is_held_by(item.holder, item.token):
                return pb.RenewOutcome(unknown=pb.Unknown())
            resource.owner.is_finished |= item.finished
            resource.renew(resource.owner, item.ttl_ms)
            return pb.RenewOutcome(renewed=pb.Renewed(lease_ms=resource.owner.request.ttl_ms))

    def _release(self, request: pb.ReleaseRequest) -> pb.ReleaseResponse:
        with self._cluster.resource(request.resource) as resource:
            if resource.is_held_by(request.holder, request.token):
                resource.pass_on(pb.ENDED_HOW_RELEASED)
            how = resource.ended.get((request.holder, request.token))
            if how == pb.ENDED_HOW_RELEASED:
                return pb.ReleaseResponse(released=pb.Released())
            return pb.ReleaseResponse(ended=pb.Ended(how=how))

    def _admit(self, request: guard_pb2.AdmitRequest) -> guard_pb2.AdmitResponse:
        response, issuer = guard_pb2.AdmitResponse(), self._cluster.header.issuer
        with self._cluster.resource(request.resource) as resource:
            if request.issuer != issuer:
                response.foreign.expected_issuer = issuer
            elif request.token < (required := resource.mark + request.once):
                response.stale.required = required
            elif request.token > self._cluster.last_token:
                response.ahead.advice = "take it from a hold of this cluster, or from `occupy`"
            else:
                resource.mark = request.token
                response.admitted.SetInParent()
        return response

    def _inspect(self, name: str, holder: str = "") -> pb.InspectResponse:
        with self._cluster.resource(name) as resource:
            waiters = [claim.request.holder for claim in resource.queue]
            position = waiters.index(holder) + 1 if holder in waiters else 0
            response = pb.InspectResponse(queue=len(waiters), position=position)
            if owner := resource.owner:
                response.grant.resource, response.grant.holder = name, owner.request.holder
                response.grant.token.value = owner.token
            return response


def _granted(claim: _Claim, after_wait: bool) -> pb.Granted:
    token = pb.Token(value=claim.token)
    return pb.Granted(token=token, lease_ms=claim.request.ttl_ms, after_wait=after_wait)
