"""Builds the package with maturin, after it has checked for the compilers.

Without Rust, maturin would download one. Without a C compiler, it would fail much later.
"""

import os
import shutil
import sys
from collections.abc import Mapping
from typing import Any

import maturin
from maturin import (
    build_editable,
    build_sdist,
    build_wheel,
    prepare_metadata_for_build_editable,
    prepare_metadata_for_build_wheel,
)

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_editable",
    "prepare_metadata_for_build_wheel",
]

_MISSING = """
Building fencepost needs Rust 1.100 or newer (https://rustup.rs) and a C compiler (on Debian:
apt install build-essential), but {} is not on the PATH. A machine without compilers can install a
wheel from another one: see "Install" in the README of the Python client.
"""

os.environ["MATURIN_NO_INSTALL_RUST"] = "1"
os.environ["MATURIN_NO_MISSING_BUILD_BACKEND_WARNING"] = "1"


def get_requires_for_build_wheel(config_settings: Mapping[str, Any] | None = None) -> list[str]:
    # On Windows, Rust finds Visual Studio without the PATH.
    programs = ["cargo"] if sys.platform == "win32" or "CC" in os.environ else ["cargo", "cc"]
    if missing := [f"`{name}`" for name in programs if not shutil.which(name)]:
        sys.exit(_MISSING.format(" or ".join(missing)))
    return list(maturin.get_requires_for_build_wheel(config_settings))


get_requires_for_build_editable = get_requires_for_build_sdist = get_requires_for_build_wheel
