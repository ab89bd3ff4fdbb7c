"""Tests tools/publish with a small release and the mocks. All destinations are on loopback."""

import hashlib
import io
import os
import pty
import shutil
import subprocess
import tarfile
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from unittest.mock import patch

import pytest
from messages import DROPPED, SECRET
from npm import ONE_TIME_PASSWORD
from releasing.publishing.command import main, parse_arguments, prepare
from releasing.publishing.crates import MAX_ATTEMPTS, RATE_LIMIT_SECONDS
from releasing.publishing.release import PublishError, Release
from releasing.publishing.target import is_loopback

from server import Server

PUBLISH = Path(__file__).parents[3] / "tools/publish"
HOME = "https://example.invalid/locks"
MOCKED = ("maven", "crates", "github")
# Each depends on the next, so the order of upload is the reverse of the alphabet.
CRATES = [f"lock-{letter}" for letter in "abcdef"]


def write(file: Path, content: str | dict[str, str]) -> None:
    """A dictionary becomes an archive."""
    file.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        file.write_text(content)
        return
    with tarfile.open(file, "w:gz") as tar:
        for name, text in content.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))


def write_checksums(release: Path) -> None:
    files = [file for file in release.rglob("*") if file.is_file() and file.name != "SHA256SUMS"]
    lines = (f"{hashlib.sha256(f.read_bytes()).hexdigest()}  {f.relative_to(release)}\n" for f in files)
    write(release / "SHA256SUMS", "".join(lines))


def write_release(release: Path, has_home: bool = True) -> None:
    def home(text: str) -> str:
        return text if has_home else ""

    write(release / "RELEASE", f"version=1.0.0\ncommit={'a' * 40}\nmissing=\n")
    for name, dependency in zip(CRATES, [*CRATES[1:], "serde"], strict=True):
        manifest = f'[package]\nname = "{name}"\nversion = "1.0.0"\n' + home(f'repository = "{HOME}"')
        table = "dev-dependencies" if name == "lock-b" else "target.'cfg(unix)'.dependencies"
        manifest += f'\n[{table}.alias]\npackage = "{dependency}"\nversion = "1"\n'
        write(release / f"crates/{name}-1.0.0.crate", {f"{name}-1.0.0/Cargo.toml": manifest})
    pom = "<groupId>a.b</groupId><artifactId>lock</artifactId><name/><description/><licenses/>"
    stem = release / "maven/a/b/lock/1.0.0/lock-1.0.0"
    write(Path(f"{stem}.pom"), f"<project>{pom}{home('<url/><scm/><developers/>')}</project>")
    for suffix in ("", "-sources", "-javadoc"):
        write(Path(f"{stem}{suffix}.jar"), "classes")
    metadata = "Name: lock\n" + home(f"Project-URL: Repository, {HOME}\n")
    write(release / "pypi/lock-1.0.0.tar.gz", {"lock-1.0.0/PKG-INFO": metadata})
    package = '{"name": "lock", "version": "1.0.0"' + home(f', "repository": "{HOME}"') + "}"
    write(release / "npm/lock-1.0.0.tgz", {"package/package.json": package})
    values = f'image: "{home("example.invalid/a/lock:1.0.0")}"'
    write(release / "chart/lock.tgz", {"lock/values.yaml": values, "lock/Chart.yaml": "name: lock"})
    for name in ("image/lock.oci.tar", "github/lock.deb", "github/lock.tar.gz"):
        write(release / name, name)
    write_checksums(release)


@dataclass
class Setup:
    release: Path
    server: Server
    environment: dict[str, str]

    def publish(self, *arguments: str, status: int = 0) -> str:
        command = [str(PUBLISH), "--from", str(self.release), *arguments]
        result = subprocess.run(command, env=self.environment, capture_output=True, text=True)
        assert result.returncode == status, result.stdout + result.stderr
        assert "Traceback" not in result.stderr
        return result.stdout + result.stderr

    def pauses(self, target: str, status: int = 0) -> list[float]:
        """Publishes in this process, and returns the pauses instead of making them."""
        with (
            patch.dict(os.environ, self.environment, GNUPGHOME=os.environ["GNUPGHOME"], clear=True),
            patch("sys.argv", ["publish", "--from", str(self.release), target]),
            patch("time.sleep") as sleep,
        ):
            assert main() == status
        return [call.args[0] for call in sleep.call_args_list]

    def refusal(self, *arguments: str) -> str:
        """Also checks that nothing was uploaded."""
        self.server.requests.clear()
        output = self.publish(*arguments, status=1)
        assert self.writes() == []
        return output

    def writes(self) -> list[str]:
        return [request for request in self.server.requests if not request.startswith("GET")]


