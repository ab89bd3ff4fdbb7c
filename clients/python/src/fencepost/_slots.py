"""A semaphore: the hold of one of several slots, each of which is an ordinary lock.

Waiters queue for a separate lock, which only makes the order fair, so its loss is ignored. A caller
leaves the lowest free slots to the callers ahead of it, one for each. The others are its spare
slots. Clients in all languages follow the same steps.
"""

import asyncio
import secrets
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from . import _clock, _validate
from ._acquisition import Acquisition
from ._call import Calls
from ._cleanup import CleanupJob
from ._errors import CallFailedError, InvalidArgumentError, NotAcquiredError
from ._hold import Hold
from ._holding import Holding, Terms
from ._lease import Grant
from ._limits import Limits
from ._operation import Services
from ._prefix import list_grants
from ._promise import Promise
from ._runtime import ParentClient
from ._slot_watch import POLL_INTERVAL, SlotWatch
from ._threads import warn
from .v1.issuer_pb2 import InspectRequest, ResponseHeader

_SLOTS_MAX = 64
_NAME_CHARS_MAX = _validate.RESOURCE_CHARS_MAX - len("/slots/queue")
_QUEUE_TTL = 5
# Has room for all slots and the queue lock.
_PAGE_SIZE = 100
# How many races a caller may lose before it queues, where it cannot starve.
_ARRIVAL_TRIES = 4
# With more callers of one client for each slot, nearly all would lose the next race too.
_BURST_PER_SLOT = 16
# The shortest pause of a waiter, for each time that the callers ahead of it can fill all slots.
_PAUSE_PER_ROUND = 0.1
# The longest pause of a waiter, for each caller ahead of it.
_PAUSE_PER_CALLER_MAX = 1.0
# How long the end of a hold waits for the cleanup of the queue.
_QUEUE_RELEASE_SECONDS = 1.0


class SlotHold(Hold):
    def __init__(
        self,
        client: ParentClient,
        resource: str,
        slots: int,
        ttl: float | timedelta | None,
        wait: float,
        limits: Limits | None = None,
        owner: str | None = None,
    ) -> None:
        name = _validate.name("resource", resource, _NAME_CHARS_MAX)
        if isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= _SLOTS_MAX:
            reason = f"must be an integer from 1 to {_SLOTS_MAX}, not {slots!r}"
            raise InvalidArgumentError("slots", reason)
        super().__init__(client, name, ttl, wait, limits, owner)
        self._slots = slots

    def _holding(self, terms: Terms) -> Holding:
        return _SlotSearch(self._name, self._slots, terms)


