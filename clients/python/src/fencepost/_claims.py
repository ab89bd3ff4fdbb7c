"""Sends the first renewals of grants, which show the cluster that their waiters are alive.

A grant from the queue lasts 2 s. If thousands arrive at once, a call for each would take longer
than that, and would fill the connection that the regular renewals need. So they share calls.
"""

import asyncio
from typing import NamedTuple

from . import _clock
from ._budget import Budget
from ._call import Calls, Reply, out_of_time
from ._errors import CallFailedError
from ._lease import Grant
from ._renewal import BATCH_MAX, renew_request
from ._window import Lane
from .v1 import issuer_pb2 as pb

# The 2 s must suffice for an attempt at each node.
_ATTEMPT_SECONDS = 0.5
# While so many claims have their own calls, further ones are sent in batches.
_SINGLE_MAX = 16


class _Batch(NamedTuple):
    grants: list[Grant]
    sending: asyncio.Task[Reply | None]


class Claims:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._single = 0
        self._unsent: _Batch | None = None

    async def send(self, grant: Grant, budget: Budget) -> tuple[pb.RenewOutcome, _clock.Instant]:
        """Returns the outcome of a renewal, and when the answered attempt was sent."""
        if self._single >= _SINGLE_MAX:
            grants, sending = self._batch()
            index = len(grants)
            grants.append(grant)
            await asyncio.wait([sending], timeout=budget.remaining())
            if sending.done() and (reply := sending.result()):
                return reply.response.outcomes[index], reply.sent
            if budget.remaining() <= 0:
                raise out_of_time(f"no grant of {grant.fence.resource} was confirmed in time")
        # After a batch has failed, each claim finds out whether the error is its own.
        self._single += 1
        try:
            response, sent = await self._renew([grant], budget)
        finally:
            self._single -= 1
        return response.outcomes[0], sent

    def _batch(self) -> _Batch:
        """Returns a batch that has room, and is sent in the next iteration of the loop."""
        if not self._unsent or len(self._unsent.grants) == BATCH_MAX:
            grants: list[Grant] = []
            self._unsent = _Batch(grants, asyncio.create_task(self._send_batch(grants)))
        return self._unsent

    async def _send_batch(self, grants: list[Grant]) -> Reply | None:
        self._unsent = None
        try:
            return await self._renew(grants, Budget(self._calls.timeout))
        except CallFailedError:
            return None

    async def _renew(self, grants: list[Grant], budget: Budget) -> Reply:
        request = renew_request(grants)
        return await self._calls.call_in_lane(
            Lane.IMMEDIATE, lambda: request, budget, attempt_timeout=_ATTEMPT_SECONDS
        )
