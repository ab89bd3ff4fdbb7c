"""Follows the members of the cluster, so that a client outlives the machines of its endpoints.

It begins only when an endpoint answers as the member that advertises this very endpoint. So a
client behind a proxy or a published port never connects to another address.
"""

import asyncio
import math
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from . import _clock
from ._attempt_error import AttemptError
from ._node import Node
from ._router import Router, addresses_of
from ._settings import Settings
from ._threads import warn
from .v1.cluster_pb2 import StatusResponse
from .v1.issuer_pb2 import ResponseHeader

_ASK_INTERVAL = 60.0
_ASK_INTERVAL_MIN = 1.0
_CHECK_INTERVAL_MIN = 5.0
# No caller waits for these calls, so they can allow for a slow handshake.
_STATUS_SECONDS = 5.0
# How long the other endpoints get to answer, in case they are only other names of members.
_WARNING_DELAY = 1.0
_OUTDATED = (
    "the endpoints are outdated: %s no longer in the cluster; this client follows the members until"
    " it restarts, so set the endpoints (FENCEPOST_ENDPOINTS) to %s"
)


class Members:
    def __init__(self, settings: Settings, router: Router, is_in_use: Callable[[], bool]) -> None:
        self._is_enabled = settings.follow_members
        self._endpoints = {endpoint.lower() for endpoint in settings.endpoints}
        self._router = router
        self._is_in_use = is_in_use
        # The open call at a node, and the running check of an advertised address.
        self._tasks: dict[Node | str, asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._warning: asyncio.TimerHandle | None = None
        self._has_warned = False
        self._reset("")

    def _reset(self, cluster_id: str) -> None:
        self._cluster_id = cluster_id
        self._is_following = False
        self._applied_index = 0
        self._asked_at = self._listed_at = -math.inf
        # The advertised addresses by node id, and the node id that each endpoint has shown.
        self._members: dict[int, str] = {}
        self._answered_as: dict[str, int] = {}
        # This includes the members whose address is not known yet.
        self._ids: set[int] = set()
        self._checked_at: dict[str, float] = {}
        self._take({})
        self._mark_outdated()

    def close(self) -> None:
        self._is_enabled = self._is_following = False

    def observe(self, node: Node, status: StatusResponse) -> None:
        """Takes the members from a status, which must be of the client's cluster."""
        header = status.header
        if header.cluster_id != self._cluster_id:
            self._reset(header.cluster_id)
        if not self._is_enabled or header.why_no_part or not status.members:
            return
        members = {m.node_id: m.client_address for m in status.members if m.client_address}
        if not node.is_learned:
            self._answered_as[node.endpoint.lower()] = header.node_id
            if members.get(header.node_id, "").lower() == node.endpoint.lower():
                self._follow()
        if self._is_following and status.applied_index >= self._applied_index:
            self._applied_index, self._listed_at = status.applied_index, _clock.monotonic()
            self._ids = {member.node_id for member in status.members}
            self._take(members)
        self._mark_outdated()

    def on_response(self, header: ResponseHeader) -> None:
        if self._is_following:
            leader = header.leader.address.lower()
            is_known = not leader or any(n.endpoint.lower() == leader for n in self._router.all)
            is_old = _clock.monotonic() >= max(self._asked_at, self._listed_at) + _ASK_INTERVAL
            if is_old or not is_known:
                self.ask()

    def ask(self) -> None:
        """Reads the members in the background. It asks all nodes, because any may have left."""
        if self._is_following and _clock.monotonic() >= self._asked_at + _ASK_INTERVAL_MIN:
            self._asked_at = _clock.monotonic()
            for node in self._router.all:
                self._ask(node)
            # No node may be left to send another list.
            self._check_new_addresses()

    def _ask(self, node: Node) -> None:
        if node not in self._tasks:
            self._start(node, self._read(node))

    def _follow(self) -> None:
        self._is_following = True
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_ASK_INTERVAL, self._tick)

    def _tick(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_ASK_INTERVAL, self._tick)
        if self._is_in_use():
            self.ask()

    def _take(self, members: dict[int, str]) -> None:
        self._members = members
        for node in self._router.all:
            if node.is_learned and node.endpoint not in members.values():
                self._router.forget(node)
        self._check_new_addresses()

    def _mark_outdated(self) -> None:
        before, ids = self._router.outdated, self._endpoint_ids()
        self._router.outdated = {e for e in ids if self._ids and ids[e] not in self._ids}
        # A proxy that has answered as a former member now leads to another one.
        doubted = (self._router.outdated - before) & self._answered_as.keys()
        for node in self._router.all:
            if node.endpoint.lower() in doubted:
                self._ask(node)
        if not self._has_warned and not self._warning and self._needs_warning():
            self._warning = asyncio.get_running_loop().call_later(_WARNING_DELAY, self._warn)

    def _check_new_addresses(self) -> None:
        now = _clock.monotonic()
        self._checked_at = {a: self._checked_at.get(a, -math.inf) for a in self._members.values()}
        for endpoint, checked_at in self._checked_at.items():
            if endpoint.lower() in self._endpoints or endpoint in self._tasks:
                continue
            # After a failure, a name may have a new address.
            failures = [n.failed_at for n in self._router.all if n.endpoint == endpoint]
            if max(failures, default=now) > checked_at and now >= checked_at + _CHECK_INTERVAL_MIN:
                self._checked_at[endpoint] = now
                self._start(endpoint, self._check(endpoint))

    def _start(self, key: Node | str, work: Coroutine[Any, Any, None]) -> None:
        self._tasks[key] = asyncio.create_task(work)
        self._tasks[key].add_done_callback(lambda _: self._tasks.pop(key))

    async def _read(self, node: Node) -> None:
        if status := await self._status(node):
            self.observe(node, status)

    async def _check(self, endpoint: str) -> None:
        """Uses those addresses of a member that answer for the client's cluster."""
        addresses = await addresses_of(endpoint)
        if isinstance(addresses, OSError):
            return
        known = {node.address: node for node in self._router.all if node.endpoint == endpoint}
        for address in known.keys() - addresses:
            self._router.forget(known[address])
        await asyncio.gather(*(self._try(endpoint, new) for new in addresses - known.keys()))

    async def _try(self, endpoint: str, address: str) -> None:
        node = self._router.new_node(endpoint, address)
        try:
            if await self._status(node) and endpoint in self._members.values():
                self._router.learn(node)
        finally:
            if not node.is_learned:
                node.close()

    async def _status(self, node: Node) -> StatusResponse | None:
        """Returns the status of a node, if it answers for the client's cluster."""
        with suppress(AttemptError):
            call = node.connection().read_status(_STATUS_SECONDS, is_background=True)
            status: StatusResponse = await call
            self._router.reject_if_reused(node, status.header, self._cluster_id)
            if status.header.cluster_id == self._cluster_id:
                return status
        return None

    def _endpoint_ids(self) -> dict[str, int | None]:
        """Returns for each endpoint the member that advertises it, or that has answered."""
        ids = self._answered_as | {a.lower(): node_id for node_id, a in self._members.items()}
        return {endpoint: ids.get(endpoint) for endpoint in self._endpoints}

    def _needs_warning(self) -> bool:
        return bool(self._router.outdated and self._members.keys() - self._endpoint_ids().values())

    def _warn(self) -> None:
        self._warning = None
        if self._needs_warning():
            self._has_warned, outdated = True, sorted(self._router.outdated)
            subject = ", ".join(outdated) + (" is" if len(outdated) == 1 else " are")
            warn(_OUTDATED, subject, ",".join(self._members.values()))
