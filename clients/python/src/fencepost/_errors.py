"""The errors of the client. Each keeps its arguments in `args`, so that it can be pickled."""


class FencepostError(Exception):
    """The base of all errors of this package."""


class InvalidArgumentError(FencepostError, ValueError):
    """The argument or setting that `field` names is invalid."""

    def __init__(self, field: str, reason: str) -> None:
        super().__init__(field, reason)
        self.field = field
        self.reason = reason

    def __str__(self) -> str:
        return f"invalid {self.field}: {self.reason}"


class NotAcquiredError(FencepostError):
    """Another holder has the resource. `holder` is its name, or None after a wait."""

    def __init__(self, resource: str, holder: str | None, *, message: str = "") -> None:
        super().__init__(resource, holder)
        self.resource = resource
        self.holder = holder
        self._message = message

    def __str__(self) -> str:
        return self._message or f"{self.resource} is held by {self.holder or 'another holder'}"


class LeaseLostError(FencepostError):
    """The lease has ended, and another holder may have the resource."""

    def __init__(self, resource: str, reason: str) -> None:
        super().__init__(resource, reason)
        self.resource = resource
        self.reason = reason

    def __str__(self) -> str:
        return f"the lease of {self.resource} is lost: {self.reason}"


class CallFailedError(FencepostError):
    """A call to the cluster failed. `code` is the number of its last gRPC status, if it has one."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message)
        self.code = code


class HoldCancelledError(FencepostError):
    """`Hold.cancel` was called before the lock was acquired."""


class ClientClosedError(FencepostError):
    """The client is closed, or belongs to the process from which this one was forked."""
