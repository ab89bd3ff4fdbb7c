"""Finds the nodes behind the endpoints, and chooses one for each attempt.

Each address of a name is a node with its own channel. gRPC's resolver would stay at a frozen
address, and make calls wait for DNS. Here, calls use the known addresses during a lookup.
"""

import asyncio
import math
import socket
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address

from . import _clock
from ._attempt_error import AttemptError
from ._backoff import Backoff
from ._credentials import Credentials
from ._events import Event, EventQueue
from ._node import Connection, Node, is_from_leader
from ._reloader import Reloader
from ._settings import Settings
from ._threads import spawn
from .v1.issuer_pb2 import ResponseHeader

# Followers name a failed leader until they have elected another one.
_AVOID_SECONDS = 5.0
# After so many failed rounds, a call tries one outdated endpoint. Machines that are gone drop
# packets, and a timeout at each would outlast a lease.
_ROUNDS_PER_OUTDATED = 4
# A node recalls no call that is younger than 1 s. Without a pause, earlier recalls could spin.
_RECALL_SECONDS_MIN = 0.5
_REFRESH_INTERVAL = 1.0
# How long refreshes continue after a failure. This covers the longest attempt that can follow.
_REFRESH_SECONDS = 20.0
# Errors mention a lookup that has taken so long.
_SLOW_SECONDS = 0.25
# How long closing waits until gRPC has ended the cancelled calls, which needs no network.
_CLOSE_SECONDS = 1.0


