"""An OCI registry, through skopeo for the image and Helm for the chart."""

import hashlib
import json
import os
import re
from functools import partial
from pathlib import Path

from .release import PublishError, Release, digest, read_member
from .target import (
    Target,
    Upload,
    destinations,
    is_loopback,
    is_uploaded,
    missing_tools,
    missing_variables,
    run,
    run_attached,
)

# Some registries deny access to a repository that does not exist yet. If the user really lacks
# the right, the upload fails too.
ABSENT = re.compile("manifest unknown|name unknown|denied")


def chart_value(release: Release, file: str, key: str) -> str:
    """Returns a plain text at the top level of one of the chart's YAML files."""
    text = read_member(release.file("chart/*.tgz"), f"*/{file}").decode()
    found = re.search(rf"""^{key}: *["']?([^\s"']*)""", text, re.MULTILINE)
    return found[1] if found else ""


class Registry(Target):
    """What the image and the chart share. The chart's default image says where both belong."""

    def __init__(self, release: Release, scratch: Path) -> None:
        self.version = release.version
        self.credentials = scratch / "auth.json"
        self.image = chart_value(release, "values.yaml", "image")
        self.image_repository = re.sub(r":[^/]*$", "", self.image)

    def missing_home(self) -> str | None:
        if self.image == f"{self.image_repository}:{self.version}":
            return None
        return f"the chart's image is '{self.image}', and must have the tag {self.version}"

    def missing_needs(self) -> list[str]:
        return missing_tools("skopeo") + missing_variables("OCI_USERNAME", "OCI_PASSWORD")

    def uses_tls(self) -> bool:
        return not is_loopback(self.destinations[0])

    def their_manifest(self, reference: str) -> bytes | None:
        """Logs in, which also checks the credentials."""
        options = f"--authfile={self.credentials}", f"--tls-verify={self.uses_tls()}"
        user = f"--username={os.environ['OCI_USERNAME']}", "--password-stdin"
        host = reference.split("/")[0]
        run("skopeo", "login", *options, *user, host, stdin=os.environ["OCI_PASSWORD"])
        try:
            return run("skopeo", "inspect", "--raw", *options, f"docker://{reference}")
        except PublishError as error:
            if ABSENT.search(str(error)):
                return None
            raise


class Image(Registry):
    def __init__(self, release: Release, scratch: Path) -> None:
        super().__init__(release, scratch)
        self.destinations = destinations(FENCEPOST_IMAGE_REPOSITORY=self.image_repository)
        self.file = release.file("image/*.oci.tar")

    def plan(self) -> list[Upload]:
        source, reference = f"oci-archive:{self.file}", f"{self.destinations[0]}:{self.version}"
        ours = hashlib.sha256(run("skopeo", "inspect", "--raw", source)).hexdigest()
        manifest = self.their_manifest(reference)
        if is_uploaded(reference, ours, hashlib.sha256(manifest).hexdigest() if manifest else None):
            return []
        command = ["skopeo", "copy", "--all", "--preserve-digests", "--retry-times=3"]
        command += [f"--authfile={self.credentials}", f"--dest-tls-verify={self.uses_tls()}"]
        return [Upload(reference, partial(run_attached, *command, source, f"docker://{reference}"))]


class Chart(Registry):
    def __init__(self, release: Release, scratch: Path) -> None:
        super().__init__(release, scratch)
        owner = self.image_repository.rpartition("/")[0]
        self.destinations = destinations(FENCEPOST_CHART_REPOSITORY=f"{owner}/charts")
        self.file = release.file("chart/*.tgz")
        self.name = chart_value(release, "Chart.yaml", "name")

    def missing_needs(self) -> list[str]:
        return missing_tools("helm") + super().missing_needs()

    def plan(self) -> list[Upload]:
        reference = f"{self.destinations[0]}/{self.name}:{self.version}"
        manifest = self.their_manifest(reference)
        theirs = json.loads(manifest)["layers"][0]["digest"] if manifest else None
        if is_uploaded(reference, f"sha256:{digest(self.file)}", theirs):
            return []
        command = ["helm", "push", str(self.file), f"oci://{self.destinations[0]}"]
        command += [f"--registry-config={self.credentials}", f"--plain-http={not self.uses_tls()}"]
        return [Upload(reference, partial(run_attached, *command))]
