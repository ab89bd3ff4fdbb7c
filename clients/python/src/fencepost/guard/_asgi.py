"""ASGI middleware that reads the fencing headers, and answers a stale write with 409."""

import inspect
import json
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any

from .. import _validate
from .._errors import FencepostError, InvalidArgumentError
from ._fence import ISSUER, TOKEN, Fence, StaleTokenError, parse_headers

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

_SCOPE_KEY = "fencepost.fence"
_SAFE_METHODS = ("GET", "HEAD", "OPTIONS", "TRACE")
_NO_TOKEN = f"{TOKEN} is missing: this request needs a fencing token"
# Enough for a debug page with a traceback.
_DELAYED_BYTES_MAX = 1 << 20


class _RejectedError(FencepostError):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message

    def __str__(self) -> str:
        return self.message


def fence_of(request: Mapping[str, Any]) -> Fence:
    """Returns the fence of an ASGI scope or a Starlette `Request`. No token leads to 400."""
    if not isinstance(request, Mapping):
        raise InvalidArgumentError("request", "must be an ASGI scope or a Starlette Request")
    if _SCOPE_KEY not in request:
        raise RuntimeError("FencingMiddleware is not installed, or ignores this request")
    fence: Fence | None = request[_SCOPE_KEY]
    if fence is None:
        raise _RejectedError(400, _NO_TOKEN)
    return fence


class FencingMiddleware:
    """Validates the fencing headers, and turns a `StaleTokenError` into 409.

    It compares no tokens: the handler must pass `fence_of(request).token` to a guarded write. All
    methods except GET, HEAD, OPTIONS and TRACE need a token. WebSockets are not checked.

    Args:
        app: The ASGI application.
        resource_of: Returns the resource that a request writes, or None. Tokens for any other get
            403. Without it, the handler must write only to `fence_of(request).resource`.
        issuer: The only issuer to accept. Another one gets 403, and a missing one 400.
        ignore: Returns true for requests that need no token, such as a login.
    """

    def __init__(
        self,
        app: App,
        *,
        resource_of: Callable[[Scope], str | None] | None = None,
        issuer: str | None = None,
        ignore: Callable[[Scope], bool] | None = None,
    ) -> None:
        for field, function in {"app": app, "resource_of": resource_of, "ignore": ignore}.items():
            if not callable(function) and (function is not None or field == "app"):
                raise InvalidArgumentError(field, "must be callable")
            # A coroutine is always true, so an async `ignore` would exempt all requests.
            if field != "app" and inspect.iscoroutinefunction(function):
                raise InvalidArgumentError(field, "must not be async")
        if issuer is not None:
            _validate.name("issuer", issuer, _validate.NAME_CHARS_MAX)
        self._app = app
        self._resource_of = resource_of
        self._issuer = issuer
        self._ignore = ignore

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and not isinstance(scope["headers"], list):
            # ASGI allows an iterator, and the application needs the headers too.
            scope["headers"] = list(scope["headers"])
        if scope["type"] != "http" or self._ignores(scope):
            await self._app(scope, receive, send)
            return
        response = _Response(send)
        try:
            # No copy: outer middleware reads what the router adds to the scope.
            scope[_SCOPE_KEY] = self._read_fence(scope)
            await self._app(scope, receive, response.send)
        except Exception as error:
            refusal = _refusal_in(error)
            if refusal is None or response.started:
                await response.flush()
                raise
            await _refuse(scope, send, refusal)
        else:
            await response.flush()

    def _ignores(self, scope: Scope) -> bool:
        ignored = self._ignore and self._ignore(scope)
        # The constructor cannot see that a lambda returns a coroutine.
        if inspect.isawaitable(ignored):
            raise InvalidArgumentError("ignore", "must not be async")
        return bool(ignored)

    def _read_fence(self, scope: Scope) -> Fence | None:
        try:
            fence = parse_headers(scope["headers"])
        except InvalidArgumentError as error:
            raise _RejectedError(400, str(error)) from None
        if fence is None:
            if scope["method"] in _SAFE_METHODS:
                return None
            raise _RejectedError(400, _NO_TOKEN)
        if self._resource_of and self._resource_of(scope) != fence.resource:
            reason = f"it is for {fence.resource}, which is not the target of this request"
            raise _RejectedError(403, f"foreign fencing token: {reason}")
        if self._issuer and fence.issuer is None:
            raise _RejectedError(400, f"{ISSUER} is missing")
        if self._issuer and fence.issuer != self._issuer:
            raise _RejectedError(403, f"foreign fencing token: the issuer must be {self._issuer}")
        return fence


class _Response:
    """Delays a response with the status 500 until the application has returned.

    A Starlette application, also a mounted one, sends 500 before it raises the handler's error.
    Only that error shows whether the response must be replaced.
    """

    def __init__(self, send: Send) -> None:
        self.started = False
        self._send = send
        self._delayed: list[Message] = []
        self._bytes = 0

    async def send(self, message: Message) -> None:
        if self._delayed or message.get("status") == 500:
            self._delayed.append(message)
            self._bytes += len(message.get("body", b""))
            if self._bytes > _DELAYED_BYTES_MAX:
                await self.flush()
        else:
            self.started |= message["type"] == "http.response.start"
            await self._send(message)

    async def flush(self) -> None:
        delayed, self._delayed = self._delayed, []
        for message in delayed:
            self.started = True
            await self._send(message)


def _refusal_in(error: BaseException) -> StaleTokenError | _RejectedError | None:
    """Returns the refusal that `error` is, also as an exception group with nothing else in it."""
    if isinstance(error, StaleTokenError | _RejectedError):
        return error
    refusals = [_refusal_in(member) for member in getattr(error, "exceptions", None) or ()]
    return refusals[0] if refusals and all(refusals) else None


async def _refuse(scope: Scope, send: Send, refusal: StaleTokenError | _RejectedError) -> None:
    headers = [(b"content-type", b"application/json")]
    if isinstance(refusal, StaleTokenError):
        status = 409
        headers.append((b"x-required-token", b"%d" % refusal.required))
        fields = {
            "error": "stale fencing token",
            "presented": _json_token(refusal.presented),
            "required": _json_token(refusal.required),
        }
    else:
        status, fields = refusal.status, {"error": str(refusal)}
    body = json.dumps(fields).encode()
    headers.append((b"content-length", b"%d" % len(body)))
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": b"" if scope["method"] == "HEAD" else body})


def _json_token(token: int) -> int | str:
    # Many JSON parsers have only floats, which are exact up to 2^53.
    return token if token <= 2**53 else str(token)