class _SlotSearch(Holding):
    def __init__(self, name: str, slots: int, terms: Terms) -> None:
        super().__init__([name], terms)
        self._name = name
        self._prefix = f"{name}/slots/"
        self._queue = f"{self._prefix}queue"
        resources = [f"{self._prefix}{n}" for n in range(_SLOTS_MAX)]
        self._slots, self._beyond = resources[:slots], resources[slots:]
        self._warned = False
        # From the first page of the last List.
        self._listed = ResponseHeader()
        # The request for the queue lock, which runs beside the search.
        self._turn: asyncio.Task[Grant] | None = None
        # Leaves the queue while the work runs.
        self._queue_cleanup: CleanupJob | None = None

    def clean_up(self, services: Services) -> list[CleanupJob]:
        jobs = super().clean_up(services)
        if (job := self._queue_cleanup) and not job.done.is_done():
            # The caller waits for a copy, which is done with the job or after a short time.
            done: Promise[None] = Promise()
            job.done.listen(lambda: done.set(None))
            asyncio.get_running_loop().call_later(_QUEUE_RELEASE_SECONDS, done.set, None)
            jobs.append(replace(job, done=done))
        return jobs

    async def work(self, services: Services) -> None:
        if self.terms.wait:
            with services.searching.joined(self._name, self):
                await self._try_on_arrival(services)
                if not self._grants:
                    with suppress(NotAcquiredError), services.queued.joined(self._name, self):
                        await self._wait(services)
        else:
            spare, others_wait = await self._spare(services.calls)
            if not others_wait:
                await self._try_slots(spare, services)
        if not self._grants:
            error = NotAcquiredError(self._name, None, message=f"{self._name} has no free slot")
            raise self._with_own_lock(error, services, self._slots)
        self._require_leases()
        self._report_acquired()
        await self._hold()

    async def _try_on_arrival(self, services: Services) -> None:
        """Tries the lowest spare slot, and random ones after it has lost a race."""
        calls = services.calls
        for lost in range(_ARRIVAL_TRIES):
            if len(services.queued.of(self._name)) >= len(self._slots):
                return  # No slot can be spare.
            spare, others_wait = await self._spare(calls)
            if spare and others_wait:
                spare, _ = await self._spare(calls, await self._count_ahead(calls))
            if spare:
                # The longer a call takes, the more callers race for the lowest slot.
                is_race = lost or calls.window.has_queue()
                await self._try_slots([secrets.choice(spare) if is_race else spare[0]], services)
            is_burst = len(services.searching.of(self._name)) > _BURST_PER_SLOT * len(self._slots)
            if self._grants or not spare or is_burst:
                return

    async def _wait(self, services: Services) -> None:
        """After an error or a cancellation, the cleanup of the hold leaves the queue."""
        holder, wait = self.terms.holder, self._remaining_wait()
        limits = Limits(timeout=self._timeout)
        queue = Acquisition(services, self._queue, holder, _QUEUE_TTL, wait, limits)
        turn = self._turn = asyncio.create_task(self._acquire(queue))
        try:
            await self._poll_behind_others(turn, services)
            if not self._grants:
                turn.result()
                await self._poll_as_first(services)
        finally:
            turn.cancel()
            await asyncio.gather(turn, return_exceptions=True)
        if queue in self._parts:
            release = queue.clean_up()
            if self._grants:
                self._queue_cleanup = release
            elif release:
                await release.done.await_within(_QUEUE_RELEASE_SECONDS)
            self._parts.remove(queue)

    async def _poll_behind_others(self, turn: asyncio.Task[Grant], services: Services) -> None:
        """Looks for a spare slot until it has one, or the request for the queue lock has ended."""
        own = services.queued.of(self._name)
        joined, most_ahead, pause = _clock.monotonic(), 1, self._shortest_pause(len(own) - 1)
        while not self._grants:
            await asyncio.wait([turn], timeout=pause)
            if turn.done():
                return
            self._has_begun = False  # Otherwise, polls could starve new holds.
            if (ahead := own.index(self)) < len(self._slots):
                ahead = await self._count_ahead(services.calls)
            spare, _ = await self._spare(services.calls, ahead)
            try:
                await self._try_slots(spare, services)
            except CallFailedError as error:
                # A quota counts both the waiter and the slot. It may have room later.
                if not error._is_limit or error.can_have_had_effect:
                    raise
            most_ahead = max(most_ahead, ahead)
            pause = (_clock.monotonic() - joined) / 2 * ahead / most_ahead
            pause = max(self._shortest_pause(ahead), min(pause, ahead * _PAUSE_PER_CALLER_MAX))

    def _shortest_pause(self, ahead: int) -> float:
        return max(POLL_INTERVAL, ahead // len(self._slots) * _PAUSE_PER_ROUND)

    async def _poll_as_first(self, services: Services) -> None:
        watch: SlotWatch | None = None
        try:
            while not self._grants:
                spare, _ = await self._spare(services.calls)
                await self._try_slots(spare, services)
                if self._grants or not self._remaining_wait():
                    return
                watch = watch or SlotWatch(services, self._prefix, self._slots, self._listed)
                if slot := await watch.next_free(self._remaining_wait()):
                    await self._try_slots([slot], services)
        finally:
            if watch:
                watch.close()

    async def _try_slots(self, slots: list[str], services: Services) -> None:
        """Acquires the first of the slots that is still free, if there is one."""
        for slot in slots:
            with suppress(NotAcquiredError):
                await self._take(services, slot, 0)
                return

    async def _spare(self, calls: Calls, ahead: int = 0) -> tuple[list[str], bool]:
        """Returns the spare slots in ascending order, and whether any caller is ahead.

        The count of the callers ahead must be older than this call.
        """
        if ahead >= len(self._slots):
            return [], True
        held = await self._list(calls)
        free = [slot for slot in self._slots if slot not in held]
        is_first = self._turn and self._turn.done() and not self._turn.exception()
        if is_first or self._queue not in held:
            return free, False
        return free[max(ahead, 1) :], True

    async def _count_ahead(self, calls: Calls) -> int:
        """Counts the holder of the queue lock, and the waiters before this caller."""
        request = InspectRequest(resource=self._queue, holder=self.terms.holder)
        state, _ = await calls.call(lambda: request, self._read_budget(calls))
        return int(state.position or state.queue + 1)

    async def _list(self, calls: Calls) -> set[str]:
        """Returns the held resources below the prefix."""
        grants, self._listed = await list_grants(
            calls, self._prefix, _PAGE_SIZE, lambda: self._read_budget(calls)
        )
        held = {grant.resource for grant in grants}
        if not self._warned and (beyond := held.intersection(self._beyond)):
            self._warned = True
            warn(
                "%s is held, but this client uses %d slots; the largest number is the limit",
                min(beyond),
                len(self._slots),
            )
        return held
