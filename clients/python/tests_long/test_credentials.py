"""Credentials that a forked child, or a client that starts late, can no longer read."""

import os
import re
import subprocess
from contextlib import suppress

import pytest
from conftest import eventually, free_port, stop

from fencepost import CallFailedError, Client

PROGRAM = """
import os, shutil, fencepost

def piped(path):
    reader, writer = os.pipe()
    os.write(writer, open(path, "rb").read())
    os.close(writer)
    return f"/dev/fd/{{reader}}"

def copied(path):
    return shutil.copy(path, "copies")

os.mkdir("copies")
files = {{field: {source}(path) for field, path in {files!r}.items()}}
client = fencepost.Client({endpoint!r}, **files)
shutil.rmtree("copies")
for _ in range(2):
    if (child := os.fork()) == 0:
        with client, client.hold("app/r"):
            pass
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    with client.hold("app/r"):
        pass
"""


@pytest.fixture(scope="module")
def secure_node(tmp_path_factory):
    """Returns the endpoint of a node with TLS and access control, and the folder of its files."""
    binary, port, folder = (
        os.environ["FENCEPOST_BINARY"],
        free_port(),
        tmp_path_factory.mktemp("tls"),
    )
    files, endpoint = folder / "data/tls", f"127.0.0.1:{port}"
    command = [binary, "dev", "--tls", "--nodes=1", f"--port={port}", f"--dir={folder}/data"]
    node = subprocess.Popen(command, env={}, start_new_session=True, stdout=subprocess.PIPE)

    def accepts_token():
        with suppress(CallFailedError):
            return client.inspect("app/r")

    try:
        assert any(b"ready" in line for line in node.stdout)
        made = subprocess.check_output([binary, "token", f"--file={files}/token"], text=True)
        (digest,) = set(re.findall(r"sha256:\w+", made))
        with open(files / "access.toml", "a") as access:
            access.write(f'\n[job]\ntokens = ["{digest}"]\nhold = ["app/"]\n')
        with Client(endpoint, ca=files / "ca.pem", access_token_file=files / "token") as client:
            eventually(accepts_token)
        yield endpoint, files
    finally:
        stop(node)


@pytest.mark.parametrize("source", ["piped", "copied"])
@pytest.mark.parametrize(
    "names", [{"cert": "app.pem", "key": "app-key.pem"}, {"access_token_file": "token"}]
)
def test_client_keeps_what_it_has_read(secure_node, run, source, names):
    endpoint, folder = secure_node
    files = {field: str(folder / name) for field, name in (names | {"ca": "ca.pem"}).items()}
    run(PROGRAM.format(source=source, files=files, endpoint=endpoint))
