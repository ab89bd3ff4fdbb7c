"""Distributed locks with fencing tokens.

Start with `Client`. The package `fencepost.guard` refuses writes with stale tokens, and
`fencepost.testing` has a cluster in memory.
"""

from typing import TYPE_CHECKING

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
from ._exclusive_lease import ExclusiveLease
from ._lease import Lease
from ._lease_group import LeaseGroup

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

if TYPE_CHECKING:
    from ._client import Client, Inspection
    from ._decorator import current_lease
    from ._group import GroupHold
    from ._hold import Hold
    from ._holders import CurrentHolder, Holders
    from ._live_grants import LiveGrant
    from ._shared_hold import ExclusiveHold
else:

    def __getattr__(name):
        # Programs that use only the guards do not load gRPC.
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        try:
            from . import _client
        except Exception as error:
            # Versions of protobuf that do not fit raise errors of several types.
            error_type = type(error) if isinstance(error, ImportError) else ImportError
            raise error_type(
                f"the client cannot be loaded: {error}; run `pip check`, and install matching"
                " versions of grpcio, protobuf and googleapis-common-protos"
            ) from error
        return getattr(_client, name)

    def __dir__():
        return [*{*globals(), *__all__}]
