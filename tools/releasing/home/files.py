"""The files of the checkout. Changes stay in memory until all have succeeded."""

import json
import os
import re
import subprocess
from collections.abc import Callable
from fnmatch import fnmatchcase
from pathlib import Path

from .names import HomeError

# These describe the past, or the move itself.
_KEPT = (
    "tests/compatibility/last_release/*",
    "tests/compatibility/releases/*",
    "CHANGELOG.md",
    "tools/releasing/README.md",
    "tools/releasing/home/*",
    "tools/set-home",
    ".ci/home",
)

Replacement = str | Callable[[re.Match[str]], str]


def run(*command: str, text: str = "") -> str:
    """Returns the output of a command that reads `text`."""
    try:
        return subprocess.run(command, input=text, capture_output=True, encoding="utf-8", check=True).stdout
    except FileNotFoundError:
        raise HomeError(f"{command[0]} is not installed") from None
    except subprocess.CalledProcessError as error:
        raise HomeError(f"{command[0]} has failed: {error.stderr.strip()}") from None


def quoted(text: str) -> str:
    """Returns a string literal for TOML or YAML."""
    return json.dumps(text, ensure_ascii=False)


class Files:
    def __init__(self, root: Path) -> None:
        self._root = root
        tracked = run("git", "-C", str(root), "ls-files", "-z").split("\0")
        self._paths = [path for path in tracked if (root / path).is_file() and not (root / path).is_symlink()]
        self._changed: dict[str, str] = {}

    def matching(self, *patterns: str) -> list[str]:
        """Returns the tracked files that may change. In a pattern, `*` also matches `/`."""
        found = (path for path in self._paths if any(fnmatchcase(path, pattern) for pattern in patterns))
        return [path for path in found if not any(fnmatchcase(path, pattern) for pattern in _KEPT)]

    def __getitem__(self, path: str) -> str:
        return self._changed[path] if path in self._changed else self._read(path)

    def __setitem__(self, path: str, text: str) -> None:
        self._changed[path] = text

    def find(self, path: str, pattern: str) -> re.Match[str]:
        """Returns the first match, which must exist. `^` and `$` match at each line."""
        match = re.search(pattern, self[path], re.MULTILINE)
        if not match:
            raise HomeError(f"{path} has no text that matches {pattern!r}; adapt tools/releasing/home to this file")
        return match

    def replace_first(self, path: str, pattern: str, new: Replacement) -> None:
        """Replaces the first match, which must exist. A string is inserted as it is."""
        match = self.find(path, pattern)
        self[path] = match.string[: match.start()] + (new(match) if callable(new) else new) + match.string[match.end() :]

    def replace_all(self, paths: list[str], pattern: str, new: Replacement) -> list[str]:
        """Replaces all matches, and returns the files that have any."""
        found = [path for path in paths if re.search(pattern, self[path], re.MULTILINE)]
        for path in found:
            self[path] = re.sub(pattern, new if callable(new) else lambda _: new, self[path], flags=re.MULTILINE)
        return found

    def set_lines(self, path: str, *, after: str, old: str, new: str) -> None:
        """Inserts `new` after the first match of `after`, and removes the matches of `old`, which an earlier run wrote."""
        self.replace_all([path], old, "")
        self.replace_first(path, after, lambda match: match[0] + new)

    def save(self) -> int:
        """Writes the files that differ, and returns their number."""
        changed = {path: text for path, text in self._changed.items() if text != self._read(path)}
        for path in changed:
            if not os.access(self._root / path, os.W_OK):
                raise HomeError(f"{path} is not writable")
        for path, text in changed.items():
            (self._root / path).write_bytes(text.encode(errors="surrogateescape"))
        return len(changed)

    def _read(self, path: str) -> str:
        try:
            return (self._root / path).read_bytes().decode(errors="surrogateescape")
        except OSError as error:
            raise HomeError(f"cannot read {path}: {error.strerror}") from None
