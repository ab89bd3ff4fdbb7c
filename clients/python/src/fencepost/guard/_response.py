"""Recognizes the refusal of a guarded service in its caller."""

from .. import _validate
from .._errors import InvalidArgumentError
from ._fence import StaleTokenError
from ._headers import parse_token, select
from ._marks import Token

_REQUIRED = "x-required-token"


def stale_from_response(response: object, token: Token | int) -> StaleTokenError | None:
    """Returns the error to raise if a service has refused `token` as stale, and otherwise None.

    That is a 409 with exactly one valid X-Required-Token, which is not below the token.

    Args:
        response: A response of requests, httpx, aiohttp or urllib3, or urllib's `HTTPError`.
        token: The lease or the fence that the request has carried, or its token.
    """
    presented = _validate.token("token", getattr(token, "token", token))
    status = getattr(response, "status_code", None) or getattr(response, "status", None)
    if not isinstance(status, int) or not hasattr(response, "headers"):
        reason = f"must have `headers`, and `status_code` or `status`: {type(response).__name__}"
        raise InvalidArgumentError("response", reason)
    try:
        required = parse_token(_REQUIRED, select(response.headers, [_REQUIRED])[_REQUIRED])
    except KeyError, InvalidArgumentError:
        return None
    return StaleTokenError(presented, required) if status == 409 and required >= presented else None
