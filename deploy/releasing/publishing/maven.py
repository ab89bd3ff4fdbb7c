"""Maven Central, through https://central.sonatype.org/publish/publish-portal-api/.

All artifacts go up in one bundle, which the Portal publishes whole or not at all.
"""

import base64
import hashlib
import io
import json
import os
import time
import uuid
import zipfile
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from xml.etree import ElementTree

from . import web
from .release import PublishError, Release, digest
from .target import (
    Target,
    Upload,
    destinations,
    is_uploaded,
    missing_tools,
    missing_variables,
    run,
)

MAX_WAIT_SECONDS = 3600
MAX_POLL_SECONDS = 30


class Maven(Target):
    def __init__(self, release: Release, scratch: Path) -> None:
        self.destinations = destinations(
            FENCEPOST_MAVEN_PORTAL="https://central.sonatype.com",
            FENCEPOST_MAVEN_REPOSITORY="https://repo.maven.apache.org/maven2",
        )
        self.portal, self.repository = (address.rstrip("/") for address in self.destinations)
        self.scratch = scratch
        self.root = release.directory / "maven"
        poms = release.files("maven/**/*.pom")
        self.files = poms + release.files("maven/**/*.jar")
        # The other POMs inherit the address and the maintainer.
        projects = (ElementTree.parse(pom).getroot() for pom in poms)
        self.parent = next(project for project in projects if project.find("{*}parent") is None)
        self.group = self.parent.findtext("{*}groupId")
        self.version = release.version

    def missing_home(self) -> str | None:
        tags = ("url", "scm", "developers")
        missing = [f"<{tag}>" for tag in tags if self.parent.find("{*}" + tag) is None]
        return f"the parent POM lacks {', '.join(missing)}" if missing else None

    def missing_needs(self) -> list[str]:
        credentials = missing_variables("MAVEN_CENTRAL_USERNAME", "MAVEN_CENTRAL_PASSWORD")
        return missing_tools("gpg") + credentials

    def plan(self) -> list[Upload]:
        present = [is_uploaded(f.name, digest(f, "sha1"), self.their_sha1(f)) for f in self.files]
        if all(present):
            return []
        # The repository shows the files some minutes after the Portal has published them.
        if self.is_published():
            print("maven: the Portal has this version. Run this again later to compare the bytes.")
            return []
        # Signing now finds a problem with the key before any upload.
        bundle = self.bundle()
        return [Upload(f"{len(self.files)} files of {self.group}", partial(self.send, bundle))]

    def is_published(self) -> bool:
        name = self.parent.findtext("{*}artifactId")
        query = urlencode({"namespace": self.group, "name": name, "version": self.version})
        return bool(json.loads(self.call("GET", f"published?{query}"))["published"])

    def their_sha1(self, file: Path) -> str | None:
        text = web.find(f"{self.repository}/{file.relative_to(self.root)}.sha1")
        return None if text is None else text[:40].decode()

    def call(self, method: str, path: str, body: bytes | None = None, **options: Any) -> bytes:
        user = f"{os.environ['MAVEN_CENTRAL_USERNAME']}:{os.environ['MAVEN_CENTRAL_PASSWORD']}"
        token = f"Bearer {base64.b64encode(user.encode()).decode()}"
        url = f"{self.portal}/api/v1/publisher/{path}"
        return web.request(method, url, body, authorization=token, **options)

    def signatures(self) -> dict[Path, bytes]:
        gpg = ["gpg", "--batch"]
        # The agent of this home exits when the directory is removed.
        if key := os.environ.get("MAVEN_GPG_KEY"):
            self.scratch.chmod(0o700)
            gpg += ["--homedir", str(self.scratch)]
            run(*gpg, "--import", stdin=key)
        if passphrase := os.environ.get("MAVEN_GPG_PASSPHRASE", ""):
            gpg += ["--pinentry-mode", "loopback", "--passphrase-fd", "0"]
        gpg += ["--armor", "--detach-sign", "--output", "-"]
        try:
            return {file: run(*gpg, file, stdin=passphrase) for file in self.files}
        except PublishError as error:
            raise PublishError(f"check MAVEN_GPG_KEY and MAVEN_GPG_PASSPHRASE. {error}") from error

    def bundle(self) -> bytes:
        buffer = io.BytesIO()
        with zipfile.ZipFile(buffer, "w") as bundle:
            for file, signature in self.signatures().items():
                name, content = file.relative_to(self.root), file.read_bytes()
                bundle.writestr(str(name), content)
                bundle.writestr(f"{name}.asc", signature)
                for kind in ("md5", "sha1"):
                    bundle.writestr(f"{name}.{kind}", hashlib.new(kind, content).hexdigest())
        return buffer.getvalue()

    def send(self, bundle: bytes) -> None:
        boundary = uuid.uuid4().hex
        head = (
            f"--{boundary}\r\n"
            'Content-Disposition: form-data; name="bundle"; filename="bundle.zip"\r\n'
            "Content-Type: application/octet-stream\r\n\r\n"
        )
        query = urlencode({"name": f"{self.group}-{self.version}", "publishingType": "AUTOMATIC"})
        deployment = self.call(
            "POST",
            f"upload?{query}",
            head.encode() + bundle + f"\r\n--{boundary}--\r\n".encode(),
            content_type=f"multipart/form-data; boundary={boundary}",
            accept="*/*",
        )
        self.wait_until_published(deployment.decode().strip())

    def has_ended(self, deployment: str) -> bool:
        """Returns whether the version is published, and fails if the Portal has refused it."""
        status = json.loads(self.call("POST", f"status?id={deployment}"))
        state: str = status["deploymentState"]
        print(f"deployment {deployment}: {state}", flush=True)
        if state != "FAILED":
            return state == "PUBLISHED"
        # The bundle of an interrupted run may have been in progress, and has won.
        if self.is_published():
            print("maven: an earlier upload has this version. Run this again later to compare the bytes.")
            return True
        raise PublishError(f"the Portal refused the bundle: {json.dumps(status.get('errors'), indent=2)}")

    def wait_until_published(self, deployment: str) -> None:
        deadline, pause = time.monotonic() + MAX_WAIT_SECONDS, 0.25
        while time.monotonic() < deadline:
            try:
                if self.has_ended(deployment):
                    return
            except PublishError as error:
                if not web.is_temporary(error):
                    raise
                print(f"deployment {deployment}: {error}", flush=True)
            time.sleep(pause)
            pause = min(2 * pause, MAX_POLL_SECONDS)
        raise PublishError(
            f"deployment {deployment} is not published after {MAX_WAIT_SECONDS} s. "
            f"Wait until it ends at {self.portal}/publishing/deployments"
        )
