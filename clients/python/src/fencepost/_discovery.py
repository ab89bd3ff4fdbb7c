"""Verifies that all endpoints belong to one cluster, and follows one that was formed anew.

Otherwise, two clients could acquire "the same" lock from different clusters.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from . import _clock
from ._attempt_error import AttemptError
from ._errors import CallFailedError
from ._node import Node
from ._router import Router
from .v1.cluster_pb2 import StatusResponse
from .v1.issuer_pb2 import ResponseHeader

# How long the other nodes may take after the first response. Later responses are still compared.
_GRACE = 0.2
# With a required cluster, a response of another one refuses new work for so long without a check.
_CONFLICT_SECONDS = 1.0
_TOKENS_PER_TERM = 1 << 16
_PINNED_ADVICE = (
    '; if the cluster was created again, see "Pinned applications" in docs/repairing-a-cluster.md'
)


def other_cluster(node: Node) -> AttemptError:
    advice = _PINNED_ADVICE if node.is_foreign else ""
    return AttemptError(f"{node} belongs to another cluster{advice}")


class KnownCluster:
    def __init__(
        self,
        required_id: str | None,
        on_replaced: Callable[[], None],
        on_status: Callable[[Node, StatusResponse], None],
    ) -> None:
        self.cluster_id = required_id or ""
        self.issuer = ""
        self.applied_index = 0
        self.last_token = 0
        self.verified = False
        self._required_id = required_id
        self._on_replaced = on_replaced
        self._on_status = on_status  # gets only those of the known cluster
        self._strangers: dict[Node, str] = {}  # nodes that have answered with another cluster id
        self._stranger_seen_at = -math.inf
        self._conflict = ""
        self._survey: asyncio.Task[None] | None = None

    def needs_verification(self, is_new_work: bool) -> bool:
        """With a required cluster, renewals and cleanup continue despite a conflict."""
        return not self.verified and (is_new_work or not self._required_id)

    def has_sent(self, status: StatusResponse) -> bool:
        return status.header.cluster_id == self.cluster_id

    def accepts(self, node: Node, header: ResponseHeader, *, is_outdated: bool = False) -> bool:
        """Returns whether a response is from the known cluster. If not, `verify` must decide.

        But any cluster may have taken over an outdated address, so that is no conflict.
        """
        node.is_foreign = bool(self._required_id) and header.cluster_id != self._required_id
        if node.is_foreign:
            node.retire_foreign_connection()
        if header.cluster_id != self.cluster_id:
            if not is_outdated:
                self._strangers[node] = header.cluster_id
                self._stranger_seen_at, self.verified = _clock.monotonic(), False
            return False
        self.applied_index = max(self.applied_index, header.applied_index)
        return True

    async def verify(self, router: Router, timeout: float) -> tuple[Node, ResponseHeader]:
        """Returns a node of the cluster, and its header.

        A conflict between clusters lasts until one of their addresses is no longer in DNS. With a
        required cluster, it also ends when no endpoint answers for another one.
        """
        router.refresh()
        if any(node.closed for node in self._strangers):
            self._strangers, self._conflict = {}, ""
        if self._required_id and _clock.monotonic() >= self._stranger_seen_at + _CONFLICT_SECONDS:
            await self._recheck_strangers(timeout)
        if self._conflict:
            raise CallFailedError(self._conflict)
        # At the first contact, no later response can change the choice of a required cluster.
        has_grace = not self._required_id or bool(self.issuer)
        statuses = await self._read_statuses(router, timeout, _GRACE if has_grace else 0)
        own = {n: s for n, s in statuses.items() if s.header.cluster_id == self.cluster_id}
        node, status = max((own or statuses).items(), key=lambda item: _token_floor(item[1]))
        if problem := self._problem(status):
            members = self._strangers | {node: status.header.cluster_id}
            problem += ": " + ", ".join(f"{each} is in {id_}" for each, id_ in members.items())
            advice = _PINNED_ADVICE if self._required_id else ""
            # DNS may be out of date, and the addresses may now belong to another cluster.
            if not self.cluster_id or any(n.address == n.endpoint for n in self._strangers):
                self._conflict = problem + advice
                raise CallFailedError(self._conflict)
            if not own:
                self._strangers = {}
                raise AttemptError(f"{problem}; DNS may be out of date{advice}")
        if not own:
            if self.cluster_id:
                if not any(map(router.is_confirmed, statuses)):
                    self._strangers = {}
                    raise AttemptError(f"{node} is in another cluster, but DNS does not confirm it")
                self._on_replaced()
            self.cluster_id, self.applied_index, own = status.header.cluster_id, 0, statuses
        self.issuer = status.header.issuer
        self.applied_index = max(
            self.applied_index, *(s.header.applied_index for s in own.values())
        )
        self.last_token = max(self.last_token, *(s.last_token for s in own.values()))
        # Without the grace, a node that has not answered yet may well be a healthy leader.
        for each in router.all if has_grace else statuses:
            if each not in own:
                each.failed_at = _clock.monotonic()
        self._strangers, self.verified = {}, True
        for each, own_status in own.items():
            self._on_status(each, own_status)
        return node, status.header

    async def _recheck_strangers(self, timeout: float) -> None:
        """Forgets the nodes that no longer answer for another cluster. Returns once one does."""

        async def is_stranger(node: Node) -> bool:
            with suppress(AttemptError):
                status = await node.connection().read_status(timeout, is_urgent=True)
                if not self.accepts(node, status.header):
                    return True
            self._strangers.pop(node, None)
            self._conflict = ""  # If other strangers remain, `verify` reports only those.
            return False

        # An address from DNS causes no conflict, so no call needs to wait for it.
        configured = [node for node in self._strangers if node.address == node.endpoint]
        for answer in asyncio.as_completed([is_stranger(node) for node in configured]):
            if await answer:
                return

    def _problem(self, status: StatusResponse) -> str | None:
        """Returns why the client cannot simply continue with the cluster of `status`."""
        ids = set(self._strangers.values())
        if self._required_id and ids:
            return f"only cluster {self._required_id} may answer"
        if ids - {status.header.cluster_id}:
            return "the endpoints belong to different clusters"
        if self.cluster_id and ids:
            if not _token_floor(status):
                self._strangers = {}
                raise AttemptError("the new cluster issues no tokens yet")
            if status.header.issuer != self.issuer or _token_floor(status) <= self.last_token:
                return "the new cluster has another issuer, or lower tokens"
        return None

    async def _read_statuses(
        self, router: Router, timeout: float, grace: float
    ) -> dict[Node, StatusResponse]:
        statuses: dict[Node, StatusResponse] = {}
        errors: list[AttemptError] = []
        enough: asyncio.Future[None] = asyncio.Future()

        async def read(node: Node) -> None:
            try:
                # After the first contact, renewals may be waiting for this.
                status = await node.connection().read_status(timeout, is_urgent=bool(self.issuer))
                router.reject_if_reused(node, status.header, self.cluster_id)
            except AttemptError as error:
                router.avoid(node)
                errors.append(error)
            else:
                statuses[node] = status
                if is_known := self.accepts(node, status.header):
                    self._on_status(node, status)
                # A known cluster counts as replaced only if none of its nodes answers.
                if is_known or not self.cluster_id:
                    asyncio.get_running_loop().call_later(grace, enough.cancel)

        async def read_added(lookup: asyncio.Task[list[Node]]) -> None:
            await asyncio.wait([lookup], timeout=timeout)
            if lookup.done():
                await asyncio.gather(*map(read, lookup.result()))

        async def survey() -> None:
            await asyncio.gather(*map(read, known), *map(read_added, lookups))

        known, lookups = router.current(), list(router.lookups.values())
        self._survey = asyncio.create_task(survey())
        await asyncio.wait([self._survey, enough], return_when=asyncio.FIRST_COMPLETED)
        if not statuses:
            errors.append(AttemptError("no endpoint has an address"))
            raise max(errors, key=lambda error: (not error.retryable, error.timed_out))
        return statuses


def _token_floor(status: StatusResponse) -> int:
    """Returns a number below all future tokens of a cluster, or 0 if it issues none yet."""
    if not status.floor and not status.last_token:
        return 0
    return status.floor + status.term * _TOKENS_PER_TERM
