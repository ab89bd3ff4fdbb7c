"""The errors of a fenced transaction. Pickle makes each one again from its `args`."""

from collections.abc import Iterable

from .._errors import FencepostError, InvalidArgumentError

# The issuer of `MemoryCluster.isolated`.
MEMORY_ISSUER = "memory"
_RECOVERY = (
    "; if a test has left this mark, stop all holders and delete it (a protected mark in"
    " PostgreSQL: between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)"
)


class RefusalError(FencepostError):
    """A guard has refused a token. A table of marks sets `resource` to that of the token."""

    resource: str | None = None
    # Names the resource in the message, if the call had several.
    _suffix = ""

    def __str__(self) -> str:
        return super().__str__() + self._suffix


def name_resource(error: RefusalError, resource: str, resources: Iterable[str]) -> None:
    """Records that `resource` was refused, in a call that has presented tokens for `resources`."""
    error.resource = resource
    if any(other != resource for other in resources):
        error._suffix = f" (resource {resource})"


def without_resource(error: RefusalError) -> str:
    """Returns the message for a remote caller, who must not learn the names of other locks."""
    return str(error).removesuffix(error._suffix)


class ForeignTokenError(RefusalError):
    """The token is of the issuer `presented`, but the mark or the guard has `expected`."""

    def __init__(self, presented: str, expected: str) -> None:
        super().__init__(presented, expected)
        self.presented = presented
        self.expected = expected

    def __str__(self) -> str:
        advice = _RECOVERY if self.expected == MEMORY_ISSUER else ""
        return (
            f'foreign fencing token: issued by "{self.presented}",'
            f' but this resource is fenced by "{self.expected}"{advice}{self._suffix}'
        )


class ForeignResourceError(ForeignTokenError):
    """The token is for the resource `presented`, but the receiver writes `expected`."""

    def __str__(self) -> str:
        return f"foreign fencing token: it is for {self.presented}, not for {self.expected}"


class OldSnapshotError(RefusalError):
    """In MySQL, another transaction was admitted since this one first read. Run it again."""

    is_temporary = True


class MissingTableError(FencepostError):
    """The table of marks does not exist. The message says how to create it."""


class TransactionError(FencepostError):
    """The transaction cannot be protected, or was not committed. The message says why."""


class MissingIssuerError(InvalidArgumentError):
    """A token has no issuer. Unlike other invalid arguments, this is the fault of the request."""
