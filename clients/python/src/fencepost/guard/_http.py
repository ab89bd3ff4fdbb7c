"""The header contract, which the middleware for ASGI, WSGI and Django share."""

import inspect
import json
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError
from .._log import logger
from ._driver_errors import is_missing_savepoint
from ._errors import ForeignTokenError, MissingIssuerError, without_resource
from ._fence import ISSUER, RESOURCE, TOKEN, Fence, StaleTokenError, parse_headers

FENCE_KEY = "fencepost.fence"

_SAFE_METHODS = ("GET", "HEAD", "OPTIONS", "TRACE")
_NO_TOKEN = f"{TOKEN} is missing: this request needs a fencing token"
_NO_ISSUER = f"{ISSUER} is missing"


class ResourceOfToken(Enum):
    RESOURCE_OF_TOKEN = "RESOURCE_OF_TOKEN"


RESOURCE_OF_TOKEN: Final = ResourceOfToken.RESOURCE_OF_TOKEN
"""As `resource_of`, accepts any resource. The handlers must write exactly that of the token."""

_NO_RESOURCE_OF = (
    "is required, or the token of any lock could write any data; pass a function that returns the"
    " resource that a request writes, or `fencepost.guard.RESOURCE_OF_TOKEN` if the handlers write"
    " exactly `fence_of(request).resource`"
)


class _RejectedError(FencepostError):
    def __init__(self, status: int, message: str, result: str = "missing") -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message
        self.result = result  # for `observe`

    def __str__(self) -> str:
        return self.message


def fence_of(request: object) -> Fence:
    """Returns the fence of a request. No token leads to 400.

    `request` is an ASGI scope, a WSGI environ, or a request of Starlette, Django or Flask.
    """
    if fence := _stored_fence(request):
        return fence
    raise _RejectedError(400, _NO_TOKEN)


def has_fence(request: object) -> bool:
    """Returns whether `fence_of(request)` succeeds. A request that `observe` has got has none."""
    return _stored_fence(request) is not None


def _stored_fence(request: object) -> Fence | None:
    if not isinstance(request, Mapping):
        request = getattr(request, "META", None) or getattr(request, "environ", None)
    if not isinstance(request, Mapping):
        raise InvalidArgumentError("request", "must be a request, an ASGI scope or a WSGI environ")
    if FENCE_KEY not in request:
        raise RuntimeError("FencingMiddleware is not installed, or ignores this request")
    fence: Fence | None = request[FENCE_KEY]
    return fence


def headers_in(environ: Mapping[str, Any]) -> list[tuple[bytes, bytes]]:
    """Returns the fencing headers of a WSGI environ.

    The server has joined repeated ones with commas. A comma in a name is percent-encoded.
    """
    keys = {name: f"HTTP_{name.upper().replace('-', '_')}" for name in (TOKEN, RESOURCE, ISSUER)}
    return [
        (name.encode(), value.encode(errors="backslashreplace"))
        for name, key in keys.items()
        if key in environ
        for value in str(environ[key]).split(",")
    ]


class Contract:
    """The options of a middleware. Its functions get the request in the form of the framework."""

    def __init__(
        self,
        *,
        resource_of: Callable[[Any], str | None] | ResourceOfToken | None = None,
        issuer: str | None = None,
        ignore: Callable[[Any], bool] | None = None,
        observe: Callable[[str, Any, str], object] | None = None,
    ) -> None:
        if resource_of is None:
            raise InvalidArgumentError("resource_of", _NO_RESOURCE_OF)
        self._resource_of = None if resource_of is RESOURCE_OF_TOKEN else resource_of
        for field, function in {"resource_of": self._resource_of, "ignore": ignore}.items():
            if function is not None and not callable(function):
                raise InvalidArgumentError(field, "must be callable")
            # A coroutine is always true, so an async `ignore` would exempt all requests.
            if inspect.iscoroutinefunction(function):
                raise InvalidArgumentError(field, "must not be async")
        _validate.sync_function("observe", observe)
        if issuer is not None:
            _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        self._issuer = issuer
        self._ignore = ignore
        self._observe = observe

    def ignores(self, request: object) -> bool:
        ignored = self._ignore and self._ignore(request)
        # The constructor cannot see that a lambda returns a coroutine.
        if inspect.isawaitable(ignored):
            raise InvalidArgumentError("ignore", "must not be async")
        return bool(ignored)

    def read_fence(
        self, request: object, method: str, headers: Iterable[tuple[bytes, bytes]]
    ) -> Fence | None:
        try:
            return self._require_fence(request, method, headers)
        except _RejectedError as rejection:
            if self._observe is None:
                raise
            result, message = rejection.result, rejection.message
        try:
            _validate.sync_result("observe", self._observe(result, request, message))
        except Exception:
            logger.exception("the callback `observe` has failed")
        return None

    def _require_fence(
        self, request: object, method: str, headers: Iterable[tuple[bytes, bytes]]
    ) -> Fence | None:
        try:
            fence = parse_headers(headers)
        except InvalidArgumentError as error:
            raise _RejectedError(400, str(error), "invalid") from None
        if fence is None:
            if method in _SAFE_METHODS:
                return None
            raise _RejectedError(400, _NO_TOKEN, "missing")
        if self._resource_of and (target := self._resource_of(request)) != fence.resource:
            reason = f"it is for {fence.resource}, which is not the target of this request"
            result = "invalid" if target is None else "foreign"
            raise _RejectedError(403, f"foreign fencing token: {reason}", result)
        if self._issuer and fence.issuer is None:
            raise _RejectedError(400, _NO_ISSUER, "invalid")
        if self._issuer and fence.issuer != self._issuer:
            reason = f"the issuer must be {self._issuer}"
            raise _RejectedError(403, f"foreign fencing token: {reason}", "foreign")
        return fence


class Refusal(NamedTuple):
    status: int
    headers: list[tuple[str, str]]
    body: bytes


def refusal_for(error: BaseException, method: str) -> Refusal | None:
    """Returns the response for a refusal, also in an exception group with nothing else in it."""
    headers = [("Content-Type", "application/json")]
    fields: dict[str, object] = {}
    if isinstance(error, StaleTokenError):
        status, message = 409, "stale fencing token"
        headers.append(("X-Required-Token", str(error.required)))
        fields["presented"] = _json_token(error.presented)
        fields["required"] = _json_token(error.required)
    elif isinstance(error, ForeignTokenError):
        status, message = 403, without_resource(error)
    elif isinstance(error, MissingIssuerError):
        status, message = 400, _NO_ISSUER
    elif isinstance(error, _RejectedError):
        status, message = error.status, error.message
    elif error.__context__ and is_missing_savepoint(error):
        # A refusal removes the savepoints, so a nested transaction around it fails to roll back.
        return refusal_for(error.__context__, method)
    else:
        members = [
            refusal_for(member, method) for member in getattr(error, "exceptions", None) or ()
        ]
        return members[0] if members and all(members) else None
    body = json.dumps({"error": message, **fields}).encode()
    headers.append(("Content-Length", str(len(body))))
    return Refusal(status, headers, b"" if method == "HEAD" else body)


def _json_token(token: int) -> int | str:
    # Many JSON parsers have only floats, which are exact up to 2^53.
    return token if token <= 2**53 else str(token)
