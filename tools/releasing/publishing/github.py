"""The release on GitHub, through https://docs.github.com/rest/releases.

The release is a draft until it has all files, so users never see a part of it.
"""

import json
import os
import re
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

from . import web
from .crates import read_manifest
from .release import PublishError, Release, digest
from .target import Target, Upload, destinations, is_uploaded, missing_variables


class GitHub(Target):
    def __init__(self, release: Release, scratch: Path) -> None:
        self.release = release
        self.tag = f"v{release.version}"
        self.home = read_manifest(release.files("crates/*.crate")[0])["package"].get("repository")
        self.repository = re.fullmatch(r"https://github\.com/(.+?)(\.git)?/?", self.home or "")
        default = f"https://api.github.com/repos/{self.repository[1]}" if self.repository else ""
        self.destinations = destinations(FENCEPOST_GITHUB_API=default)
        self.api = self.destinations[0].rstrip("/")
        self.files = release.files("github/*")
        if not any(file.name == "SHA256SUMS" for file in self.files):
            # Downloads have no directories, so the list of the whole release would not fit them.
            sums = scratch / "SHA256SUMS"
            sums.write_text("".join(f"{digest(file)}  {file.name}\n" for file in self.files))
            self.files.append(sums)
        self.page: dict[str, Any] = {}

    def missing_home(self) -> str | None:
        return None if self.home else "the crates name no repository"

    def missing_needs(self) -> list[str]:
        if not self.api:
            return [f"{self.home} is not on GitHub: name the other targets, and upload github/*"]
        return missing_variables("GH_TOKEN")

    def call(self, method: str, url: str, body: bytes | None = None, **options: Any) -> Any:
        token = f"Bearer {os.environ['GH_TOKEN']}"
        return json.loads(web.request(method, url, body, authorization=token, **options) or "null")

    def plan(self) -> list[Upload]:
        # The second tag is the release of the Go module.
        for tag in (self.tag, f"clients/go/{self.tag}"):
            self.check_tag(tag)
        # Only this list has drafts. The newest releases come first.
        pages = self.call("GET", f"{self.api}/releases?per_page=100")
        self.page = next((page for page in pages if page["tag_name"] == self.tag), {})
        uploads = [] if self.page else [Upload(f"a draft of {self.tag}", self.create_draft)]
        assets = {asset["name"]: asset for asset in self.page.get("assets", [])}
        for file in self.files:
            asset = assets.get(file.name)
            complete = asset and asset["state"] == "uploaded"
            theirs = str(asset.get("digest")) if asset and complete else None
            if not is_uploaded(file.name, f"sha256:{digest(file)}", theirs):
                uploads.append(Upload(file.name, partial(self.send, file, asset)))
        if self.page.get("draft", True):
            uploads.append(Upload(f"the release {self.tag}", self.publish_draft))
        return uploads

    def check_tag(self, tag: str) -> None:
        try:
            target = self.call("GET", f"{self.api}/git/ref/tags/{tag}")["object"]
        except web.StatusError as error:
            if error.status == 404:
                raise PublishError(f"{self.api} has no tag {tag}: push it") from error
            raise
        while target["type"] == "tag":
            target = self.call("GET", f"{self.api}/git/tags/{target['sha']}")["object"]
        if target["sha"] != self.release.commit:
            raise PublishError(
                f"the tag {tag} is at {target['sha']}, but the files are from {self.release.commit}"
            )

    def create_draft(self) -> None:
        page = {"tag_name": self.tag, "name": self.tag, "draft": True}
        page["prerelease"] = self.release.is_prerelease
        if self.home:
            page["body"] = f"See [the changelog]({self.home}/blob/{self.tag}/CHANGELOG.md)."
        self.page = self.call("POST", f"{self.api}/releases", json.dumps(page).encode())

    def send(self, file: Path, incomplete: dict[str, Any] | None) -> None:
        if incomplete:
            self.call("DELETE", f"{self.api}/releases/assets/{incomplete['id']}")
        url = f"{self.page['upload_url'].partition('{')[0]}?name={quote(file.name)}"
        self.call("POST", url, file.read_bytes(), content_type="application/octet-stream")

    def publish_draft(self) -> None:
        self.call("PATCH", f"{self.api}/releases/{self.page['id']}", b'{"draft": false}')
