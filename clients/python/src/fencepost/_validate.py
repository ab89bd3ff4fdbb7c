"""The limits of names, tokens and durations. They are the same as in the server."""

import inspect
import re
from datetime import timedelta

from ._errors import InvalidArgumentError

RESOURCE_CHARS_MAX = 160
NAME_CHARS_MAX = 80
TOKEN_MAX = 2**63 - 1
# What remains of a holder name beside its random end and the name of its caller.
OWNER_CHARS_MAX = 44
SECONDS_MAX = 24 * 60 * 60

_NOT_ASYNC = "must not be async; pass a function that calls asyncio.run_coroutine_threadsafe"
_FORBIDDEN = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_SURROGATE = re.compile(r"[\ud800-\udfff]")


def name(field: str, value: object, chars_max: int = RESOURCE_CHARS_MAX) -> str:
    if not isinstance(value, str):
        raise InvalidArgumentError(field, f"must be a str, not {type(value).__name__}")
    if not 1 <= len(value) <= chars_max:
        raise InvalidArgumentError(
            field, f"must have 1 to {chars_max} characters, not {len(value)}"
        )
    if _FORBIDDEN.search(value):
        raise InvalidArgumentError(field, "must be valid Unicode without control characters")
    if value != value.strip():
        raise InvalidArgumentError(field, "must not begin or end with whitespace")
    return value


def owner(value: object) -> str:
    text = name("owner", value, OWNER_CHARS_MAX)
    if "/" in text:
        raise InvalidArgumentError("owner", "must not contain a slash")
    return text


def ticket(value: object) -> str:
    """Checks only that the native module can read the text."""
    if not isinstance(value, str):
        problem = f"must be a str, not {type(value).__name__}"
    elif _SURROGATE.search(value):
        problem = "must be valid Unicode"
    else:
        return value
    raise InvalidArgumentError("ticket", f"{problem}; pass the text that `detach` has returned")


def prefix(value: object) -> str:
    if not isinstance(value, str):
        raise InvalidArgumentError("prefix", f"must be a str, not {type(value).__name__}")
    if len(value) > RESOURCE_CHARS_MAX:
        reason = f"must have at most {RESOURCE_CHARS_MAX} characters, not {len(value)}"
        raise InvalidArgumentError("prefix", reason)
    if _SURROGATE.search(value):
        raise InvalidArgumentError("prefix", "must be valid Unicode")
    return value


def token(field: str, value: object) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= TOKEN_MAX:
        raise InvalidArgumentError(field, f"must be an integer from 1 to {TOKEN_MAX}")
    return value


def seconds(field: str, value: object, least: float, most: float = SECONDS_MAX) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise InvalidArgumentError(field, f"must be seconds or a timedelta, not {value!r}")
    if not least <= value <= most:
        raise InvalidArgumentError(field, f"must be {least} to {most} seconds, not {value}")
    return value


def callback(value: object) -> None:
    if not callable(value) or inspect.iscoroutinefunction(value):
        raise InvalidArgumentError("callback", "must be a function that is not async")


def sync_function(field: str, value: object) -> None:
    """Checks an optional function, whose result is not awaited."""
    if value is not None and not callable(value):
        raise InvalidArgumentError(field, "must be callable")
    if any(map(inspect.iscoroutinefunction, (value, type(value).__call__))):
        raise InvalidArgumentError(field, _NOT_ASYNC)


def sync_result(field: str, result: object) -> None:
    """Checks what `sync_function` cannot see: a lambda or a decorator can return a coroutine."""
    if inspect.iscoroutine(result):
        result.close()
        raise InvalidArgumentError(field, _NOT_ASYNC)
