"""Reads and validates the settings of a client: arguments first, then FENCEPOST_* variables."""

import getpass
import os
import re
import socket
from collections.abc import Iterable
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from . import _validate
from ._errors import InvalidArgumentError

File = str | os.PathLike[str]

_DEV_ENDPOINTS = "127.0.0.1:7100,127.0.0.1:7101,127.0.0.1:7102"
_ENDPOINT = re.compile(r"(?:https?://)?([\w.-]{1,253}|\[[\da-fA-F:.]+\]):(\d{1,5})/?", re.ASCII)
_UNITS = {
    **dict.fromkeys(["ms", "msec", "millis"], 0.001),
    **dict.fromkeys(["s", "sec", "secs", "second", "seconds"], 1),
    **dict.fromkeys(["m", "min", "mins", "minute", "minutes"], 60),
    **dict.fromkeys(["h", "hr", "hrs", "hour", "hours"], 3600),
    **dict.fromkeys(["d", "day", "days"], 86_400),
}
_DURATION_PART = rf"(\d+(?:\.\d+)?) *({'|'.join(_UNITS)})(?![a-z]) *"


class Remote(NamedTuple):
    """How to reach a real cluster."""

    endpoints: list[str]
    cluster_id: str | None
    follow_members: bool
    single_calls: bool
    ca: Path | None
    certificate: tuple[Path, Path] | None  # with its key
    access_token_file: Path | None


def _variable(field: str) -> str | None:
    return os.environ.get(f"FENCEPOST_{field.upper()}", "").strip() or None


def _shown(text: str) -> str:
    """Quotes a setting for an error, unless it may be a misplaced token or key."""
    return "<hidden>" if re.search(r"[\w+/]{32}", text) else repr(text)


def endpoints(given: str | Iterable[str] | None, *, has_ca: bool = False) -> list[str]:
    if given is None:
        given = _variable("endpoints") or _DEV_ENDPOINTS
    if not isinstance(given, Iterable):
        raise InvalidArgumentError("endpoints", f"must be host:port,host:port, not {given!r}")
    parts = given.split(",") if isinstance(given, str) else given
    addresses = []
    for text in filter(None, (str(part).strip() for part in parts)):
        match = _ENDPOINT.fullmatch(text)
        if not match or not 1 <= int(match[2]) <= 65535:
            reason = f"{_shown(text)} is not host:port, with a port from 1 to 65535"
            raise InvalidArgumentError("endpoints", reason)
        if text.startswith("https://") and not has_ca:
            reason = f"{_shown(text)} needs TLS: set ca or FENCEPOST_CA"
            raise InvalidArgumentError("endpoints", reason)
        addresses.append(f"{match[1]}:{match[2]}")
    if not addresses:
        raise InvalidArgumentError("endpoints", "must have at least one host:port")
    return list(dict.fromkeys(addresses))


def timeout(given: float | timedelta | None) -> float:
    if given is None:
        text = _variable("timeout") or "10s"
        if not re.fullmatch(f"(?:{_DURATION_PART})+", text):
            reason = (
                f"FENCEPOST_TIMEOUT must be a duration such as 500ms or 10s, not {_shown(text)}"
            )
            raise InvalidArgumentError("timeout", reason)
        given = sum(float(n) * _UNITS[unit] for n, unit in re.findall(_DURATION_PART, text))
    return _validate.seconds("timeout", given, 0.001)


def cluster_id(given: str | None) -> str | None:
    text = _variable("cluster_id") if given is None else str(given)
    if text is not None and not re.fullmatch("[0-9a-fA-F]{32}", text):
        raise InvalidArgumentError("cluster_id", "must be 32 hexadecimal digits")
    return text and text.lower()


def switch(field: str, given: bool | None, *, default: bool) -> bool:
    if given is None:
        text = _variable(field) or str(default)
        if text.lower() not in ("true", "1", "false", "0"):
            reason = f"FENCEPOST_{field.upper()} must be true, 1, false or 0, not {_shown(text)}"
            raise InvalidArgumentError(field, reason)
        return text.lower() in ("true", "1")
    if not isinstance(given, bool):
        raise InvalidArgumentError(field, f"must be a bool, not {type(given).__name__}")
    return given


def holder(given: str | None) -> str | None:
    text = _variable("holder") if given is None else given
    return None if text is None else _validate.name("holder", text, _validate.NAME_CHARS_MAX)


def process_name() -> str:
    """Returns the default start of holder names."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # The user of a container may have no name.
        user = "unknown"
    return re.sub(r"[^\w@:.-]", "", f"{user:.16}@{socket.gethostname():.16}:{os.getpid()}")


def credentials(
    ca: File | None, cert: File | None, key: File | None, access_token_file: File | None
) -> tuple[Path | None, tuple[Path, Path] | None, Path | None]:
    """Returns the last three fields of `Remote`."""
    ca, cert, key = _path("ca", ca), _path("cert", cert), _path("key", key)
    access_token_file = _path("access_token_file", access_token_file)
    if (cert is None) != (key is None):
        raise InvalidArgumentError("key" if cert else "cert", "set both cert and key")
    if ca is None and (cert or access_token_file):
        raise InvalidArgumentError("ca", "must be set to use a certificate or an access token")
    return ca, (cert, key) if cert and key else None, access_token_file


def _path(field: str, given: File | None) -> Path | None:
    if (file := _variable(field) if given is None else given) is None:
        return None
    try:
        # The client reads the file again later, when the working directory may be another one.
        return Path(os.fsdecode(os.path.expanduser(file))).absolute()
    except TypeError, ValueError:
        raise InvalidArgumentError(field, "must be the path of a file") from None
