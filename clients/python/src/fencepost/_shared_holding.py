"""The protocol of a shared lock.

A caller takes one ordinary lock, and then waits until the other side has no grant with a lower
token. Tokens rise across all resources, so a read that follows the grant finds all of those. Of two
callers, only the later one waits, so they cannot deadlock.
"""

import asyncio
import math
import secrets
from abc import abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial

from ._acquisition import Acquisition
from ._attempt_error import Code
from ._budget import Budget
from ._call import ATTEMPT_SECONDS, Calls
from ._earlier_grants import EarlierGrants
from ._errors import CallFailedError, LeaseLostError, NotAcquiredError
from ._holding import DEADLOCK_SECONDS, Holding, Terms, deadlocked
from ._lease import Grant
from ._operation import Services
from ._prefix import Listing, list_grants
from ._promise import Promise
from ._renewal import apply_outcomes, renew_request
from ._shared_names import SharedNames
from ._window import Lane
from .v1.issuer_pb2 import InspectRequest

# How many slots a caller tries before it waits for one.
_TRIES = 4
# Has all slots.
_PAGE_SIZE = 256


class _SideHolding(Holding):
    def __init__(self, lock: SharedNames, terms: Terms) -> None:
        super().__init__([lock.name], terms)
        self._lock = lock

    @abstractmethod
    async def _take_own_side(self, services: Services) -> Grant: ...

    @abstractmethod
    async def _read_other_side(
        self, calls: Calls, budget: Callable[[], Budget], after_token: int = 0
    ) -> Listing: ...

    async def work(self, services: Services) -> None:
        while not self._grants:
            try:
                grant = await self._take_own_side(services)
                await _while_held(grant, self._await_turn(services, grant))
            except NotAcquiredError as error:
                message = f"{self._lock.name} is busy: {error}"
                raise NotAcquiredError(self._lock.name, error.holder, message=message) from None
            except LeaseLostError as loss:
                if loss.cause not in ("expired", "not_renewed"):
                    raise
                await self._drop_expired()
                if not self._remaining_wait():
                    raise
        self._report_acquired()
        await self._hold()

    async def _await_turn(self, services: Services, grant: Grant) -> None:
        calls = services.calls
        budget = partial(self._read_budget, calls)
        # The first read need only be as new as the grant, which saves the leader a round trip.
        # The later ones look for ends, which a deposed leader would never show.
        first = await self._read_other_side(calls, budget, after_token=grant.fence.token)
        earlier = EarlierGrants(grant, first)
        if earlier.held and self._remaining_wait():
            read = partial(
                self._read_other_side, calls, lambda: Budget(math.inf, wait=self._waiting)
            )
            with earlier.following(services, self._lock.prefix, read):
                if self._remaining_wait() > DEADLOCK_SECONDS:
                    await earlier.wait(DEADLOCK_SECONDS)
                    if any(self._blocks_holder(g.resource) for g in earlier.held.values()):
                        raise deadlocked(self._busy(services, earlier))
                await earlier.wait(self._remaining_wait())
        if earlier.held:
            raise self._busy(services, earlier)
        if earlier.relies_on_read:  # Only a renewal shows that the grant was not revoked.
            request, timeout = renew_request([grant]), min(ATTEMPT_SECONDS, grant.ttl / 6)
            reply = await calls.call_in_lane(
                Lane.IMMEDIATE, lambda: request, budget(), attempt_timeout=timeout
            )
            apply_outcomes([grant], reply.response, reply.sent)

    def _busy(self, services: Services, earlier: EarlierGrants) -> NotAcquiredError:
        first = earlier.held[min(earlier.held)]
        error = NotAcquiredError(first.resource, first.holder or None)
        return self._with_own_lock(error, services, [g.resource for g in earlier.held.values()])

    def _blocks_holder(self, resource: str) -> bool:
        marks = self._lock.resources() if resource == self._lock.exclusive else [resource]
        return any(map(super()._blocks_holder, marks))

    async def _drop_expired(self) -> None:
        """Releases the grant, which the cluster may still have, before the next request."""
        (part,) = self._parts
        self._grants.clear()
        if release := part.clean_up():
            await release.done.await_within(self._remaining_wait())
            if release.eviction:
                raise release.eviction.error(part.resource)
        if self._remaining_wait():  # Otherwise, the end of the hold waits for the release.
            self._parts.clear()

    async def _queue_for(self, services: Services, resource: str, wait: float) -> Grant:
        with self._naming_the_rule("hold"):
            return await self._take(services, resource, wait)

    async def _list_slots(
        self, calls: Calls, budget: Callable[[], Budget], after_token: int = 0
    ) -> Listing:
        with self._naming_the_rule("read"):
            grants, header = await list_grants(
                calls, self._lock.slot_prefix, _PAGE_SIZE, budget, after_token
            )
        slots = set(self._lock.slots)
        return Listing([grant for grant in grants if grant.resource in slots], header)

    @contextmanager
    def _naming_the_rule(self, right: str) -> Iterator[None]:
        """The node suggests only the resource of one call, such as a random slot."""
        try:
            yield
        except CallFailedError as error:
            if error.code != Code.PERMISSION_DENIED.value[0]:
                raise
            advice = f'a shared lock needs {right} = ["{self._lock.prefix}"] in the caller\'s rules'
            raise CallFailedError(f"{error}; {advice}", error.code) from None


class SharedHolding(_SideHolding):
    async def _take_own_side(self, services: Services) -> Grant:
        slots = free = self._lock.slots
        budget = partial(self._read_budget, services.calls)
        for tries in range(1, _TRIES + 1):
            slot = secrets.choice(free)
            try:
                return await self._try(services, slot)
            except NotAcquiredError as error:
                refusal, held = error, {slot}
            if tries < _TRIES:
                listing = await self._list_slots(services.calls, budget)
                free, held = slots, {grant.resource for grant in listing.grants}
            if not (free := [each for each in free if each not in held]):
                break
        if not (wait := self._remaining_wait()):
            raise refusal
        return await self._queue_for(services, secrets.choice(free or slots), wait)

    async def _try(self, services: Services, slot: str) -> Grant:
        terms = self.terms
        part = Acquisition(services, slot, terms.holder, terms.ttl, 0, terms.limits)
        # Like a waiting request, it outlasts an outage until the wait ends.
        part.budget = Budget(self._remaining_wait() + part.timeout)
        with self._naming_the_rule("hold"):
            return self._keep(await self._acquire(part))

    async def _read_other_side(
        self, calls: Calls, budget: Callable[[], Budget], after_token: int = 0
    ) -> Listing:
        request = InspectRequest(resource=self._lock.exclusive, after_token=after_token)
        with self._naming_the_rule("read"):
            state, _ = await calls.call(lambda: request, budget())
        return Listing([state.grant] if state.HasField("grant") else [], state.header)


class ExclusiveHolding(_SideHolding):
    async def _take_own_side(self, services: Services) -> Grant:
        return await self._queue_for(services, self._lock.exclusive, self._remaining_wait())

    async def _read_other_side(
        self, calls: Calls, budget: Callable[[], Budget], after_token: int = 0
    ) -> Listing:
        return await self._list_slots(calls, budget, after_token)


async def _while_held(grant: Grant, work: Coroutine[object, None, None]) -> None:
    """Runs `work`, and then checks the lease. A loss cancels it immediately."""
    ended: Promise[None] = Promise()
    task = asyncio.create_task(work)
    try:
        task.add_done_callback(lambda _: ended.set(None))
        grant.listen(lambda _: ended.set(None))
        await ended.await_done()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    if loss := grant.loss():
        raise loss
    task.result()
