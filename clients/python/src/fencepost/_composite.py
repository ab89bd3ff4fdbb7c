"""The base of holds that consist of several acquisitions."""

import asyncio
import time

from ._acquire import Acquisition, Holding
from ._cluster import Cluster
from ._errors import HoldCancelledError, LeaseLostError, NotAcquiredError
from ._lease import Grant
from ._renewer import Renewer


class Composite(Holding):
    """Runs acquisitions that share a holder name and one wait. Its cleanup stops them all."""

    def __init__(self, holder: str, ttl: float, wait: float) -> None:
        super().__init__()
        self._holder = holder
        self._ttl = ttl
        self._wait_end = time.monotonic() + wait
        self._running: dict[Acquisition, asyncio.Task[None]] = {}
        # The parts whose grants are for the caller.
        self._held: dict[Acquisition, Grant] = {}

    def _remaining_wait(self) -> float:
        return max(0, self._wait_end - time.monotonic())

    async def _acquire(self, part: Acquisition, cluster: Cluster, renewer: Renewer) -> Grant:
        """Returns the grant of `part`, which is renewed until `part` is stopped."""
        task = self._running[part] = asyncio.create_task(part.run(cluster, renewer))
        task.add_done_callback(lambda _: self._running.pop(part))
        (grant,) = await asyncio.wrap_future(part.result)
        return grant

    async def _hold(self) -> None:
        """Passes the grants to the caller, unless one is lost already. Ends by cancellation."""
        grants = list(self._held.values())
        for grant in grants:
            if loss := grant.loss():
                self._give_up(loss)
        if self._stopped_by is None:
            self.result.set_result(grants)
        await asyncio.Future()

    def _give_up(self, loss: LeaseLostError) -> None:
        """Ends the hold as not acquired, unless the caller has its grants."""
        if not self.result.done():
            message = f"{loss}; this happened before the hold was complete"
            self.stop(NotAcquiredError(loss.resource, None, message=message))

    async def _release(self, parts: list[Acquisition], timeout: float | None = None) -> None:
        """Withdraws or releases concurrently. This continues after the timeout."""
        for part in parts:
            part.stop(HoldCancelledError())
        if tasks := [self._running[part] for part in parts if part in self._running]:
            await asyncio.wait(tasks, timeout=timeout)

    async def clean_up(self, cluster: Cluster) -> None:
        await self._release(list(self._running))
        self.revocation = next(filter(None, (part.revocation for part in self._held)), None)