@pytest.fixture(scope="session")
def key(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """An armored secret key. The mock finds its public key in $GNUPGHOME."""
    os.environ["GNUPGHOME"] = str(tmp_path_factory.mktemp("gpg"))
    write(Path(os.environ["GNUPGHOME"], "gpg-agent.conf"), "s2k-count 65536")
    gpg = ["gpg", "--batch", "--quiet", "--pinentry-mode=loopback", f"--passphrase={SECRET}"]
    subprocess.run([*gpg, "--quick-generate-key", "test", "ed25519"], check=True)
    yield subprocess.check_output([*gpg, "--armor", "--export-secret-keys"], text=True)
    subprocess.run(["gpgconf", "--kill", "gpg-agent"], check=True)


@pytest.fixture
def setup(tmp_path: Path, key: str) -> Iterator[Setup]:
    release = tmp_path / "release"
    write_release(release)
    with Server(0, release) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        secrets = ["CARGO_REGISTRY_TOKEN", "GH_TOKEN", "MAVEN_GPG_PASSPHRASE"]
        secrets += ["MAVEN_CENTRAL_USERNAME", "MAVEN_CENTRAL_PASSWORD"]
        environment = {
            **dict.fromkeys(secrets, SECRET),
            "PATH": os.environ["PATH"],
            "MAVEN_GPG_KEY": key,
            "FENCEPOST_CRATES_INDEX": f"{server.url}/crates",
            "FENCEPOST_PYPI_UPLOAD": f"{server.url}/unused",
            "FENCEPOST_PYPI_INDEX": f"{server.url}/unused",
            "FENCEPOST_NPM_REGISTRY": f"{server.url}/npm",
            "npm_config_registry": f"{server.url}/npm/",
            "npm_config_update_notifier": "false",
            "HOME": str(tmp_path),
            "FENCEPOST_MAVEN_PORTAL": f"{server.url}/central",
            "FENCEPOST_MAVEN_REPOSITORY": f"{server.url}/central/maven2",
            "FENCEPOST_IMAGE_REPOSITORY": f"127.0.0.1:{server.server_port}/unused",
            "FENCEPOST_CHART_REPOSITORY": f"127.0.0.1:{server.server_port}/unused",
            "FENCEPOST_GITHUB_API": f"{server.url}/github",
        }
        yield Setup(release, server, environment)
        server.shutdown()


def test_uploads_follow_the_dependencies_and_happen_once(setup: Setup) -> None:
    assert "for the registry's rate limit" in setup.publish(*reversed(MOCKED))
    assert list(setup.server.crates.files) == CRATES[::-1]
    registries = [request.split("/")[1] for request in setup.writes()]
    assert [name for name, _ in groupby(registries)] == ["central", "crates", "central", "github"]
    assert setup.writes()[-1] == "PATCH /github/releases/1"
    setup.server.requests.clear()
    setup.publish(*MOCKED)
    assert setup.writes() == []


def test_a_dry_run_lists_the_uploads_and_makes_none(setup: Setup) -> None:
    assert "[1/12] crates: lock-f-1.0.0.crate" in setup.publish("--dry-run", *MOCKED)
    assert setup.writes() == []


def test_a_validation_needs_no_tags_and_leaves_nothing(setup: Setup) -> None:
    setup.server.github.tags.clear()
    assert "VALIDATED" in setup.publish("--validate", "maven", "crates")
    assert not setup.server.central.private
    assert not setup.server.central.files
    assert not setup.server.crates.files


def test_maven_stays_private_until_the_crates_are_published(setup: Setup) -> None:
    setup.server.central.faults = [401]
    assert "has published nothing" in setup.publish(*MOCKED, status=1)
    setup.server.failures["crates/new"] = 2
    assert "VALIDATED" in setup.publish(*MOCKED, status=1)
    assert not setup.server.central.files
    setup.publish(*MOCKED)
    assert "a/b/lock/1.0.0/lock-1.0.0.jar" in setup.server.central.files


def test_a_second_run_uploads_the_remaining_crates(setup: Setup) -> None:
    setup.server.failures["crates/new"] = 2
    assert "lock-d-1.0.0.crate: PUT" in setup.publish("crates", "github", status=1)
    assert setup.server.github.releases == []
    assert "crates: 4 to upload" in setup.publish("crates", "github")
    assert list(setup.server.crates.files) == CRATES[::-1]


@pytest.mark.parametrize("status", [503, DROPPED])
@pytest.mark.parametrize("arrives", [False, True])
def test_a_crate_is_sent_again_only_if_the_index_lacks_it(setup: Setup, status: int, arrives: bool) -> None:
    setup.server.crates.faults = [(status, arrives)]
    assert setup.pauses("crates").count(RATE_LIMIT_SECONDS) == (0 if arrives else 1)
    assert list(setup.server.crates.files) == CRATES[::-1]


def test_the_attempts_for_a_crate_are_limited(setup: Setup) -> None:
    setup.server.crates.faults = [(503, False)] * (MAX_ATTEMPTS + 1)
    setup.pauses("crates", status=1)
    assert len(setup.writes()) == MAX_ATTEMPTS


def test_only_a_lasting_error_ends_the_wait_for_the_portal(setup: Setup) -> None:
    setup.server.central.faults = [502, 429, DROPPED, 401]
    assert len(setup.pauses("maven", status=1)) == 3


def test_a_bundle_is_sent_once_although_polls_fail(setup: Setup) -> None:
    setup.server.central.faults = [502, DROPPED]
    setup.pauses("maven")
    assert setup.writes().count("POST /central/api/v1/publisher/upload") == 1
    assert setup.server.central.states == []


def test_a_bundle_may_fail_because_an_earlier_one_is_published(setup: Setup) -> None:
    setup.server.central.in_progress = {"a/b/lock/1.0.0/lock-1.0.0.jar": b"classes"}
    assert "an earlier upload has this version" in setup.publish("maven")


def test_the_release_is_a_draft_until_a_second_run_has_replaced_a_broken_file(setup: Setup) -> None:
    setup.server.failures["github/assets"] = 1
    setup.publish("github", status=1)
    assert [page["draft"] for page in setup.server.github.releases] == [True]
    setup.publish("github")
    assert [page["draft"] for page in setup.server.github.releases] == [False]
    assert list(setup.server.github.files) == ["lock.deb", "lock.tar.gz", "SHA256SUMS"]


def test_a_bundle_is_not_sent_again_while_the_repository_lags(setup: Setup) -> None:
    setup.server.central.is_synchronized = False
    setup.publish("maven")
    assert "the Portal has this version" in setup.publish("maven")


@pytest.mark.parametrize("arguments", [("maven",), ("--validate", "maven"), MOCKED])
def test_the_portal_says_why_nothing_is_published(setup: Setup, arguments: tuple[str, ...]) -> None:
    next(setup.release.rglob("*-javadoc.jar")).unlink()
    write_checksums(setup.release)
    assert "lock-1.0.0-javadoc.jar is missing" in setup.publish(*arguments, status=1)
    assert all("/central/" in request for request in setup.writes())


@pytest.mark.parametrize(
    ("target", "name"),
    [("crates", "lock-c-1.0.0.crate"), ("maven", "lock-1.0.0.jar"), ("github", "lock.deb")],
)
def test_other_bytes_in_one_registry_stop_all_uploads(setup: Setup, target: str, name: str) -> None:
    setup.publish(target)
    with next(setup.release.rglob(name)).open("ab") as file:
        file.write(b"\0")
    write_checksums(setup.release)
    assert f"has {name} with other bytes" in setup.refusal(*MOCKED)


def test_changed_missing_and_added_files_are_refused(setup: Setup) -> None:
    write(setup.release / "github/lock.deb", "other")
    (setup.release / "github/lock.tar.gz").rename(setup.release / "github/notes")
    output = setup.refusal(*MOCKED)
    for text in ("lock.deb has changed", "lock.tar.gz is missing", "notes is not listed"):
        assert text in output


def test_a_release_without_a_home_needs_a_flag(setup: Setup) -> None:
    write_release(setup.release, has_home=False)
    assert setup.refusal().count("the release has no home") == 7
    setup.publish("--without-home", "github")


def test_a_release_with_missing_parts_needs_a_flag(setup: Setup) -> None:
    facts = setup.release / "RELEASE"
    write(facts, facts.read_text().replace("missing=", "missing=sbom image"))
    write_checksums(setup.release)
    assert "another commit: sbom image." in setup.refusal("crates")
    setup.publish("--incomplete", "crates")


@pytest.mark.parametrize("flag", ["--incomplete", "--without-home"])
def test_these_flags_need_loopback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flag: str) -> None:
    """`prepare` contacts no registry."""
    write_release(tmp_path / "release")
    monkeypatch.setenv("FENCEPOST_CRATES_INDEX", "https://example.invalid")
    monkeypatch.setattr("sys.argv", ["publish", flag, "crates"])
    with pytest.raises(PublishError, match=f"{flag} is only for loopback"):
        prepare(parse_arguments(), Release(tmp_path / "release"), tmp_path)


