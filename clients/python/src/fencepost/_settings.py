"""Reads and validates the settings of a client: arguments first, then FENCEPOST_* variables."""

import getpass
import os
import re
import secrets
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from functools import cache

from . import _validate
from ._credentials import CredentialFiles, File
from ._errors import InvalidArgumentError

HOLDER_START_CHARS_MAX = 44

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


@dataclass(frozen=True)
class Settings:
    endpoints: list[str]
    timeout: float
    cluster_id: str | None
    credentials: CredentialFiles | None
    follow_members: bool = True
    is_in_memory: bool = False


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


def follow_members(given: bool | None) -> bool:
    if given is None:
        text = _variable("follow_members") or "true"
        if text.lower() not in ("true", "1", "false", "0"):
            reason = f"FENCEPOST_FOLLOW_MEMBERS must be true, 1, false or 0, not {_shown(text)}"
            raise InvalidArgumentError("follow_members", reason)
        return text.lower() in ("true", "1")
    if not isinstance(given, bool):
        raise InvalidArgumentError("follow_members", f"must be a bool, not {type(given).__name__}")
    return given


def holder(given: str | None) -> str | None:
    text = _variable("holder") if given is None else given
    return None if text is None else _validate.name("holder", text, _validate.NAME_CHARS_MAX)


def unique_holder(start: str | None) -> str:
    """Returns a new name of at most 55 characters. Access control needs the other 25."""
    start = start or _process_name(os.getpid())
    return f"{start[:HOLDER_START_CHARS_MAX]}:{secrets.token_hex(5)}"


@cache
def _process_name(pid: int) -> str:
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # The user of a container may have no name.
        user = "unknown"
    return re.sub(r"[^\w@:.-]", "", f"{user:.16}@{socket.gethostname():.16}:{pid}")


def credentials(
    ca: File | None, cert: File | None, key: File | None, access_token_file: File | None
) -> CredentialFiles | None:
    given = {"ca": ca, "cert": cert, "key": key, "access_token_file": access_token_file}
    paths = {field: _variable(field) if path is None else path for field, path in given.items()}
    files = {field: path for field, path in paths.items() if path is not None}
    return CredentialFiles(files) if files else None
