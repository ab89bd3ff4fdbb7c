"""Reads the files of credentials, and decides when changed ones replace the old ones.

Errors omit the path of a file, which may be a misplaced secret.
"""

import os
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from . import _pem
from ._errors import InvalidArgumentError

File = str | os.PathLike[str]
# What one read of a unit has found, by setting: the contents, or why the file is unreadable.
_Reading = dict[str, bytes | str]

_TOKEN = "access_token_file"
# The settings whose files change together, and the warning if they are unusable.
_UNITS = {
    (_TOKEN,): "the access token file has changed and cannot be used; the old token stays in use",
    ("ca", "cert", "key"): (
        "the TLS files have changed and cannot be used; the old ones stay in use"
    ),
}
_CERTIFICATE = (r".*-----BEGIN CERTIFICATE-----.*", "a PEM certificate")
_FORMATS = {
    "ca": _CERTIFICATE,
    "cert": _CERTIFICATE,
    "key": (r".*-----BEGIN (RSA |EC )?PRIVATE KEY-----.*", "a PEM private key"),
    _TOKEN: (r"\s*[!-~]+\s*", "only one token"),
}
_ENCRYPTED_KEY = re.compile(r"BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED")
# As for the PEM files of the commands.
_FILE_BYTES_MAX = 4 << 20


@dataclass(frozen=True, repr=False)
class Credentials:
    tls: dict[str, bytes]  # "ca", and optionally "cert" and "key"
    access_token: str | None


class CredentialFiles:
    """The files of one client. `current` is what they last contained in a usable state."""

    def __init__(self, files: dict[str, File]) -> None:
        first = {field: _read(file) for field, file in files.items()}
        tls = _parse_all(first)
        token = tls.pop(_TOKEN, None)
        if ("cert" in tls) != ("key" in tls):
            raise InvalidArgumentError("key" if "cert" in tls else "cert", "set both cert and key")
        if "ca" not in tls:
            raise InvalidArgumentError("ca", "must be set to use a certificate or an access token")
        for field, data in tls.items():
            _pem.check_blocks(field, data)
        self.current = Credentials(tls, token.decode() if token else None)
        # A pipe can be read only once. The working directory and symbolic links may change.
        paths = {field: Path(os.fsdecode(os.path.expanduser(f))) for field, f in files.items()}
        self._paths = {field: path.absolute() for field, path in paths.items() if path.is_file()}
        self._last = {unit: {f: first[f] for f in unit if f in self._paths} for unit in _UNITS}
        # The last reading of each unit that was used or warned of.
        self._handled = self._last.copy()

    def poll(self, warn: Callable[[str], object]) -> bool:
        """Reads the files. Returns whether it has seen a change that the next call must confirm."""
        for unit, last in self._last.items():
            self._last[unit] = reading = {field: self._read_again(field) for field in last}
            if reading == last and reading != self._handled[unit]:
                try:
                    self.current = self._changed(_parse_all(reading))
                except InvalidArgumentError as error:
                    warn(f"{_UNITS[unit]}: {error}")
                self._handled[unit] = reading
        return self._last != self._handled

    def _read_again(self, field: str) -> bytes | str:
        path = self._paths[field]
        if os.path.exists(path) and not os.path.isfile(path):  # Opening a pipe would block.
            return "it is no longer a regular file"
        return _read(path)

    def _changed(self, contents: dict[str, bytes]) -> Credentials:
        """Returns the credentials with the new contents of one unit, unless they are unusable."""
        if _TOKEN in contents:
            token = contents[_TOKEN].decode()
            if "fencepost_".startswith(token) or re.fullmatch("fencepost_[0-9a-fA-F]{,63}", token):
                raise InvalidArgumentError(_TOKEN, "the token is incomplete")
            return replace(self.current, access_token=token)
        tls = self.current.tls | contents
        for field, data in contents.items():
            _pem.check_blocks(field, data)
        if "key" in tls:
            _pem.check_pair(tls["cert"], tls["key"])
        return replace(self.current, tls=tls)


def _read(path: File) -> bytes | str:
    """Returns the contents of a file, or why it is unreadable."""
    try:
        with open(os.path.expanduser(path), "rb") as file:
            return file.read(_FILE_BYTES_MAX + 1)
    except OSError as error:
        return f"cannot read the file: {error.strerror}"
    except TypeError, ValueError:
        return "must be the path of a file"


def _parse_all(reading: _Reading) -> dict[str, bytes]:
    return {field: _parse(field, data) for field, data in reading.items()}


def _parse(field: str, data: bytes | str) -> bytes:
    if isinstance(data, str):
        raise InvalidArgumentError(field, data)
    if len(data) > _FILE_BYTES_MAX:
        raise InvalidArgumentError(field, f"the file has more than {_FILE_BYTES_MAX} bytes")
    # Comments may have any encoding that extends ASCII. None of those has a zero byte.
    if b"\0" in data:
        raise InvalidArgumentError(field, "the file must be text in UTF-8, not UTF-16 or DER")
    text = data.decode("utf-8-sig", "replace")
    if field == "key" and _ENCRYPTED_KEY.search(text):
        raise InvalidArgumentError(field, "the key is encrypted; decrypt it with `openssl pkey`")
    if field != _TOKEN:
        text = _pem.separate_blocks(text)
    pattern, expected = _FORMATS[field]
    if not re.fullmatch(pattern, text, re.DOTALL | re.ASCII):
        raise InvalidArgumentError(field, f"the file must contain {expected}")
    return (text.strip() if field == _TOKEN else text).encode()
