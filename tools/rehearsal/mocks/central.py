"""A mock of the Central Portal, and of the repository from which Maven installs.

It checks signatures with the public keys in $GNUPGHOME. It accepts POMs without a home, because
tools/publish has its own check for that.
"""

import base64
import hashlib
import io
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator
from email import message_from_bytes
from pathlib import Path
from xml.etree import ElementTree

from messages import SECRET, Request, Response

TOKEN = "Bearer " + base64.b64encode(f"{SECRET}:{SECRET}".encode()).decode()


def is_signed(content: bytes, signature: bytes) -> bool:
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_bytes(signature)
        command = ["gpg", "--batch", "--verify", file.name, "-"]
        return subprocess.run(command, input=content, capture_output=True).returncode == 0


def problems(files: dict[str, bytes]) -> Iterator[str]:
    for name, content in files.items():
        if not name.endswith((".jar", ".pom")):
            continue
        if not is_signed(content, files.get(f"{name}.asc", b"")):
            yield f"{name} has no valid signature"
        for kind in ("md5", "sha1"):
            if files.get(f"{name}.{kind}") != hashlib.new(kind, content).hexdigest().encode():
                yield f"{name} has no valid {kind}"
        if name.endswith(".pom"):
            pom = ElementTree.fromstring(content)
            tags = ["name", "description"] + ["licenses"] * (pom.find("{*}parent") is None)
            yield from (f"{name} lacks <{tag}>" for tag in tags if pom.find("{*}" + tag) is None)
            if pom.findtext("{*}packaging") != "pom":
                jars = (f"{name[:-4]}{suffix}.jar" for suffix in ("", "-sources", "-javadoc"))
                yield from (f"{jar} is missing" for jar in jars if jar not in files)


class Central:
    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        # The real repository shows the files later than the Portal.
        self.is_synchronized = True
        # The remaining answers about the latest deployment.
        self.states: list[dict[str, object]] = []
        # The statuses of the next questions about it.
        self.faults: list[int] = []
        # The files of an earlier deployment, which ends just before the next upload.
        self.in_progress: dict[str, bytes] = {}
        # The deployments that are validated, and neither published nor dropped.
        self.private: set[str] = set()
        self.uploads = 0

    def handle(self, request: Request) -> Response:
        if request.path.startswith("maven2/"):
            content = self.files.get(request.path.removeprefix("maven2/"))
            return Response(200, content) if content and self.is_synchronized else Response(404)
        if request.headers["Authorization"] != TOKEN:
            return Response(401)
        match request.method, request.path.removeprefix("api/v1/publisher/"):
            case "GET", "published":
                group = request.query["namespace"].replace(".", "/")
                directory = f"{group}/{request.query['name']}/{request.query['version']}/"
                return Response(200, {"published": any(n.startswith(directory) for n in self.files)})
            case "POST", "upload" if request.query["publishingType"] in ("AUTOMATIC", "USER_MANAGED"):
                return Response(502) if request.fails else self.upload(request)
            case "POST", "status" if request.query["id"] == str(self.uploads):
                return Response(self.faults.pop(0)) if self.faults else Response(200, self.states.pop(0))
            case "DELETE", path if path == f"deployment/{self.uploads}" and not self.states:
                self.private.discard(str(self.uploads))
                return Response(204, b"")
        return Response(404)

    def upload(self, request: Request) -> Response:
        head = f"Content-Type: {request.headers['Content-Type']}\r\n\r\n".encode()
        parts = message_from_bytes(head + request.body).walk()
        part = next(p for p in parts if p.get_param("name", header="Content-Disposition") == "bundle")
        content = part.get_payload(decode=True)
        assert isinstance(content, bytes)
        with zipfile.ZipFile(io.BytesIO(content)) as bundle:
            files = {name: bundle.read(name) for name in bundle.namelist()}
        self.files |= self.in_progress
        errors = [*problems(files), *(f"{name} exists" for name in files if name in self.files)]
        self.uploads += 1
        goal = "PUBLISHED" if request.query["publishingType"] == "AUTOMATIC" else "VALIDATED"
        self.states = [
            {"deploymentState": "VALIDATING"},
            {"deploymentState": "FAILED" if errors else goal, "errors": errors},
        ]
        if not errors and goal == "PUBLISHED":
            self.files |= files
        elif not errors:
            self.private.add(str(self.uploads))
        return Response(201, str(self.uploads).encode())