def test_other_scripts_resume_with_downloaded_files(setup: Setup, tmp_path: Path) -> None:
    setup.server.failures["github/assets"] = 1
    setup.publish(*MOCKED, status=1)
    checkout = tmp_path / "checkout"
    shutil.copytree(PUBLISH.parent / "releasing", checkout / "tools/releasing")
    shutil.copy(PUBLISH, checkout / "tools")
    shutil.copytree(setup.release, checkout / "files", copy_function=shutil.copyfile)
    command = ["tools/publish", "--from", "files", *MOCKED]
    subprocess.run(command, cwd=checkout, env=setup.environment, check=True)
    assert [page["draft"] for page in setup.server.github.releases] == [False]


def test_only_loopback_counts_as_loopback() -> None:
    assert all(map(is_loopback, ["http://127.0.0.1:80/a", "localhost:5000/a", "http://[::1]/"]))
    assert not any(map(is_loopback, ["", "127.0.0.1.example.invalid/a", "a.invalid/localhost"]))


def test_all_missing_credentials_are_reported_together(setup: Setup) -> None:
    del setup.environment["GH_TOKEN"], setup.environment["MAVEN_CENTRAL_PASSWORD"]
    output = setup.refusal()
    for name in ("UV_PUBLISH_TOKEN", "MAVEN_CENTRAL_PASSWORD", "OCI_PASSWORD", "GH_TOKEN"):
        assert f"set {name}" in output
    assert setup.server.requests == []


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("MAVEN_GPG_PASSPHRASE", "check MAVEN_GPG_KEY"),
        ("MAVEN_CENTRAL_PASSWORD", "returned 401"),
        ("GH_TOKEN", "returned 401"),
    ],
)
def test_a_wrong_secret_stops_all_uploads(setup: Setup, name: str, text: str) -> None:
    setup.environment[name] = "wrong"
    assert text in setup.refusal(*MOCKED)


