"""The clock of leases. Unlike `time.monotonic`, it continues while the machine is suspended."""

import time
from typing import NamedTuple

_BOOTTIME: int | None = getattr(time, "CLOCK_BOOTTIME", None)


class Instant(NamedTuple):
    monotonic: float
    # Without CLOCK_BOOTTIME, this is the wall clock. A step forward then loses leases, which is
    # safe, and the monotonic clock covers a step back.
    with_suspend: float

    def since(self, earlier: "Instant") -> float:
        return max(self.monotonic - earlier.monotonic, self.with_suspend - earlier.with_suspend)


def now() -> Instant:
    with_suspend = time.time() if _BOOTTIME is None else time.clock_gettime(_BOOTTIME)
    return Instant(time.monotonic(), with_suspend)
