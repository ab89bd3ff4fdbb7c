"""Deliberate faults, which the conformance suite must detect. Each patches the library."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

import fencepost
from fencepost import _clock, _lease, _node, _shared_hold
from fencepost._budget import Budget
from fencepost._call import Calls
from fencepost._earlier_grants import EarlierGrants
from fencepost._operation import Services
from fencepost._prefix import Listing


def lease_from_response():
    create, extend = _lease.Grant.__init__, _lease.Grant.extend

    def create_now(self, fence, holder, _sent, lease_ms):
        create(self, fence, holder, _clock.now(), lease_ms)

    def extend_now(self, _sent, lease_ms):
        extend(self, _clock.now(), lease_ms)

    _lease.Grant.__init__, _lease.Grant.extend = create_now, extend_now


def no_probe():
    async def never(*_arguments):
        await asyncio.Future()

    _node.Connection._probe = never


def float_token():
    exact = fencepost.Lease.token.fget
    fencepost.Lease.token = property(lambda lease: int(float(exact(lease))))


def read_before_acquire() -> None:
    def reading_early(side: type) -> type:
        class EarlyReader(side):
            async def _take_own_side(self, services: Services) -> _lease.Grant:
                calls = services.calls
                self.early = await super()._read_other_side(calls, lambda: self._read_budget(calls))
                return await super()._take_own_side(services)

            async def _read_other_side(
                self, calls: Calls, budget: Callable[[], Budget], after_token: int = 0
            ) -> Listing:
                early, self.early = self.early, None
                return early or await super()._read_other_side(calls, budget, after_token)

        return EarlyReader

    _shared_hold.SharedHolding = reading_early(_shared_hold.SharedHolding)
    _shared_hold.ExclusiveHolding = reading_early(_shared_hold.ExclusiveHolding)


def wait_for_higher() -> None:
    create = EarlierGrants.__init__

    def create_with_all(self: EarlierGrants, own: _lease.Grant, read: Listing) -> None:
        create(self, own, read)
        self.held = {grant.token.value: grant for grant in read.grants}

    EarlierGrants.__init__ = create_with_all


def only_exclusive_mark() -> None:
    fences = fencepost.ExclusiveLease.fences
    fencepost.ExclusiveLease.fences = lambda lease: fences(lease)[:1]


def one_shared_mark() -> None:
    class FirstSlot(fencepost.Lease):
        @property
        def resource(self) -> str:
            return super().resource.rpartition("/")[0] + "/0"

        def headers(self) -> dict[str, str]:
            return replace(self._grant.fence, resource=self.resource).headers()

    def value(_hold: object, leases: list[fencepost.Lease]) -> fencepost.Lease:
        leases[0].__class__ = FirstSlot
        return leases[0]

    _shared_hold.SharedHold._value = value


def resume_shared() -> None:
    _shared_hold.SharedHold._detaching = fencepost.Hold._detaching


FAULTS = {
    "lease-from-response": lease_from_response,
    "no-probe": no_probe,
    "float-token": float_token,
    "read-before-acquire": read_before_acquire,
    "wait-for-higher": wait_for_higher,
    "only-exclusive-mark": only_exclusive_mark,
    "one-shared-mark": one_shared_mark,
    "resume-shared": resume_shared,
}
