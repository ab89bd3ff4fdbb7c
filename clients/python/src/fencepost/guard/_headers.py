"""Reads headers in the forms that libraries for HTTP, gRPC and messages use."""

import re
from collections.abc import Collection
from typing import Any

from .. import _validate
from .._errors import InvalidArgumentError


def select(headers: object, names: Collection[str]) -> dict[str, str]:
    """Returns the headers with these lower-case names. Each may occur once."""
    found: dict[str, str] = {}
    for raw_name, values in _pairs(headers):
        if (name := (_text(raw_name) or "").lower()) not in names:
            continue
        for value in values if isinstance(values, list | tuple) else [values]:
            if name in found:
                raise InvalidArgumentError(name, "the header is repeated")
            if (text := _text(value)) is None:
                reason = f"must be text or bytes, not {type(value).__name__}"
                raise InvalidArgumentError(name, reason)
            found[name] = text.strip(" \t\n\r\v\f")
    return found


def parse_token(header: str, text: str) -> int:
    # int() alone would also accept "+5" and "1_000".
    digits = re.fullmatch("0*([0-9]{1,19})", text)
    return _validate.token(header, digits and int(digits[1]))


def _pairs(headers: Any) -> list[tuple[object, object]]:
    # In a multidict, `items` can hide repeated names. A message without headers has None.
    items = getattr(headers, "multi_items", None) or getattr(headers, "items", None)
    if hasattr(headers, "delete_all"):
        items = None  # grpc.aio.Metadata iterates over pairs. In old releases, its `items` fails.
    try:
        return [(name, value) for name, value in (items() if items else headers or ())]
    except TypeError, ValueError:
        reason = f"must be a mapping or pairs of names and values, not {type(headers).__name__}"
        raise InvalidArgumentError("headers", reason) from None


def _text(value: object) -> str | None:
    if isinstance(value, bytes | bytearray | memoryview):
        return str(value, "latin-1")
    return value if isinstance(value, str) else None
