"""A fencing token with its resource and issuer, and their form in HTTP headers."""

import re
import string
from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import quote, unquote

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError

TOKEN = "x-fencing-token"
RESOURCE = "x-resource-id"
ISSUER = "x-fencing-issuer"

# Proxies may split or unquote headers at the excluded characters.
_UNESCAPED = "".join(char for char in string.punctuation if char not in '%,;"\\')


class StaleTokenError(FencepostError):
    """A newer holder has written, so this write was refused. Stop: a retry cannot succeed."""

    def __init__(self, presented: int, required: int) -> None:
        super().__init__(presented, required)
        self.presented = presented
        self.required = required

    def __str__(self) -> str:
        return f"stale fencing token: presented {self.presented}, required at least {self.required}"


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

    def headers(self) -> dict[str, str]:
        """Returns the HTTP headers for a request to a guarded service."""
        headers = {TOKEN: str(self.token), RESOURCE: quote(self.resource, _UNESCAPED)}
        if self.issuer is not None:
            headers[ISSUER] = quote(self.issuer, _UNESCAPED)
        return headers


def parse_headers(headers: Iterable[tuple[bytes, bytes]]) -> Fence | None:
    """Returns the fence of a request, or None if it has no token."""
    found: dict[str, str] = {}
    for raw_name, value in headers:
        name = raw_name.decode("latin-1").lower()
        if name in found:
            raise InvalidArgumentError(name, "the header is repeated")
        if name in (TOKEN, RESOURCE, ISSUER):
            found[name] = value.strip().decode("latin-1")
    if TOKEN not in found:
        return None
    if RESOURCE not in found:
        raise InvalidArgumentError(RESOURCE, "the header is missing")
    # int() alone would also accept "+5" and "1_000".
    digits = re.fullmatch("0*([0-9]{1,19})", found[TOKEN])
    issuer = found.get(ISSUER)
    return Fence(
        token=_validate.token(TOKEN, digits and int(digits[1])),
        resource=_decode(RESOURCE, found[RESOURCE], _validate.RESOURCE_CHARS_MAX),
        issuer=None if issuer is None else _decode(ISSUER, issuer, _validate.NAME_CHARS_MAX),
    )


def _decode(header: str, text: str, chars_max: int) -> str:
    if re.search("[^ -~]|%(?![0-9A-Fa-f]{2})", text):
        raise InvalidArgumentError(header, "must be percent-encoded")
    # Invalid UTF-8 becomes surrogates, which no name may contain.
    return _validate.name(header, unquote(text, errors="surrogateescape"), chars_max)
