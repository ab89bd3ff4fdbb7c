"""crates.io, through https://doc.rust-lang.org/cargo/reference/registry-web-api.html.

`cargo publish` cannot upload a file. It would pack the crates again, and the registry would get
other files than those that were checked.
"""

import json
import os
import struct
import time
import tomllib
from email.utils import parsedate_to_datetime
from functools import partial
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from . import web
from .release import PublishError, Release, digest, read_member
from .target import Target, Upload, destinations, is_uploaded, missing_variables

KINDS = {"dependencies": "normal", "build-dependencies": "build", "dev-dependencies": "dev"}
# The rate limit for new crates, which is the slowest.
RATE_LIMIT_SECONDS = 600
MAX_ATTEMPTS = 4


def read_manifest(crate: Path) -> dict[str, Any]:
    return tomllib.loads(read_member(crate, "*/Cargo.toml").decode())


def dependencies(manifest: dict[str, Any]) -> list[dict[str, Any]]:
    """`cargo package` has turned each dependency into a table with a version."""
    return [
        {
            "name": entry.get("package", name),
            "explicit_name_in_toml": name if "package" in entry else None,
            "version_req": ("^" if entry["version"][0].isdigit() else "") + entry["version"],
            "features": entry.get("features", []),
            "optional": entry.get("optional", False),
            "default_features": entry.get("default-features", True),
            "target": platform,
            "kind": kind,
        }
        for platform, tables in [(None, manifest), *manifest.get("target", {}).items()]
        for table, kind in KINDS.items()
        for name, entry in tables.get(table, {}).items()
    ]


def metadata(crate: Path) -> dict[str, Any]:
    manifest = read_manifest(crate)
    package = manifest["package"]
    texts = ("name", "description", "documentation", "homepage", "license", "repository", "links")
    readme = package.get("readme") or None
    return {
        **{key: package.get(key) for key in texts},
        **{key: package.get(key, []) for key in ("authors", "keywords", "categories")},
        "vers": package["version"],
        "deps": dependencies(manifest),
        "features": manifest.get("features", {}),
        "readme": readme and read_member(crate, f"*/{readme}").decode(),
        "readme_file": readme,
        "license_file": package.get("license-file"),
        "badges": {},
        "rust_version": package.get("rust-version"),
    }


def index_path(name: str) -> str:
    prefix = {1: "1", 2: "2", 3: f"3/{name[0]}"}.get(len(name), f"{name[:2]}/{name[2:4]}")
    return f"{prefix}/{name}".lower()


def seconds_to_wait(retry_after: str) -> float:
    """The header holds a date or a number of seconds."""
    if retry_after.isdigit():
        return int(retry_after)
    try:
        return max(parsedate_to_datetime(retry_after).timestamp() - time.time(), 0) + 1
    except ValueError:
        return RATE_LIMIT_SECONDS


class Crates(Target):
    def __init__(self, release: Release, scratch: Path) -> None:
        self.destinations = destinations(FENCEPOST_CRATES_INDEX="https://index.crates.io")
        self.index = self.destinations[0].rstrip("/")
        self.crates = {file: metadata(file) for file in release.files("crates/*.crate")}

    def missing_home(self) -> str | None:
        files = (file for file, crate in self.crates.items() if not crate["repository"])
        return next((f"{file.name} names no repository" for file in files), None)

    def missing_needs(self) -> list[str]:
        return missing_variables("CARGO_REGISTRY_TOKEN")

    def plan(self) -> list[Upload]:
        api = json.loads(web.request("GET", f"{self.index}/config.json"))["api"]
        return [
            Upload(file.name, partial(self.send, api, file))
            for file in self.in_order()
            if not self.has_arrived(file)
        ]

    def in_order(self) -> list[Path]:
        """The registry refuses a crate with an unknown dependency, even one for tests."""
        files = {crate["name"]: file for file, crate in self.crates.items()}
        graph = {
            file: [files[entry["name"]] for entry in crate["deps"] if entry["name"] in files]
            for file, crate in self.crates.items()
        }
        return list(TopologicalSorter(graph).static_order())

    def their_checksum(self, file: Path) -> str | None:
        crate = self.crates[file]
        lines = (web.find(f"{self.index}/{index_path(crate['name'])}") or b"").splitlines()
        checksums = {entry["vers"]: str(entry["cksum"]) for entry in map(json.loads, lines)}
        return checksums.get(crate["vers"])

    def has_arrived(self, file: Path) -> bool:
        return is_uploaded(file.name, digest(file), self.their_checksum(file))

    def send(self, api: str, file: Path) -> None:
        parts = json.dumps(self.crates[file]).encode(), file.read_bytes()
        body = b"".join(struct.pack("<I", len(part)) + part for part in parts)
        for attempt in range(1, MAX_ATTEMPTS + 1):
            try:
                response = web.request(
                    "PUT",
                    f"{api}/api/v1/crates/new",
                    body,
                    content_type="application/octet-stream",
                    authorization=os.environ["CARGO_REGISTRY_TOKEN"],
                )
                break
            except PublishError as error:
                if not web.is_temporary(error) or attempt == MAX_ATTEMPTS:
                    raise
                # crates.io checks its rate limit before it reads the file. For a large file, its
                # CDN can turn that early 429 into a 5xx, or drop the connection.
                if self.has_arrived(file):
                    return
                header = error.headers["Retry-After"] if isinstance(error, web.StatusError) else None
                seconds = seconds_to_wait(header or "")
                print(f"{error}\nwaiting {seconds:.0f} s for the registry's rate limit", flush=True)
                time.sleep(seconds)
                # The index can lag behind an upload whose response was lost.
                if self.has_arrived(file):
                    return
        # The protocol allows errors with status 200.
        result = json.loads(response or "{}")
        if result.get("errors"):
            raise PublishError("; ".join(error["detail"] for error in result["errors"]))
        for kind, warnings in result.get("warnings", {}).items():
            if warnings:
                print(f"warning: {kind}: {warnings}")
