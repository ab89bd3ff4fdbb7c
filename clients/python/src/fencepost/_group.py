"""The hold of several resources.

A caller waits only while it holds a prefix of its sorted list, so holds cannot deadlock.
"""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import timedelta
from typing import NoReturn

from . import _validate
from ._acquisition import Acquisition
from ._budget import Budget
from ._call import out_of_time
from ._cleanup import CleanupJob
from ._errors import CallFailedError, InvalidArgumentError, LeaseLostError, NotAcquiredError
from ._hold import BaseHold
from ._holding import Holding, Terms, incomplete
from ._lease import Grant, Lease
from ._lease_group import LeaseGroup
from ._limits import Duration, Limits
from ._operation import Services
from ._promise import Promise
from ._runtime import ParentClient

_RESOURCES_MAX = 64


class GroupHold(BaseHold[LeaseGroup]):
    """Like `Hold`, but entering returns a `LeaseGroup`. `Client.hold_all` creates it.

    If a lock is not acquired, or is lost before the block starts, entering releases the others and
    raises `NotAcquiredError`.
    """

    def __init__(
        self,
        client: ParentClient,
        resources: Iterable[str],
        ttl: float | timedelta | None,
        wait: float,
        limits: Limits | None = None,
        owner: str | None = None,
    ) -> None:
        if isinstance(resources, str | bytes) or not isinstance(resources, Iterable):
            reason = f"must be a list of names, not {type(resources).__name__}"
            raise InvalidArgumentError("resources", reason)
        # The order of code points is that of UTF-8 bytes, which clients in all languages use.
        self._resources = sorted({_validate.name("resource", name) for name in resources})
        if not 1 <= len(self._resources) <= _RESOURCES_MAX:
            reason = f"must be 1 to {_RESOURCES_MAX} different names, not {len(self._resources)}"
            raise InvalidArgumentError("resources", reason)
        super().__init__(client, ", ".join(self._resources), ttl, wait, limits, owner)

    def _holding(self, terms: Terms) -> Holding:
        return _GroupHolding(self._resources, terms)

    def _value(self, leases: list[Lease]) -> LeaseGroup:
        return LeaseGroup(leases)

    def _detaching(self, keep: Duration) -> NoReturn:
        reason = "the locks of `hold_all` cannot be detached, because each would be resumed alone"
        raise InvalidArgumentError("lease", reason)


class _GroupHolding(Holding):
    def clean_up(self, services: Services) -> list[CleanupJob]:
        jobs, limits = super().clean_up(services), self.terms.limits
        if not (jobs and limits.has_finished and limits.at_least) or limits.keep_after_failure:
            return jobs
        # A last renewal can reveal a loss. Then the job has failed, and the others must not stay.
        done: Promise[None] = Promise()

        def follow_up() -> None:
            if limits.at_least and self.eviction():
                limits.at_least = 0
                for job in [job for job in jobs if not job.eviction]:
                    jobs.append(release := CleanupJob(job.request, job.token, limits))
                    release.done.listen(follow_up)
                    services.cleanup.add(release)
            if all(job.done.is_done() for job in jobs):
                done.set(None)

        for job in jobs.copy():
            job.done.listen(follow_up)
        return [replace(jobs[0], done=done)]

    async def work(self, services: Services) -> None:
        loop = asyncio.get_running_loop()

        def give_up(loss: LeaseLostError) -> None:
            if not self.result.is_done():
                self.stop(incomplete(loss.resource, loss))

        def on_lost(loss: LeaseLostError) -> None:
            # A closing client ends the leases just before it stops this operation, and its reason
            # must come first.
            if not self.result.is_done():
                loop.call_soon_threadsafe(give_up, loss)

        def accept(grant: Grant) -> None:
            self._report_acquired()
            grant.listen(on_lost)

        accept(await self._take(services, self._names[0], self._remaining_wait()))
        # Without a wait, two overlapping holds could both fail at each other's tries.
        if len(self._names) > 2 and self._remaining_wait():
            await self._try_others(services, accept)
        for resource in self._names[len(self._grants) :]:
            accept(await self._take(services, resource, self._remaining_wait()))
        self._require_leases()
        await self._hold()

    async def _try_others(self, services: Services, accept: Callable[[Grant], None]) -> None:
        """Tries all other resources at once, and keeps those before the first that is refused."""
        terms = self.terms
        parts = [
            Acquisition(services, resource, terms.holder, terms.ttl, 0, terms.limits)
            for resource in self._names[1:]
        ]
        outcomes = await asyncio.gather(*map(self._try, parts), return_exceptions=True)
        surplus, has_gap = [], False
        for part, outcome in zip(parts, outcomes, strict=True):
            if isinstance(outcome, BaseException):
                raise outcome
            if outcome is None:
                has_gap = True
            elif has_gap:
                surplus.append(part)
            else:
                accept(self._keep(outcome))
        await self._give_back(surplus)

    async def _try(self, part: Acquisition) -> Grant | None:
        # Like a waiting request, it outlasts an outage until the wait ends.
        part.budget = Budget(self._remaining_wait() + part.timeout)
        try:
            return await self._acquire(part)
        except NotAcquiredError:
            return None
        except CallFailedError as error:
            # A later resource may have used up the quota, which may also have room after a wait.
            if error._is_limit and not error.can_have_had_effect:
                return None
            raise

    async def _give_back(self, parts: list[Acquisition]) -> None:
        """Releases locks, and waits for that. Their minimum hold has not begun."""
        releases = {part: job for part in parts if (job := part.clean_up())}
        for part, job in releases.items():
            await job.done.await_within(part.budget.remaining())
            if job.was_given_up or not job.done.is_done():
                raise out_of_time(f"the release of {part.resource} is unconfirmed: {job.failure}")
            self._parts.remove(part)