class Router:
    def __init__(
        self, settings: Settings, connect: Callable[[Node], Connection], events: EventQueue | None
    ) -> None:
        self._connect = connect
        self._events = events
        self._is_in_memory = settings.is_in_memory
        self.all: list[Node] = []
        # The endpoints that lead to no member, in lower case.
        self.outdated: set[str] = set()
        # The nodes that may have a channel, also those that are being checked or were dropped.
        self._unclosed: list[Node] = []
        # The lookups in progress. Each returns the nodes that it has added.
        self.lookups: dict[str, asyncio.Task[list[Node]]] = {}
        files = settings.credentials
        self.credentials = files.current if files else None
        self.reloader = Reloader(files, self._use) if files else None
        self._names = [endpoint for endpoint in settings.endpoints if not _is_ip(endpoint)]
        self._addresses = {
            endpoint: [] if endpoint in self._names else [endpoint]
            for endpoint in settings.endpoints
        }
        self._dns_errors: dict[str, str] = {}
        self._preferred: Node | None = None
        self._answering: Node | None = None
        # The nodes that lead to the leader, according to the newest response.
        self.leaders: list[Node] = []
        # The number of the newest attempt that was answered, and the address of its node.
        self.newest_attempt, self._newest_address = 0, ""
        self._refresh_until = -math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._update()

    async def close(self) -> None:
        self._refresh_until = -math.inf
        if self.reloader:
            self.reloader.close()
        for node in self._unclosed:
            node.close()
        deadline = _clock.monotonic() + _CLOSE_SECONDS
        for node in self._unclosed:
            while not node.has_ended() and _clock.monotonic() < deadline:
                await _clock.sleep(0.001)

    def is_outdated(self, node: Node) -> bool:
        return node.endpoint.lower() in self.outdated

    def current(self) -> list[Node]:
        """Returns the nodes that are not outdated, or all if there are no others."""
        if not self.outdated:
            return self.all
        return [node for node in self.all if not self.is_outdated(node)] or self.all

    def round_of(self, backoff: Backoff) -> list[Node]:
        """Returns the nodes that a call tries in its present round."""
        nodes = self.current()
        turn, rest = divmod(backoff.failed_rounds, _ROUNDS_PER_OUTDATED)
        if turn and not rest and (others := [node for node in self.all if node not in nodes]):
            return [*nodes, others[(turn - 1) % len(others)]]
        return nodes

    def choose(self, backoff: Backoff) -> Node:
        chosen = backoff.next_node
        # During the pause, another call may have found this node dead.
        if chosen and not chosen.closed and chosen.failed_at < backoff.attempt_ended_at:
            return chosen
        nodes = self.round_of(backoff)
        if backoff.tried:
            nodes = [node for node in nodes if node not in backoff.tried] or nodes
        if self._preferred in nodes:
            return self._preferred
        return min(nodes, key=lambda node: node.failed_at)

    def plan_retry(
        self, node: Node, error: AttemptError, backoff: Backoff, sent: float, is_urgent: bool
    ) -> float:
        """Handles a recall, an excused timeout or an overload, none of which moves other calls.

        Returns the pause before the next attempt.
        """
        nodes, leaders = self.round_of(backoff), self.leaders
        if error.is_recall:
            if _clock.monotonic() >= sent + _RECALL_SECONDS_MIN:
                backoff.repeat(node)
                return 0
            stays = True
        elif error.is_excused:
            stays = not is_urgent
        else:
            # A follower could only forward the call. But a leader that completes nothing may have
            # been replaced, and a refusal does not name the new one.
            is_completing = node.connections[-1].progress.is_completing()
            stays = node in leaders and (not is_urgent or is_completing)
        if stays:
            return backoff.stay(node, error, len(nodes))
        untried = [each for each in leaders if each is not node and each not in backoff.tried]
        pause = backoff.record([node], error, nodes)
        if untried and not is_urgent:
            backoff.next_node = untried[0]
        return pause

    def record_response(self, node: Node, attempt: int, header: ResponseHeader) -> None:
        """Stays at the node, unless a later attempt has found another one that still works."""
        if attempt > self.newest_attempt:
            if self._events and self._newest_address not in ("", node.address):
                self._events.emit(Event(kind="node_changed", node=node.address))
            self.newest_attempt, self._newest_address = attempt, node.address
        if node.address == self._newest_address or not self._preferred:
            self.prefer(node, header)

    def prefer(self, answered: Node, header: ResponseHeader) -> None:
        self._preferred = self._answering = answered
        self._refresh_until = -math.inf
        address = header.leader.address
        leaders = [n for n in self.all if address in (n.endpoint, n.address)]
        if leaders and answered not in leaders:
            leader = min(leaders, key=lambda node: node.failed_at)
            if leader.failed_at < _clock.monotonic() - _AVOID_SECONDS:
                self._preferred = leader
        # Behind a proxy or a translated port, no address matches.
        if is_from_leader(header):
            leaders.append(answered)
        self.leaders = leaders

    def avoid(self, failed: Node) -> None:
        failed.failed_at = _clock.monotonic()
        if self._preferred is failed:
            self._preferred = None
        if self._answering is failed:
            self._answering = None
        self.refresh()

    def new_node(self, endpoint: str, address: str) -> Node:
        node = Node(endpoint, address, self.credentials, self._connect)
        self._unclosed = [each for each in self._unclosed if not each.has_ended()] + [node]
        return node

    def learn(self, node: Node) -> None:
        """Adds a member that has answered for the cluster."""
        if self.credentials:
            node.use(self.credentials)
        node.is_learned = True
        self.all = [*self.all, node]

    def forget(self, learned: Node) -> None:
        learned.close()
        self._update()

    def reject_if_reused(self, node: Node, header: ResponseHeader, cluster_id: str) -> None:
        """Drops a learned address that has passed to another cluster. That is no conflict."""
        if node.is_learned and header.cluster_id != cluster_id:
            self.forget(node)
            raise AttemptError(f"{node} belongs to another cluster")

    def is_confirmed(self, node: Node) -> bool:
        """Returns whether the address of a node is configured, or in a current answer of DNS."""
        is_listed = node.address in self._addresses[node.endpoint]
        return is_listed and node.endpoint not in self._dns_errors

    def explain(self, error: AttemptError) -> str:
        """Returns the message of an error, and its possible causes if no node has sent it."""
        if not error.unavailable or error.is_from_node or self._is_in_memory:
            return str(error)
        parts = [str(error)]
        dns_errors = self._dns_errors.copy()  # The threads that renew after a stall call this too.
        parts += (f"DNS lookup of {name}: {problem}" for name, problem in dns_errors.items())
        parts.append(
            "check that the cluster runs at the endpoints (FENCEPOST_ENDPOINTS): "
            + ",".join(self._addresses)
        )
        if not self.credentials:
            parts.append("if it requires TLS, set ca (FENCEPOST_CA)")
        return "; ".join(parts)

    def refresh(self) -> None:
        """Looks up the names and reads the credentials, repeatedly until a node answers."""
        self._refresh_until = _clock.monotonic() + _REFRESH_SECONDS
        if self._timer is None:
            self._tick()

    def _tick(self) -> None:
        self._timer = None
        if _clock.monotonic() < self._refresh_until:
            self._timer = asyncio.get_running_loop().call_later(_REFRESH_INTERVAL, self._tick)
            if self.reloader:
                self.reloader.poll_now()
            self._update()
            for name in self._names:
                if name not in self.lookups:
                    self.lookups[name] = asyncio.create_task(self._look_up(name))

    def _use(self, credentials: Credentials) -> None:
        self.credentials = credentials
        for node in self.all:
            node.use(credentials)

    async def _look_up(self, name: str) -> list[Node]:
        loop = asyncio.get_running_loop()
        slow = loop.call_later(_SLOW_SECONDS, self._dns_errors.setdefault, name, "no answer yet")
        try:
            result = await _resolve(name)
        finally:
            slow.cancel()
            del self.lookups[name]
        if isinstance(result, OSError):
            self._dns_errors[name] = result.strerror or str(result)
            return []
        self._dns_errors.pop(name, None)
        self._addresses[name] = result
        return self._update()

    def _update(self) -> list[Node]:
        """Replaces outdated nodes, except one that still answers. Returns the new ones."""
        for node in self.all:
            is_listed = node.is_learned or node.address in self._addresses[node.endpoint]
            if not is_listed and node is not self._answering:
                node.close()
        kept = {(node.endpoint, node.address): node for node in self.all if not node.closed}
        added = [
            self.new_node(endpoint, address)
            for endpoint, addresses in self._addresses.items()
            for address in addresses
            if (endpoint, address) not in kept
        ]
        self.all = [*kept.values(), *added]
        return added


