"""A fencing token with its resource and issuer, and their form in HTTP headers."""

import re
import string
from dataclasses import dataclass
from urllib.parse import quote, unquote

from .. import _validate
from .._errors import InvalidArgumentError
from ._errors import ForeignResourceError, ForeignTokenError, MissingIssuerError, RefusalError
from ._headers import parse_token, select

TOKEN = "x-fencing-token"
RESOURCE = "x-resource-id"
ISSUER = "x-fencing-issuer"
_NAMES = (TOKEN, RESOURCE, ISSUER)

# Proxies may split or unquote headers at the excluded characters.
_UNESCAPED = "".join(char for char in string.punctuation if char not in '%,;"\\')


class StaleTokenError(RefusalError):
    """A newer holder has written, so this write was refused. Stop: a retry cannot succeed."""

    def __init__(self, presented: int, required: int) -> None:
        super().__init__(presented, required)
        self.presented = presented
        self.required = required

    def __str__(self) -> str:
        tokens = f"presented {self.presented}, required at least {self.required}"
        return f"stale fencing token: {tokens}{self._suffix}"


@dataclass(frozen=True, kw_only=True)
class Fence:
    """What a holder sends with each write."""

    token: int
    resource: str
    issuer: str | None = None

    def __post_init__(self) -> None:
        _validate.token("token", self.token)
        _validate.name("resource", self.resource)
        if self.issuer is not None:
            _validate.name("issuer", self.issuer, _validate.NAME_CHARS_MAX)

    @staticmethod
    def from_headers(
        headers: object, *, issuer: str | None = None, resource: str | None = None
    ) -> Fence:
        """Parses the fencing headers. It compares no tokens: pass the result to a guard.

        Args:
            headers: HTTP headers, gRPC metadata or the headers of a message: a mapping or pairs,
                with text or bytes, and with names in any case.
            issuer: The only issuer to accept.
            resource: The only resource to accept. Without it, write only to that of the result.

        Raises:
            InvalidArgumentError: The header that `field` names is missing, malformed or repeated.
            ForeignTokenError: The token has another issuer or resource.
        """
        if issuer is not None:
            _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        if resource is not None:
            _validate.name("resource", resource)
        # Many libraries join repeated headers with commas. A comma in a name is percent-encoded.
        found = {name: text.split(",") for name, text in select(headers, _NAMES).items()}
        if not (fence := parse_headers(found)):
            raise InvalidArgumentError(TOKEN, "the header is missing")
        if resource and fence.resource != resource:
            raise ForeignResourceError(fence.resource, resource)
        if issuer and fence.issuer != issuer:
            if fence.issuer is None:
                raise MissingIssuerError(ISSUER, "the header is missing")
            raise ForeignTokenError(fence.issuer, issuer)
        return fence

    def headers(self) -> dict[str, str]:
        """Returns the headers for a request or a message, in ASCII and with lower-case names.

        gRPC takes `tuple(headers.items())`. kafka-python and aiokafka need the values as bytes.
        """
        headers = {TOKEN: str(self.token), RESOURCE: quote(self.resource, _UNESCAPED)}
        if self.issuer is not None:
            headers[ISSUER] = quote(self.issuer, _UNESCAPED)
        return headers


def parse_headers(headers: object) -> Fence | None:
    """Returns the fence of a request, or None if it has no token."""
    found = select(headers, _NAMES)
    if TOKEN not in found:
        return None
    if RESOURCE not in found:
        raise InvalidArgumentError(RESOURCE, "the header is missing")
    issuer = found.get(ISSUER)
    return Fence(
        token=parse_token(TOKEN, found[TOKEN]),
        resource=_decode(RESOURCE, found[RESOURCE], _validate.RESOURCE_CHARS_MAX),
        issuer=None if issuer is None else _decode(ISSUER, issuer, _validate.NAME_CHARS_MAX),
    )


def _decode(header: str, text: str, chars_max: int) -> str:
    if re.search("[^ -~]|%(?![0-9A-Fa-f]{2})", text):
        raise InvalidArgumentError(header, "must be percent-encoded")
    # Invalid UTF-8 becomes surrogates, which no name may contain.
    return _validate.name(header, unquote(text, errors="surrogateescape"), chars_max)
