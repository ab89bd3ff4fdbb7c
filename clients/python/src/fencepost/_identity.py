"""Verifies that all endpoints belong to one cluster, and follows one that was formed anew.

Otherwise, two clients could acquire "the same" lock from different clusters.
"""

import asyncio
import time
from collections.abc import Callable

from ._errors import CallFailedError
from ._node import AttemptError, Node
from .v1.cluster_pb2 import StatusRequest, StatusResponse
from .v1.issuer_pb2 import ResponseHeader

# How long the other nodes may take after the first response. Later responses are still compared.
_GRACE = 0.2
_TOKENS_PER_TERM = 1 << 16


class Identity:
    def __init__(self, required_id: str | None, on_replaced: Callable[[], None]) -> None:
        self.cluster_id = ""
        self.issuer = ""
        self.applied_index = 0
        self.last_token = 0
        self.verified = False
        self._required_id = required_id
        self._on_replaced = on_replaced
        self._addresses: dict[str, str] = {}  # a node of each cluster that has answered
        self._conflict = ""
        self._requests: set[asyncio.Task[None]] = set()

    def accepts(self, node: Node, header: ResponseHeader) -> bool:
        """Returns whether a response is from the known cluster. If not, `verify` must decide."""
        self._addresses[header.cluster_id] = node.address
        if header.cluster_id != self.cluster_id:
            self.verified = False
            return False
        self.applied_index = max(self.applied_index, header.applied_index)
        return True

    async def verify(self, nodes: list[Node], timeout: float) -> tuple[Node, ResponseHeader]:
        """Returns a node of the cluster, and its header. A conflict between clusters is final."""
        if self._conflict:
            raise CallFailedError(self._conflict)
        statuses = await self._read_statuses(nodes, timeout)
        node, status = max(statuses.items(), key=lambda item: _token_floor(item[1]))
        header = status.header
        ids = {each.header.cluster_id for each in statuses.values()}
        if self._required_id and set(self._addresses) != {self._required_id}:
            raise self._fail(f"only cluster {self._required_id} may answer")
        if len(ids) > 1 or self.cluster_id in ids:
            raise self._fail("the endpoints belong to different clusters")
        if self.cluster_id:
            if not _token_floor(status):
                raise AttemptError(f"the new cluster at {node.address} issues no tokens yet")
            if header.issuer != self.issuer or _token_floor(status) <= self.last_token:
                raise self._fail("the new cluster has another issuer, or lower tokens")
            self._on_replaced()
        self.cluster_id, self.issuer = header.cluster_id, header.issuer
        self.applied_index = max(each.header.applied_index for each in statuses.values())
        self.last_token = max(each.last_token for each in statuses.values())
        self.verified = True
        return node, header

    def _fail(self, reason: str) -> CallFailedError:
        nodes = (f"{address} is in {cluster}" for cluster, address in self._addresses.items())
        self._conflict = f"{reason}: {', '.join(nodes)}"
        return CallFailedError(self._conflict)

    async def _read_statuses(self, nodes: list[Node], timeout: float) -> dict[Node, StatusResponse]:
        statuses: dict[Node, StatusResponse] = {}
        errors: list[AttemptError] = []

        async def read(node: Node) -> None:
            try:
                statuses[node] = await node.send(StatusRequest(), timeout)
                self.accepts(node, statuses[node].header)
            except AttemptError as error:
                errors.append(error)

        pending = self._requests = {asyncio.create_task(read(node)) for node in nodes}
        while pending and not statuses:
            _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        if pending:
            # A known cluster counts as replaced only if none of its nodes answers.
            await asyncio.wait(pending, timeout=None if self.cluster_id else _GRACE)
        if not statuses:
            raise max(errors, key=lambda error: (not error.retryable, error.timed_out))
        for node in nodes:
            if node not in statuses:
                node.failed_at = time.monotonic()
        return statuses


def _token_floor(status: StatusResponse) -> int:
    """Returns a number below all future tokens of a cluster, or 0 if it issues none yet."""
    if not status.floor and not status.last_token:
        return 0
    return status.floor + status.term * _TOKENS_PER_TERM