async def addresses_of(endpoint: str) -> list[str] | OSError:
    return [endpoint] if _is_ip(endpoint) else await _resolve(endpoint)


def _is_ip(endpoint: str) -> bool:
    try:
        ip_address(endpoint.rpartition(":")[0].strip("[]"))
    except ValueError:
        return False
    return True


async def _resolve(name: str) -> list[str] | OSError:
    """Returns the addresses of host:port. The threads of `loop.getaddrinfo` would delay an exit."""
    loop = asyncio.get_running_loop()
    results: asyncio.Queue[list[str] | OSError] = asyncio.Queue()
    host, _, port = name.rpartition(":")

    def resolve() -> None:
        result: list[str] | OSError
        try:
            # Bytes bypass the IDNA codec, which has errors of another type.
            found = socket.getaddrinfo(host.encode(), None, type=socket.SOCK_STREAM)
            ips = dict.fromkeys(str(entry[4][0]) for entry in found)
            result = [f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}" for ip in ips]
        except OSError as error:
            result = error
        except Exception as error:
            result = OSError(repr(error))
        with suppress(RuntimeError):  # A lookup can outlast the loop.
            loop.call_soon_threadsafe(results.put_nowait, result)

    try:
        spawn("fencepost-dns", resolve)
    except RuntimeError as error:
        return OSError(str(error))
    return await results.get()
