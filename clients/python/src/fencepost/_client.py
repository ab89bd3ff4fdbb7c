"""The public client. It checks arguments, and waits for the Rust client."""

import math
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal, NoReturn, overload

from . import _settings, _terms, _validate, _waiting
from ._core import Call, Core, Settings
from ._decorator import decorate
from ._errors import InvalidArgumentError
from ._events import Listener
from ._hold import ExclusiveHold, GroupHold, Hold
from ._holders import Holders
from ._runtime import Runtime
from ._settings import File
from ._terms import Duration
from ._waiting import aresult, finished, result
from .guard._errors import MissingIssuerError
from .guard._marks import Token, to_fence


@dataclass(frozen=True, kw_only=True)
class LiveGrant:
    """A lock that was held when `Client.list` read it."""

    resource: str
    holder: str
    token: int


@dataclass(frozen=True, kw_only=True)
class Inspection:
    """The state of a resource. `token` and `holder` are None if it is free."""

    token: int | None
    holder: str | None
    waiters: int


class Client:
    """A client of one cluster. Threads and event loops can share it. It connects at first use.

    An omitted argument is read from its variable, such as FENCEPOST_ENDPOINTS or FENCEPOST_CA.
    The client uses changed files of credentials within 20 s.

    Args:
        endpoints: All nodes, as a list or as "host:port,host:port". The default is those of
            `fencepost dev`.
        timeout: How long a call may take with all retries, without its wait. The default is 10 s.
            In a burst, calls wait in the client's queue. While the cluster completes the calls
            ahead, the time in that queue postpones a call's deadline.
        cluster_id: The only cluster to accept. The first call then waits for no far or dead node.
        holder: The start of holder names, by default user@host:pid. Each hold adds a random end.
        ca: A PEM file with the CAs of the cluster. It turns on TLS.
        cert: A PEM file with the certificate of this client.
        key: A PEM file with the private key of that certificate.
        access_token_file: A file with the access token of this client.
        listener: Gets each `Event`, in order and in a separate thread. It must not be async.
        follow_members: Whether to use members that are not among the endpoints, such as new
            machines. The default is true. Behind a proxy or a published port, it has no effect.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        timeout: float | timedelta | None = None,
        cluster_id: str | None = None,
        holder: str | None = None,
        ca: File | None = None,
        cert: File | None = None,
        key: File | None = None,
        access_token_file: File | None = None,
        listener: Listener | None = None,
        follow_members: bool | None = None,
    ) -> None:
        ca, certificate, access_token_file = _settings.credentials(ca, cert, key, access_token_file)
        remote = _settings.Remote(
            _settings.endpoints(endpoints, has_ca=ca is not None),
            _settings.cluster_id(cluster_id),
            _settings.switch("follow_members", follow_members, default=True),
            _settings.switch("single_calls", None, default=False),
            ca,
            certificate,
            access_token_file,
        )
        settings = Settings(remote, _settings.timeout(timeout))
        self._open(lambda: settings, _settings.holder(holder), listener)

    def _open(
        self, settings: Callable[[], Settings], holder: str | None, listener: Listener | None
    ) -> None:
        _validate.sync_function("listener", listener)
        self._runtime = Runtime(settings, holder, listener)

    def hold(
        self,
        resource: str,
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | None = None,
    ) -> Hold:
        """Holds a lock during a `with` or `async with` block, and renews its lease.

        Args:
            resource: What to lock: a name of 1 to 160 characters.
            ttl: The seconds that the lease lasts without a renewal: 0.1 to 86,400. The default is
                30, or a shorter `at_most`, but at least 2.
            wait: The seconds to wait in the queue if the lock is not free: up to 86,400.
            at_least: The seconds that the lock stays held after the block has started, even if it
                ends earlier or the process crashes: 0.1 to 86,400. It raises a lower `ttl`.
                A failure releases the lock, so that a retry can run: a lost lease,
                `Lease.mark_failed`, or any exception other than an exit with code 0. That includes
                a cancellation and an interrupt.
            keep_after_failure: Apply `at_least` after a failure too, if the job must never repeat.
            release_on_mark_failed: Your promise to call `Lease.mark_failed` after a failure. With
                `at_least`, `Hold.acquire` needs this or `keep_after_failure`. Blocks need neither.
            at_most: The seconds after which the lease is lost. The lock is released 0.1 s later,
                even if the block still runs. `Lease.move_at_most` moves this limit.
            timeout: Replaces the client's `timeout` for this hold. In an outage, entering fails
                after `wait` plus this time.
            owner: A name such as a job id, by which `ticket_of` finds the lock: 1 to 44 characters,
                without a slash. Two holds with one owner still exclude each other.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, owner
        )
        return Hold(self._runtime, _terms.lock(resource), terms, _wait(wait))

    def hold_slot(
        self,
        resource: str,
        slots: int,
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | None = None,
    ) -> Hold:
        """Like `hold`, but for a semaphore: at most `slots` blocks (1 to 64) run at once.

        The lease is that of one slot, such as "reports/slots/0" for the resource "reports", whose
        name has at most 148 characters. Waiters are served in order, but a caller can pass them
        while there is a free slot for each. A token fences only the earlier holders of its slot,
        so each slot needs its own mark in a guard.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, owner
        )
        return Hold(self._runtime, _terms.semaphore(resource, slots), terms, _wait(wait))

    def hold_all(
        self,
        resources: Iterable[str],
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | None = None,
    ) -> GroupHold:
        """Like `hold`, but for 1 to 64 resources. The block gets a `LeaseGroup`.

        It ignores duplicates, and waits for the locks in sorted order, so that two calls cannot
        deadlock. They share one wait, during which the earlier locks are held.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, owner
        )
        return GroupHold(self._runtime, _terms.group(resources), terms, _wait(wait))

    def hold_shared(
        self,
        resource: str,
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: None = None,
        keep_after_failure: Literal[False] = False,
        release_on_mark_failed: Literal[False] = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: None = None,
    ) -> Hold:
        """Like `hold`, but up to 256 blocks run at once, and none beside one of `hold_exclusive`.

        The lease is that of one slot, such as "catalog/shared/17" for the resource "catalog", whose
        name has at most 149 characters. While it is in use, the cluster refuses `hold("catalog")`.
        Only a fenced transaction refuses the stale holders of both sides.

        A caller waits for an exclusive one that came earlier, so do not nest holds of one name.
        Entering raises `LeaseLostError` if the lease is lost during that wait, but starts again
        after an expiry. `at_least`, `owner` and `detach` are refused.
        """
        if at_least is not None:
            reason = (
                "cannot be used with a shared hold: other shared holders can start at any time,"
                " so a minimum hold cannot stop the job from running again; put the minimum hold"
                " on a separate plain lock, and take the shared side inside it"
            )
            raise InvalidArgumentError("at_least", reason)
        terms = _terms.terms(
            ttl, None, keep_after_failure, release_on_mark_failed, at_most, timeout, None
        )
        target = _terms.shared_lock("shared", resource, owner)
        return Hold(self._runtime, target, terms, _wait(wait))

    def hold_exclusive(
        self,
        resource: str,
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: None = None,
    ) -> ExclusiveHold:
        """The other side of `hold_shared`: the block runs alone, and gets an `ExclusiveLease`.

        It waits for the earlier holders of both sides, and for shared callers that arrive while it
        queues behind another exclusive one. Later callers wait for it. A database refuses the
        earlier holders once this one has committed a fenced transaction there.

        Avoid `at_least`, which blocks all shared holders for that time, even if this process dies
        while it waits. Give it to a separate `hold`, and take the exclusive side inside that.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, None
        )
        target = _terms.shared_lock("exclusive", resource, owner)
        return ExclusiveHold(self._runtime, target, terms, _wait(wait))

    def elect(
        self,
        resource: str,
        *,
        ttl: Duration | None = None,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | None = None,
    ) -> Hold:
        """Like `hold`, but waits without a limit, also through outages. The block is the term.

        During an outage, the listener gets "not_acquired" as "unavailable" after each `timeout`.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, owner
        )
        return Hold(self._runtime, _terms.lock(resource), terms, math.inf)

    def resume(
        self,
        ticket: str,
        *,
        ttl: Duration | None = None,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
    ) -> Hold:
        """Like `hold`, but takes over the lock of a ticket from `Lease.detach`, with a new token.

        Of all who resume one ticket, at most one enters. The others get `TicketRefusedError`, as
        for a ticket that has expired or was released. After `CallFailedError` or a cancellation,
        the ticket may be used up. With access control, use the same caller as the sender.
        """
        terms = _terms.terms(
            ttl, at_least, keep_after_failure, release_on_mark_failed, at_most, timeout, None
        )
        return Hold(self._runtime, _terms.ticket(ticket), terms, 0)

    def release_ticket(self, ticket: str) -> bool:
        """Releases the lock of a ticket, for example if its task could not be queued.

        Returns whether this call or an earlier one has released it. It does nothing to a ticket
        that was resumed or has expired.
        """
        _waiting.wait(call := self._core_for(ticket).release_ticket(ticket))
        return call.result()

    async def arelease_ticket(self, ticket: str) -> bool:
        """`release_ticket` for asyncio. A cancelled call continues in the background."""
        await finished(call := self._core_for(ticket).release_ticket(ticket))
        return call.result()

    def renew_ticket(self, ticket: str) -> None:
        """Keeps a ticket valid for another `keep` from now. It is safe to repeat.

        It raises `TicketRefusedError` as `resume` does. A failure never releases the lock.
        """
        _waiting.wait(call := self._core_for(ticket).renew_ticket(ticket))
        call.result()

    async def arenew_ticket(self, ticket: str) -> None:
        """`renew_ticket` for asyncio. A cancelled call continues in the background."""
        await finished(call := self._core_for(ticket).renew_ticket(ticket))
        call.result()

    def ticket_of(self, resource: str, owner: str) -> str | None:
        """Returns a ticket for the lock if its hold had this `owner`, and otherwise None.

        Use it for recovery, renewal and release. It also finds the lock of a running worker, and
        to resume or release that ticket evicts the worker. Use a new owner for each job, or a
        repeated release can free the lock of a later one. For a semaphore, name the slot.
        """
        return result(self._ticket_of(resource, owner))

    async def aticket_of(self, resource: str, owner: str) -> str | None:
        """`ticket_of` for asyncio."""
        return await aresult(self._ticket_of(resource, owner))

    @overload
    def locked[**P, R](
        self,
        resource: str | Callable[..., str],
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | Callable[..., str] | None = None,
        skip_if_busy: Literal[False] = False,
    ) -> Callable[[Callable[P, R]], Callable[P, R]]: ...

    @overload
    def locked[**P](
        self,
        resource: str | Callable[..., str],
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | Callable[..., str] | None = None,
        skip_if_busy: bool,
    ) -> Callable[[Callable[P, Any]], Callable[P, Any]]: ...

    def locked(
        self,
        resource: str | Callable[..., str],
        *,
        ttl: Duration | None = None,
        wait: Duration = 0,
        at_least: Duration | None = None,
        keep_after_failure: bool = False,
        release_on_mark_failed: bool = False,
        at_most: Duration | None = None,
        timeout: Duration | None = None,
        owner: str | Callable[..., str] | None = None,
        skip_if_busy: bool = False,
    ) -> Callable[[Any], Any]:
        """Returns a decorator that runs each call of a function, sync or async, in a new `hold`.

        The function gets its lease from `fencepost.current_lease()`.

        Args:
            resource: What to lock, or a function that gets the arguments of a call and returns it.
            owner: As for `hold`, or such a function.
            skip_if_busy: Return None instead of raising `NotAcquiredError` for this lock. The error
                of a hold inside the function is still raised, and so is that of an outage.
        """

        def hold(name: str, owner: str | None) -> Hold:
            return self.hold(
                name,
                ttl=ttl,
                wait=wait,
                at_least=at_least,
                keep_after_failure=keep_after_failure,
                release_on_mark_failed=release_on_mark_failed,
                at_most=at_most,
                timeout=timeout,
                owner=owner,
            )

        def new_hold(*args: Any, **kwargs: Any) -> Hold:
            return hold(
                resource(*args, **kwargs) if callable(resource) else resource,
                owner(*args, **kwargs) if callable(owner) else owner,
            )

        def decorator(*args: Any, **kwargs: Any) -> Any:
            sample._is_unused = False
            # A bare `@client.locked` takes the function for the resource, and its call ends here.
            if kwargs or len(args) != 1 or (callable(resource) and not callable(args[0])):
                reason = 'write @client.locked("name") above the function'
                raise InvalidArgumentError("resource", reason)
            return decorate(args[0], new_hold, skip_if_busy)

        # Invalid arguments fail now, not at the first call. This also warns of an unused decorator.
        sample = hold(
            "a computed resource" if callable(resource) else resource,
            None if callable(owner) else owner,
        )
        return decorator

    def holders(self, resource: str) -> Holders:
        """Iterates over the holders of a resource: the current one, and then each change.

        It yields a `CurrentHolder`, or None if the resource is free. It never goes back in time,
        and a slow reader gets only the last change. After its first value, it outlasts outages.
        """
        return Holders(self._runtime, _validate.name("resource", resource))

    def inspect(self, resource: str) -> Inspection:
        """Returns who holds a resource. This may change before the caller uses it."""
        token, holder, waiters = result(self._inspect(resource))
        return Inspection(token=token, holder=holder, waiters=waiters)

    async def ainspect(self, resource: str) -> Inspection:
        """`inspect` for asyncio."""
        token, holder, waiters = await aresult(self._inspect(resource))
        return Inspection(token=token, holder=holder, waiters=waiters)

    def list(self, prefix: str) -> Iterator[LiveGrant]:
        """Iterates over the held locks whose names begin with `prefix`, sorted by name.

        It reads a page only when the loop needs it, so the loop can raise `CallFailedError`. The
        result is no snapshot: a lock that is acquired or released meanwhile may or may not appear.

        Args:
            prefix: Up to 160 characters. An empty prefix lists all locks.
        """

        def grants(page_token: str | None = None) -> Iterator[LiveGrant]:
            while True:
                page, page_token = result(self._runtime.core().list_page(prefix, page_token))
                for resource, holder, token in page:
                    yield LiveGrant(resource=resource, holder=holder, token=token)
                if page_token is None:
                    return

        _validate.prefix(prefix)
        return grants()

    def alist(self, prefix: str) -> AsyncIterator[LiveGrant]:
        """`list` for `async for`."""

        async def grants(page_token: str | None = None) -> AsyncIterator[LiveGrant]:
            while True:
                page, page_token = await aresult(self._runtime.core().list_page(prefix, page_token))
                for resource, holder, token in page:
                    yield LiveGrant(resource=resource, holder=holder, token=token)
                if page_token is None:
                    return

        _validate.prefix(prefix)
        return grants()

    def admit(self, token: Token, *, once: bool = False) -> None:
        """Presents a lease or a `Fence` to the cluster's guard register, which raises its mark.

        Use it only for a resource that cannot store a mark: a newer holder can write between this
        call and your write. Do not write after any error.

        Args:
            once: Admit each token only once. Use the same value in all calls for a resource. A
                lost response is then not retried, because the call may have used up the token.

        Raises:
            StaleTokenError: A newer token was admitted or, with `once`, this one.
            ForeignTokenError: The token is of another issuer.
            CallFailedError: The call has failed, or the cluster has never issued the token.
        """
        result(self._admit(token, once))

    async def aadmit(self, token: Token, *, once: bool = False) -> None:
        """`admit` for asyncio. A cancelled call may have raised the mark."""
        await aresult(self._admit(token, once))

    def close(self) -> None:
        """Withdraws all requests, and stops running work: blocks, and holds from `acquire`.

        The work sees its lease as lost, with the cause "closed". The client renews it and waits for
        the end of the block, or for `release`, for at most `timeout`. If the work still runs then,
        its lock expires. It does not wait for the holds of its own caller, or of the tasks of an
        event loop that it blocks. Their locks are released if they end within that time.

        The minimum holds of finished jobs stay. It waits for as long as the cluster completes its
        releases. After about `timeout` without a response, it gives up, and logs what is left.
        """
        if call := self._runtime.close(blocks_thread=True):
            _waiting.wait(call)

    async def aclose(self) -> None:
        """`close` for asyncio."""
        if call := self._runtime.close(blocks_thread=False):
            await finished(call)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __copy__(self) -> Client:
        return self

    def __deepcopy__(self, _: object) -> Client:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a Client cannot be pickled; create one in the other process")

    def _core_for(self, ticket: str) -> Core:
        """Refuses a damaged ticket before the client starts."""
        _terms.ticket(ticket)
        return self._runtime.core()

    def _ticket_of(self, resource: str, owner: str) -> Call[str | None]:
        arguments = _validate.name("resource", resource), _validate.owner(owner)
        return self._runtime.core().ticket_of(*arguments)

    def _inspect(self, resource: str) -> Call[tuple[int | None, str | None, int]]:
        _validate.name("resource", resource)
        return self._runtime.core().inspect(resource)

    def _admit(self, token: Token, once: bool) -> Call[object]:
        fence = to_fence(token, "token")
        if fence.issuer is None:
            raise MissingIssuerError("issuer", "the token has none, and the register needs it")
        if not isinstance(once, bool):
            raise InvalidArgumentError("once", f"must be a bool, not {type(once).__name__}")
        return self._runtime.core().admit(fence.token, fence.resource, fence.issuer, once)


def _wait(wait: Duration) -> float:
    return _validate.seconds("wait", wait, 0)