def test_both_tags_must_be_at_the_commit(setup: Setup) -> None:
    setup.server.github.tags.remove("clients/go/v1.0.0")
    assert "no tag clients/go/v1.0.0" in setup.refusal("crates", "github")
    setup.server.github.commit = "b" * 40
    assert "the tag v1.0.0 is at bbb" in setup.refusal("crates", "github")


def test_npm_takes_a_login_and_asks_for_the_second_factor(setup: Setup) -> None:
    assert "run `npm login`" in setup.refusal("npm")
    subprocess.run(["npm", "login", "--no-browser"], env=setup.environment, check=True, timeout=60)
    keyboard, terminal = pty.openpty()
    command = ["timeout", "60", str(PUBLISH), "--from", str(setup.release), "npm"]
    with (
        subprocess.Popen(command, env=setup.environment, stdin=terminal, stdout=terminal) as process,
        open(keyboard, "r+b", buffering=0) as user,
    ):
        os.close(terminal)
        screen = b""
        while b"Enter OTP" not in screen:
            # This fails if the command has ended.
            screen += user.read(1000)
        user.write(f"{ONE_TIME_PASSWORD}\n".encode())
        assert process.wait() == 0
    assert "npm: nothing to upload" in setup.publish("npm")


def test_a_token_of_npm_is_checked_although_the_job_could_use_trusted_publishing(setup: Setup) -> None:
    setup.environment |= {"NPM_TOKEN": "wrong", "ACTIONS_ID_TOKEN_REQUEST_URL": f"{setup.server.url}/unused"}
    assert "set a valid NPM_TOKEN" in setup.refusal("crates", "npm")
