"""PyPI, through `uv publish`."""

import os
import re
import zipfile
from email import message_from_bytes
from functools import partial
from pathlib import Path

from . import web
from .release import Release, digest, read_member
from .target import Target, Upload, destinations, has_oidc, is_uploaded, missing_tools, run_attached


def read_metadata(file: Path) -> bytes:
    if file.suffix != ".whl":
        return read_member(file, "*/PKG-INFO")
    with zipfile.ZipFile(file) as wheel:
        return wheel.read(next(n for n in wheel.namelist() if n.endswith(".dist-info/METADATA")))


class PyPI(Target):
    def __init__(self, release: Release, scratch: Path) -> None:
        self.destinations = destinations(
            FENCEPOST_PYPI_UPLOAD="https://upload.pypi.org/legacy/",
            FENCEPOST_PYPI_INDEX="https://pypi.org/simple",
        )
        self.files = {f: message_from_bytes(read_metadata(f)) for f in release.files("pypi/*")}

    def missing_home(self) -> str | None:
        files = (file for file, metadata in self.files.items() if "Project-URL" not in metadata)
        return next((f"{file.name} has no Project-URL" for file in files), None)

    def missing_needs(self) -> list[str]:
        needs = missing_tools("uv")
        if not (os.environ.get("UV_PUBLISH_TOKEN") or has_oidc()):
            needs.append("set UV_PUBLISH_TOKEN, or use trusted publishing")
        return needs

    def plan(self) -> list[Upload]:
        command = ("uv", "publish", "--no-config", "--publish-url", self.destinations[0])
        return [
            Upload(file.name, partial(run_attached, *command, file))
            for file in self.files
            if not is_uploaded(file.name, digest(file), self.their_checksum(file))
        ]

    def their_checksum(self, file: Path) -> str | None:
        """Reads the HTML form of the simple API, which every index has."""
        project = re.sub(r"[-_.]+", "-", self.files[file]["Name"]).lower()
        page = web.find(f"{self.destinations[1].rstrip('/')}/{project}/", accept="text/html")
        link = re.search(rf'[/"]{re.escape(file.name)}#sha256=(\w+)', (page or b"").decode())
        return link[1] if link else None
