import os
import subprocess

import pytest

from guide import Reader
from servers import PATIENCE, Server, free_port, until
from shop import FENCEPOST, Shop


@pytest.fixture(scope="session", params=os.environ["FENCEPOST_POSTGRES_PROGRAMS"].split(":"))
def server(request):
    with Server(request.param) as server:
        yield server


@pytest.fixture
def shop(server):
    with Shop(server) as shop:
        yield shop


@pytest.fixture
def endpoint():
    """Starts a cluster with the issuer `dev`. Each test has a new one, because a minimum hold outlasts its job."""
    address = f"127.0.0.1:{free_port()}"
    with subprocess.Popen([FENCEPOST, "dev", "--nodes=1", "--ephemeral", f"--listen={address}"]) as cluster:
        try:
            until(lambda: subprocess.run([FENCEPOST, "status", f"--endpoints={address}"], timeout=PATIENCE).returncode == 0)
            yield address
        finally:
            cluster.terminate()


@pytest.fixture
def new_shop(server):
    """An empty database with the names of the guide. Roles belong to a server, so it has its own."""
    with Server(server.programs) as private, Shop(private, "nightly", "app", "shop", is_empty=True) as shop:
        yield shop


@pytest.fixture
def reader(new_shop, endpoint, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Reader(new_shop, endpoint)
