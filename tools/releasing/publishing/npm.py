"""The npm registry, through `npm publish`."""

import base64
import json
import os
import re
import shutil
from functools import partial
from pathlib import Path
from urllib.parse import quote

from . import web
from .release import PublishError, Release, digest, read_member
from .target import Target, Upload, destinations, has_oidc, is_uploaded, run, run_attached

FIRST_WITH_TRUSTED_PUBLISHING = [11, 5, 1]


def uses_trusted_publishing() -> bool:
    return has_oidc() and not os.environ.get("NPM_TOKEN")


class Npm(Target):
    def __init__(self, release: Release, scratch: Path) -> None:
        self.destinations = destinations(FENCEPOST_NPM_REGISTRY="https://registry.npmjs.org")
        self.registry = self.destinations[0].rstrip("/") + "/"
        self.file = release.file("npm/*.tgz")
        self.package = json.loads(read_member(self.file, "package/package.json"))
        self.tag = "next" if release.is_prerelease else "latest"
        self.options = [f"--registry={self.registry}"]
        if self.package["name"].startswith("@"):
            # The user's registry for this scope would win over --registry.
            self.options.append(f"--{self.package['name'].split('/')[0]}:registry={self.registry}")
        if os.environ.get("NPM_TOKEN"):
            # npm expands the variable, so the token is in no file and no command line.
            host = self.registry.partition(":")[2]
            (scratch / "npmrc").write_text(f"{host}:_authToken=${{NPM_TOKEN}}\n")
            self.options.append(f"--userconfig={scratch / 'npmrc'}")

    def missing_home(self) -> str | None:
        return None if "repository" in self.package else f"{self.file.name} names no repository"

    def missing_needs(self) -> list[str]:
        if not shutil.which("npm"):
            return ["install npm"]
        if uses_trusted_publishing():
            version = run("npm", "--version").decode().strip()
            if [int(part) for part in re.findall(r"\d+", version)] < FIRST_WITH_TRUSTED_PUBLISHING:
                return [f"trusted publishing needs npm 11.5.1 or newer, and this is {version}"]
        return []

    def plan(self) -> list[Upload]:
        if not uses_trusted_publishing():
            try:
                run("npm", "whoami", "--fetch-retries=0", *self.options)
            except PublishError as error:
                raise PublishError(f"run `npm login`, or set a valid NPM_TOKEN. {error}") from error
        ours = "sha512-" + base64.b64encode(bytes.fromhex(digest(self.file, "sha512"))).decode()
        if is_uploaded(self.file.name, ours, self.their_checksum()):
            return []
        command = ["npm", "publish", "--access=public", f"--tag={self.tag}", "--loglevel=warn"]
        if has_oidc():
            command.append("--provenance")
        return [Upload(self.file.name, partial(run_attached, *command, *self.options, self.file))]

    def their_checksum(self) -> str | None:
        page = json.loads(web.find(self.registry + quote(self.package["name"], safe="@")) or "{}")
        version = page.get("versions", {}).get(self.package["version"])
        return str(version["dist"].get("integrity", "")) if version else None
