import math
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from unittest.mock import Mock

import pytest
from fake_cluster import PATIENCE, FakeCluster
from simulation import Simulation

from fencepost import (
    Client,
    _clock,
    _connection,
    _discovery,
    _fork,
    _node,
    _operation,
    _progress,
    _runtime,
    _stalls,
    _window,
)


class Clock:
    """The clock of leases. It moves only by suspends of the machine."""

    seconds = 0.0

    def advance(self, seconds):
        self.seconds += seconds


def pytest_runtest_teardown():
    """Ends the holds that a test has not released. `close` would wait for them as running work."""

    def end_all(worker):
        for operation in worker.operations.copy():
            operation.close(spares_work=False)

    for each in _fork.never_finalized.copy():
        if isinstance(each, _runtime._Worker):
            each.call(end_all, each)


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch):
    for name in list(os.environ):
        if name.startswith("FENCEPOST_"):
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _no_stalls(monkeypatch):
    """A jump of the clock or a busy machine would add renewals, and change messages."""
    monkeypatch.setattr(_stalls, "_LATE_SECONDS_MIN", math.inf)


@pytest.fixture(autouse=True)
def _no_client_outlives_its_test():
    """Tests patch whole classes, so the thread of an earlier client would get their faults."""
    before = _fork.never_finalized.copy()
    yield
    for each in _fork.never_finalized.copy() - before:
        if isinstance(each, _runtime._Worker):
            each.finished.wait(PATIENCE)
            assert each.finished.is_done(), "a client of this test still runs"


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(_clock, "now", lambda: _clock.Instant(0, clock.seconds))
    return clock


@pytest.fixture
def cluster(monkeypatch, clock):
    cluster = FakeCluster()
    send = _connection.GrpcConnection.send

    def send_patiently(channel, request, timeout, **options):
        # Only frozen nodes time out, so that a stall of this process causes no extra attempts.
        address = channel._node.address
        frozen = any(fake.frozen and fake.address == address for fake in cluster.nodes)
        return send(channel, request, timeout if frozen else 2 * PATIENCE, **options)

    monkeypatch.setattr(_connection.GrpcConnection, "send", send_patiently)
    # Nor does such a stall make a node seem slow, which would change timeouts and add calls.
    monkeypatch.setattr(_progress, "_LATENCY_FACTOR", 0)
    monkeypatch.setattr(_window, "_NEAR_LATENCY", PATIENCE)
    monkeypatch.setattr(_node.Connection, "ask", Mock())
    monkeypatch.setattr(_discovery, "_GRACE", PATIENCE)
    monkeypatch.setattr(_operation, "CANCELLED_SECONDS", PATIENCE)
    monkeypatch.setattr(_operation, "FAILED_SECONDS", PATIENCE)
    yield cluster
    for node in cluster.nodes:
        node.server.stop(None)


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield client


@pytest.fixture
def simulation(monkeypatch):
    with closing(Simulation(monkeypatch)) as simulation:
        yield simulation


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
