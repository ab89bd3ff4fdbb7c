"""Tests with other packages and a real node. `.ci/clients/python long` runs them."""

import os
import signal
import socket
import subprocess
import sys
import textwrap
import time
from contextlib import suppress
from pathlib import Path

import pytest

import fencepost

PACKAGE = Path(__file__).resolve().parent.parent
# The bound of every wait, in seconds.
PATIENCE = 120


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.05)
    return value


def stop(process):
    """Ends a process that leads its own session, and its children."""
    process.terminate()
    with suppress(subprocess.TimeoutExpired):
        process.wait(10)
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def free_port():
    """Returns a port for a node, which also needs the ports that are 100 and 200 higher."""
    for port in range(21_000 + os.getpid() % 1000, 23_000):
        with suppress(OSError):
            for offset in (0, 100, 200):
                socket.create_server(("127.0.0.1", port + offset)).close()
            return port
    raise AssertionError("no port is free")


@pytest.fixture(scope="session")
def endpoint(tmp_path_factory):
    port, directory = free_port(), tmp_path_factory.mktemp("node")
    command = [os.environ["FENCEPOST_BINARY"], "dev", "--nodes=1", f"--port={port}"]
    node = subprocess.Popen([*command, f"--dir={directory}/data"], env={}, start_new_session=True)
    try:
        with fencepost.Client(f"127.0.0.1:{port}", timeout=PATIENCE) as client:
            client.inspect("ready")
        yield f"127.0.0.1:{port}"
    finally:
        stop(node)


@pytest.fixture
def start(endpoint, tmp_path):
    """Starts Python with these arguments in a temporary directory, as a client of the node."""
    started = []

    def start(*arguments, pass_fds=(), **variables):
        defaults = {
            "FENCEPOST_ENDPOINTS": endpoint,
            "FENCEPOST_TIMEOUT": "60s",
            "PYTHONPATH": f"{PACKAGE}/src:{PACKAGE}/examples",
        }
        process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=tmp_path,
            env=os.environ | defaults | variables,
            pass_fds=pass_fds,
            start_new_session=True,
        )
        started.append(process)
        return process

    yield start
    for process in started:
        stop(process)


@pytest.fixture
def run(start):
    def run(code):
        assert start("-c", textwrap.dedent(code)).wait(PATIENCE) == 0

    return run
