"""Installs the package with the commands of the README."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import PACKAGE, PATIENCE

ROOT = PACKAGE.parent.parent
USE_MEMORY_CLUSTER = """
from fencepost.testing import MemoryCluster

with MemoryCluster.isolated().client() as client, client.hold("r") as lease:
    lease.check()
"""


class User:
    """Runs commands in a directory with a new environment."""

    def __init__(self, directory: Path, repository: Path) -> None:
        self.directory, self.repository = directory, repository
        subprocess.run([sys.executable, "-m", "venv", directory / "venv"], check=True)
        # The builds share their dependencies, and do not optimize them.
        self.variables = {
            "CARGO_TARGET_DIR": str(repository.parent / "target"),
            **os.environ,
            "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
        }
        self.variables.pop("PYTHONPATH", None)

    def keep_only(self, *programs: str) -> None:
        """Removes all other programs from the PATH."""
        path = self.directory / "bin"
        path.mkdir()
        for name in programs:
            found = shutil.which(name)
            assert found, f"{name} is not installed"
            (path / name).symlink_to(found)
        self.variables["PATH"] = str(path)
        self.variables.pop("CC", None)

    def run(self, program: str, *arguments: str | Path, succeeds: bool = True) -> str:
        """Runs a program of the environment, and returns what it has printed."""
        result = subprocess.run(
            [self.directory / "venv/bin" / program, *arguments],
            cwd=self.directory,
            env=self.variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=15 * PATIENCE,
        )
        assert (result.returncode == 0) == succeeds, result.stdout
        return result.stdout

    def follow_readme(self, start: str, *, succeeds: bool = True) -> str:
        """Runs the one command of the README that starts with this text."""
        (line,) = re.findall(
            rf"(?m)^    ({re.escape(start)}.*)", (PACKAGE / "README.md").read_text()
        )
        line = line.replace("URL", self.repository.as_uri())
        line = line.replace("path/to/fencepost", shlex.quote(str(self.repository)))
        return self.run(*shlex.split(line), succeeds=succeeds)


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository with the sources of the checkout, including changes that are not committed."""
    copy = tmp_path_factory.mktemp("install") / "repository"
    ignore = shutil.ignore_patterns(".*_cache", ".venv", "__pycache__", "target", "*.so")
    for name in ("clients/python", "src"):
        shutil.copytree(ROOT / name, copy / name, symlinks=True, ignore=ignore)
    for name in ("Cargo.toml", "LICENSE-APACHE", "LICENSE-MIT"):
        shutil.copy(ROOT / name, copy)
    git = ["git", "-C", str(copy), "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for command in ("init --quiet", "add .", "commit --quiet --no-gpg-sign --message=test"):
        subprocess.run([*git, *command.split()], check=True)
    return copy


@pytest.fixture
def user(tmp_path: Path, repository: Path) -> User:
    return User(tmp_path, repository)


def test_readme_installs_from_a_git_url(user: User, endpoint: str) -> None:
    user.follow_readme('pip install "git+')
    user.run("python", "-I", "-c", f"import fencepost; fencepost.Client({endpoint!r}).inspect('r')")


def test_readme_builds_a_wheel_that_needs_no_compiler(user: User) -> None:
    user.follow_readme("pip wheel ")
    (wheel,) = user.directory.glob("dist/*.whl")
    user.keep_only()
    user.run("pip", "install", "--no-index", wheel)
    user.run("python", "-I", "-c", USE_MEMORY_CLUSTER)


@pytest.mark.parametrize(("present", "missing"), [("cc", "cargo"), ("cargo", "cc")])
def test_error_names_the_missing_compiler(user: User, present: str, missing: str) -> None:
    user.keep_only(present)
    printed = " ".join(user.follow_readme("pip install path/", succeeds=False).split())
    assert re.search(rf"needs Rust .* and a C compiler .* but `{missing}` is not on", printed)
