"""Maven Central, through https://central.sonatype.org/publish/publish-portal-api/.

All artifacts go up in one bundle, which the Portal publishes whole or not at all. A validation
uploads its own copy and drops it, so no run depends on a deployment of an earlier one.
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
        name = f"{len(self.files)} files of {self.group}"
        return [Upload(name, partial(self.send, bundle), partial(self.validate, bundle))]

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

    def validate(self, bundle: bytes) -> None:
        deployment = self.upload(bundle, "USER_MANAGED")
        self.wait_until(deployment, "VALIDATED")
        self.call("DELETE", f"deployment/{deployment}")

    def send(self, bundle: bytes) -> None:
        self.wait_until(self.upload(bundle, "AUTOMATIC"), "PUBLISHED")

    def upload(self, bundle: bytes, publishing_type: str) -> str:
        """Returns the id of the new deployment."""
        boundary = uuid.uuid4().hex
        head = (
            f"--{boundary}\r\n"
            'Content-Disposition: form-data; name="bundle"; filename="bundle.zip"\r\n'
            "Content-Type: application/octet-stream\r\n\r\n"
        )
        query = urlencode({"name": f"{self.group}-{self.version}", "publishingType": publishing_type})
        deployment = self.call(
            "POST",
            f"upload?{query}",
            head.encode() + bundle + f"\r\n--{boundary}--\r\n".encode(),
            content_type=f"multipart/form-data; boundary={boundary}",
            accept="*/*",
        )
        return deployment.decode().strip()

    def has_reached(self, deployment: str, goal: str) -> bool:
        """Returns whether the deployment has this state, and fails if the Portal has refused it."""
        status = json.loads(self.call("POST", f"status?id={deployment}"))
        state: str = status["deploymentState"]
        print(f"deployment {deployment}: {state}", flush=True)
        if state != "FAILED":
            return state == goal
        # The bundle of an interrupted run may have been in progress, and has won.
        if self.is_published():
            print("maven: an earlier upload has this version. Run this again later to compare the bytes.")
            return True
        raise PublishError(
            f"the Portal refused the bundle: {json.dumps(status.get('errors'), indent=2)}\n"
            "If it names another deployment, wait until that one is published, or drop it at "
            f"{self.portal}/publishing/deployments"
        )

    def wait_until(self, deployment: str, goal: str) -> None:
        deadline, pause = time.monotonic() + MAX_WAIT_SECONDS, 0.25
        while time.monotonic() < deadline:
            try:
                if self.has_reached(deployment, goal):
                    return
            except PublishError as error:
                if not web.is_temporary(error):
                    raise
                print(f"deployment {deployment}: {error}", flush=True)
            time.sleep(pause)
            pause = min(2 * pause, MAX_POLL_SECONDS)
        raise PublishError(
            f"deployment {deployment} is not {goal.lower()} after {MAX_WAIT_SECONDS} s. "
            f"Wait until it ends at {self.portal}/publishing/deployments"
        )
