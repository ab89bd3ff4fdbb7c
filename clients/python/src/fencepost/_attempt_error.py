"""The error of one attempt, and what it means for the next."""

from collections.abc import Mapping

import grpc

from ._jitter import uniform

Code = grpc.StatusCode

# Streams that were reset, proxies, and other servers at an outdated address give these codes.
_TRANSPORT_CODES = (
    Code.CANCELLED,
    Code.INTERNAL,
    Code.UNKNOWN,
    Code.UNIMPLEMENTED,
    Code.RESOURCE_EXHAUSTED,
)
_ACCESS_CODES = (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED)


class AttemptError(Exception):
    """One attempt failed. `info` has the metadata and the reason of a node's ErrorInfo."""

    def __init__(
        self,
        message: str,
        code: Code = Code.UNAVAILABLE,
        info: Mapping[str, str] | None = None,
        *,
        was_sent: bool = True,
        had_old_credentials: bool = False,
        had_old_connection: bool = False,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.is_from_node = info is not None
        reason = (info or {}).get("reason")
        self.is_limit = reason == "LIMIT"
        # Another service at the address refuses an unknown method without reading the request.
        was_read = was_sent and (info is not None or code is not Code.UNIMPLEMENTED)
        self.can_have_had_effect = was_read and (info or {}).get("effect") != "none"
        transport = info is None and code in _TRANSPORT_CODES
        self.unavailable = transport or code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
        # A node may notice the deadline first, and cancel the call.
        self.timed_out = code in (Code.DEADLINE_EXCEEDED, Code.CANCELLED)
        # Whether it timed out while the node completed other calls.
        self.is_excused = False
        delay = (info or {}).get("retry_after_ms", "")
        self.retry_after = int(delay) / 1000 if delay.isdecimal() else 0.0
        # A node ends open calls when their credentials are removed from its access file.
        self.is_outdated = had_old_connection or (had_old_credentials and code in _ACCESS_CODES)
        is_throttled = code is Code.RESOURCE_EXHAUSTED and delay.isdecimal()
        self.retryable = self.unavailable or is_throttled or self.is_outdated
        self.is_overloaded = is_throttled and reason == "OVERLOADED"
        # The node asks a waiter to show that its process still runs.
        self.is_recall = code is Code.UNAVAILABLE and reason == "UNKNOWN_OUTCOME" and delay == "0"

    def is_outage(self) -> bool:
        """Tells an outage from a recall, a limit and a slow node."""
        is_limit = self.code is Code.RESOURCE_EXHAUSTED
        return self.unavailable and not (is_limit or self.is_recall or self.is_excused)

    def least_pause(self) -> float:
        """A busy node refuses many calls at once, which must not all return at once."""
        return self.retry_after * (uniform(1, 1.5) if self.is_overloaded else 1)
