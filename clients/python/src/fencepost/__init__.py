"""Distributed locks with fencing tokens.

Start with `Client`. The package `fencepost.guard` refuses writes with stale tokens, and
`fencepost.testing` has a cluster in memory.
"""

from ._errors import (
    CallFailedError,
    ClientClosedError,
    FencepostError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    TicketRefusedError,
)
from ._events import Event

# Programs that use only the guards do not load the native module.
lazy from ._client import Client, Inspection, LiveGrant
lazy from ._decorator import current_lease
lazy from ._exclusive_lease import ExclusiveLease
lazy from ._hold import ExclusiveHold, GroupHold, Hold
lazy from ._holders import CurrentHolder, Holders
lazy from ._lease import Lease
lazy from ._lease_group import LeaseGroup

__all__ = [
    "CallFailedError",
    "Client",
    "ClientClosedError",
    "CurrentHolder",
    "Event",
    "ExclusiveHold",
    "ExclusiveLease",
    "FencepostError",
    "GroupHold",
    "Hold",
    "HoldCancelledError",
    "Holders",
    "Inspection",
    "InvalidArgumentError",
    "Lease",
    "LeaseGroup",
    "LeaseLostError",
    "LiveGrant",
    "NotAcquiredError",
    "TicketRefusedError",
    "current_lease",
]
