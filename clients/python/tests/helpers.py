"""What the tests of the client share. The Rust client and tests/cases test the protocol."""

import os
import subprocess
import sys
import textwrap
import time

# The bound of every wait, in seconds.
PATIENCE = 60

# A program gets a cluster in memory, and a client of it.
PRELUDE = f"""
import asyncio, os, signal, sys, threading, time
import fencepost
from fencepost.testing import MemoryCluster
from helpers import PATIENCE, eventually, is_held, raises
memory = MemoryCluster.isolated()
client = memory.client(timeout={PATIENCE})
"""


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.005)


def is_held(client, resource="r"):
    return client.inspect(resource).token is not None


def raises(error_type, function, *arguments):
    """Returns the error. Programs use it, because pytest is slow to import."""
    try:
        function(*arguments)
    except error_type as error:
        return error
    raise AssertionError(f"{error_type.__name__} was not raised")


def run_program(code, *flags, first="", exit_code=0):
    """Runs the code in a new interpreter, and returns its standard error."""
    source = f"{first}\n{PRELUDE}\n{textwrap.dedent(code)}"
    result = subprocess.run(
        [sys.executable, "-Wignore::DeprecationWarning", *flags, "-c", source],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        timeout=2 * PATIENCE,
    )
    assert result.returncode == exit_code, result.stderr
    return result.stderr
