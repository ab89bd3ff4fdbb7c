"""A mock of crates.io: the upload, and a sparse index from which Cargo can install."""

import hashlib
import json
from email.utils import formatdate
from pathlib import Path
from typing import Any

from messages import SECRET, Request, Response

CRATES_IO = "https://github.com/rust-lang/crates.io-index"
NEW_CRATES_AT_ONCE = 5


def refusal(status: int, detail: str, **headers: str) -> Response:
    return Response(status, {"errors": [{"detail": detail}]}, headers)


class Crates:
    def __init__(self, url: str, release: Path) -> None:
        self.url = url
        self.release = release
        self.entries: dict[str, dict[str, Any]] = {}
        self.files: dict[str, bytes] = {}
        self.has_limited = False
        # What the CDN makes of the next uploads: a status, and whether the registry got the file.
        self.faults: list[tuple[int, bool]] = []

    def handle(self, request: Request) -> Response:
        match request.method, request.path.split("/"):
            case "GET", ["config.json"]:
                return Response(200, {"dl": f"{self.url}/files/{{crate}}", "api": self.url})
            case "GET", ["files", name] if name in self.files:
                return Response(200, self.files[name])
            case "GET", [first, second, name] if name in self.entries and first + second == name[:4]:
                return Response(200, self.entries[name])
            case "PUT", ["api", "v1", "crates", "new"] if self.faults:
                status, arrives = self.faults.pop(0)
                if arrives:
                    self.upload(request)
                return Response(status)
            case "PUT", ["api", "v1", "crates", "new"]:
                return self.upload(request)
        return Response(404)

    def upload(self, request: Request) -> Response:
        if request.headers["Authorization"] != SECRET:
            return refusal(403, "wrong token")
        if request.fails:
            return refusal(400, "this upload fails")
        if len(self.entries) == NEW_CRATES_AT_ONCE and not self.has_limited:
            self.has_limited = True
            return refusal(429, "too many new crates", **{"Retry-After": formatdate(usegmt=True)})
        end = 4 + int.from_bytes(request.body[:4], "little")
        crate, file = json.loads(request.body[4:end]), request.body[end + 4 :]
        if len(file) != int.from_bytes(request.body[end : end + 4], "little"):
            return refusal(400, "wrong length")
        if crate["name"] in self.entries:
            return refusal(400, "this version exists")
        dependencies = [self.index_dependency(entry, crate["vers"]) for entry in crate["deps"]]
        for entry in dependencies:
            name = entry["package"] or entry["name"]
            if not entry["registry"] and name not in self.entries:
                return refusal(400, f"unknown dependency {name}")
        self.files[crate["name"]] = file
        self.entries[crate["name"]] = {
            **{key: crate[key] for key in ("name", "vers", "features", "links", "rust_version")},
            "deps": dependencies,
            "cksum": hashlib.sha256(file).hexdigest(),
            "yanked": False,
        }
        return Response(200, {"warnings": {"other": []}})

    def index_dependency(self, entry: dict[str, Any], version: str) -> dict[str, Any]:
        """Cargo takes the dependencies that are not part of the release from crates.io."""
        is_ours = (self.release / f"crates/{entry['name']}-{version}.crate").exists()
        alias = entry.get("explicit_name_in_toml")
        same = ("features", "optional", "default_features", "target", "kind")
        return {
            **{key: entry[key] for key in same},
            "name": alias or entry["name"],
            "package": entry["name"] if alias else None,
            "req": entry["version_req"],
            "registry": None if is_ours else CRATES_IO,
        }
