"""What all registries have in common."""

import ipaddress
import os
import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from .release import PublishError, Release


@dataclass
class Upload:
    name: str
    send: Callable[[], object]
    # Lets the registry check the upload without publishing it, if the registry can.
    validate: Callable[[], object] | None = None


class Target(ABC):
    """A registry, and its files. Only `plan` and its uploads use the network."""

    destinations: list[str]

    @abstractmethod
    def __init__(self, release: Release, scratch: Path) -> None:
        """`scratch` is an empty, private directory that lasts until the command ends."""

    @abstractmethod
    def missing_home(self) -> str | None:
        """Says which file lacks what tools/set-home adds."""

    @abstractmethod
    def missing_needs(self) -> list[str]:
        """Says which tools and credentials are missing."""

    @abstractmethod
    def plan(self) -> list[Upload]:
        """Returns what the registry lacks, in order. Fails if it has other bytes."""


def destinations(**defaults: str) -> list[str]:
    """Reads the variables with these names. A mix would upload to one registry, and ask another."""
    unset = [name for name in defaults if name not in os.environ]
    if 0 < len(unset) < len(defaults):
        raise PublishError(f"set {' and '.join(defaults)} together")
    if empty := [name for name in defaults if os.environ.get(name) == ""]:
        raise PublishError(f"{empty[0]} is empty: give it an address, or unset it")
    return [os.environ.get(name, default) for name, default in defaults.items()]


def is_loopback(address: str) -> bool:
    """`address` is a URL, or HOST/PATH."""
    host = urlsplit(address if "://" in address else f"//{address}").hostname or ""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def missing_tools(*names: str) -> list[str]:
    return [f"install {name}" for name in names if not shutil.which(name)]


def missing_variables(*names: str) -> list[str]:
    return [f"set {name}" for name in names if not os.environ.get(name)]


def has_oidc() -> bool:
    """Whether this is a job of GitHub Actions that may use trusted publishing."""
    return bool(os.environ.get("ACTIONS_ID_TOKEN_REQUEST_URL"))


def is_uploaded(name: str, ours: str, theirs: str | None) -> bool:
    """Compares two checksums. `theirs` is None if the registry lacks the file."""
    if theirs is not None and theirs != ours:
        raise PublishError(
            f"the registry has {name} with other bytes: its checksum is '{theirs}', and ours is "
            f"'{ours}'. Use the files of the first attempt, or release a new version"
        )
    return theirs is not None


def run(*command: str | Path, stdin: str = "") -> bytes:
    """Returns the command's output. Its messages appear only if it fails."""
    result = subprocess.run(command, input=stdin.encode(), capture_output=True, check=False)
    if result.returncode:
        messages = result.stderr.decode(errors="replace").strip()
        raise PublishError(f"{command[0]} exited with {result.returncode}: {messages}")
    return result.stdout


def run_attached(*command: str | Path) -> None:
    """Runs a command that shows its progress, or asks for a second factor."""
    if status := subprocess.run(command, check=False).returncode:
        raise PublishError(f"{command[0]} exited with {status}")
