import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import PATIENCE

from fencepost.testing import MemoryCluster


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch):
    for name in list(os.environ):
        if name.startswith("FENCEPOST_"):
            monkeypatch.delenv(name)


@pytest.fixture
def memory():
    return MemoryCluster.isolated()


@pytest.fixture
def heard():
    """The events of `client`, which are complete when it has closed."""
    return []


@pytest.fixture
def client(memory, heard):
    with memory.client(timeout=PATIENCE, listener=heard.append) as client:
        yield client
        # `close` would wait for the holds that a test has left to other threads.
        for _, holdings in client._runtime._started.values():
            for holding in holdings._open.copy():
                holding.held.abandon()
                holding.end()


@pytest.fixture
def observer(memory):
    with memory.client() as client:
        yield client


@pytest.fixture
def background():
    pool = ThreadPoolExecutor()
    yield pool.submit
    pool.shutdown(wait=False)


@pytest.fixture(scope="session")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    """A self-signed certificate in PEM format."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key"
        " -subj /CN=ca"
    )
    return subprocess.check_output(command.split(), cwd=tmp_path_factory.mktemp("certificate"))
