"""Installs the Python client's wheel for this system, and takes a lock: `client.py OUTPUT`.

OUTPUT is from deploy/release. This script needs only Python, so it also runs on Windows and Alpine.
"""

import subprocess
import sys
import tempfile
import venv
from pathlib import Path

PROGRAM = """
import fencepost.guard
from fencepost.testing import MemoryCluster

with MemoryCluster.isolated().client() as client:
    with client.hold("reports") as first:
        first.check()
    with client.hold("reports") as second:
        assert second.token > first.token
"""


def try_wheel(packages: Path, environment: Path) -> None:
    (source,) = packages.glob("*.tar.gz")
    name = source.name.partition("-")[0]
    venv.create(environment, with_pip=True)
    python = environment / ("Scripts" if sys.platform == "win32" else "bin") / "python"
    options = ["--disable-pip-version-check", "--no-index", "--only-binary=:all:", f"--find-links={packages}"]
    subprocess.run([python, "-m", "pip", "install", "--quiet", *options, name], check=True)
    subprocess.run([python, "-I", "-c", PROGRAM], check=True, timeout=120)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        try_wheel(Path(sys.argv[1], "pypi"), Path(directory))
