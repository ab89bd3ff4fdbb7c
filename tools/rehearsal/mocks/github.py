"""A mock of GitHub's API for one repository, whose annotated tags are at the release's commit."""

import hashlib
import json
from pathlib import Path
from typing import Any

from messages import SECRET, Request, Response


class GitHub:
    def __init__(self, url: str, release: Path) -> None:
        self.url = url
        facts = dict(line.split("=", 1) for line in (release / "RELEASE").read_text().splitlines())
        self.commit = facts["commit"]
        self.tags = {f"v{facts['version']}", f"clients/go/v{facts['version']}"}
        self.releases: list[dict[str, Any]] = []
        self.files: dict[str, bytes] = {}

    def handle(self, request: Request) -> Response:
        if request.path.startswith("download/"):
            content = self.files.get(request.path.removeprefix("download/"))
            is_public = content is not None and not self.releases[0]["draft"]
            return Response(200, content) if is_public else Response(404)
        if request.headers["Authorization"] != f"Bearer {SECRET}":
            return Response(401, {"message": "Bad credentials"})
        match request.method, request.path.split("/"):
            case "GET", ["git", "ref", "tags", *tag] if "/".join(tag) in self.tags:
                return Response(200, {"object": {"type": "tag", "sha": "1"}})
            case "GET", ["git", "tags", "1"]:
                return Response(200, {"object": {"type": "commit", "sha": self.commit}})
            case "GET", ["releases"]:
                return Response(200, self.releases)
            case "POST", ["releases"]:
                added = {"id": 1, "assets": [], "upload_url": f"{self.url}/assets{{?name,label}}"}
                self.releases.append(json.loads(request.body) | added)
                return Response(201, self.releases[-1])
            case "PATCH", ["releases", "1"]:
                self.releases[0] |= json.loads(request.body)
                return Response(200, self.releases[0])
            case "POST", ["assets"]:
                return self.upload(request)
            case "DELETE", ["releases", "assets", number]:
                assets = self.releases[0]["assets"]
                assets[:] = [asset for asset in assets if asset["id"] != int(number)]
                return Response(204)
        return Response(404)

    def upload(self, request: Request) -> Response:
        assets, name = self.releases[0]["assets"], request.query["name"]
        if any(asset["name"] == name for asset in assets):
            return Response(422, {"message": "this name exists"})
        # A failed upload leaves an empty asset, which blocks its name.
        asset = {"id": len(assets), "name": name, "state": "starter", "digest": None}
        assets.append(asset)
        if request.fails:
            return Response(502)
        asset |= {"state": "uploaded", "digest": f"sha256:{hashlib.sha256(request.body).hexdigest()}"}
        self.files[name] = request.body
        return Response(201, asset)
