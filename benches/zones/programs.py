"""Finds or builds the programs. Each is built when a case first needs it."""

import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ZOOKEEPER_CLASS_PATH = ROOT / "target/bench-servers/zookeeper/*"

_GIVEN_FENCEPOST = os.environ.get("FENCEPOST_BINARY")


def clean_environment() -> None:
    """Keeps the user's cluster and proxies away from the nodes and their clients."""
    for name in list(os.environ):
        if name.startswith(("FENCEPOST_", "ETCD_", "ETCDCTL_")):
            del os.environ[name]
    for name in ("no_proxy", "NO_PROXY"):
        os.environ[name] = ",".join(filter(None, [os.environ.get(name), "10.77.0.0/24"]))
    os.environ["PATH"] += ":/usr/sbin"


def installed(name: str, package: str) -> Path:
    path = shutil.which(name)
    if path is None:
        sys.exit(f"{name} is missing: install it (Debian: {package}).")
    return Path(path).absolute()


@cache
def fencepost() -> Path:
    if _GIVEN_FENCEPOST:
        if not Path(_GIVEN_FENCEPOST).is_file():
            sys.exit(f"FENCEPOST_BINARY is {_GIVEN_FENCEPOST}, which is not a file.")
        return Path(_GIVEN_FENCEPOST).resolve()
    _build("cargo", "build", "--release", "--locked", "--bin", "fencepost")
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release/fencepost"


@cache
def etcd_directory() -> Path:
    """The directory of etcd and etcdctl."""
    _build("benches/servers/install", "etcd", "etcdctl")
    return ROOT / "target/bench-servers"


@cache
def go_load() -> Path:
    _build(".ci/clients/go", "zones")
    return ROOT / "target/clients/go/zones-load"


@cache
def curator_load() -> Path:
    _build("benches/servers/install", "zookeeper")
    _build(".ci/clients/java", "zones")
    return ROOT / "target/clients/java/zones-load"


@cache
def sync_delay_library() -> Path:
    """The library with which the tests slow the syncs of a node."""
    library = ROOT / "target/zones/preload.so"
    library.parent.mkdir(parents=True, exist_ok=True)
    _build("cc", "-O2", "-shared", "-fPIC", "-o", str(library), "tests/support/nodes/preload.c")
    return library


def _build(*command: str) -> None:
    if subprocess.run(command, cwd=ROOT, stdout=sys.stderr).returncode != 0:
        sys.exit(f"`{' '.join(command)}` failed.")
