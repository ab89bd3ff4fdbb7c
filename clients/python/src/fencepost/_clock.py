"""The real clocks, also while a test library such as freezegun or time-machine fakes `time`."""

import asyncio
import math
import sys
import time
from collections.abc import Callable
from functools import partial
from types import BuiltinFunctionType
from typing import NamedTuple

_BOOTTIME: int | None = getattr(time, "CLOCK_BOOTTIME", None)


def _real_monotonic() -> Callable[[], float]:
    # freezegun replaces each global of each module that is `time.monotonic`, but not a `partial`.
    if hasattr(time, "clock_gettime"):
        return partial(time.clock_gettime, time.CLOCK_MONOTONIC)
    return partial(getattr(sys.modules.get("freezegun.api"), "real_monotonic", time.monotonic))


# The clock of timeouts and pauses.
monotonic = _real_monotonic()


async def sleep(seconds: float) -> None:
    """Replaces `asyncio.sleep`. Tests mock that, and a mock would turn pauses into busy loops."""
    await asyncio.wait([asyncio.Future[None]()], timeout=seconds)


def is_wall_clock_faked() -> bool:
    # time-machine changes the built-in function itself.
    machine = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    return not isinstance(time.time, BuiltinFunctionType) or bool(
        machine and machine.is_travelling()
    )


class Instant(NamedTuple):
    """A time on the clock of leases, which continues while the machine is suspended."""

    monotonic: float
    # Without CLOCK_BOOTTIME, this is the wall clock. A step forward then loses leases, which is
    # safe, and the monotonic clock covers a step back. `since` ignores NaN.
    with_suspend: float

    def since(self, earlier: Instant) -> float:
        return max(self.monotonic - earlier.monotonic, self.with_suspend - earlier.with_suspend)


def now() -> Instant:
    if _BOOTTIME is not None:
        return Instant(monotonic(), time.clock_gettime(_BOOTTIME))
    return Instant(monotonic(), math.nan if is_wall_clock_faked() else time.time())
