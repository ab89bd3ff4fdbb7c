"""The directory that deploy/release has written."""

import hashlib
import tarfile
from fnmatch import fnmatchcase
from pathlib import Path


class PublishError(Exception):
    """A failure whose message is for the user."""


class Release:
    """A release whose files match their checksums."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        for name in ("RELEASE", "SHA256SUMS"):
            if not (directory / name).is_file():
                raise PublishError(f"{directory} has no {name}: run deploy/release, or use --from")
        self._verify()
        lines = (directory / "RELEASE").read_text().splitlines()
        facts = dict(line.partition("=")[::2] for line in lines)
        if not (facts.get("version") and facts.get("commit")):
            raise PublishError(f"{directory}/RELEASE lacks the version or the commit")
        self.version, self.commit = facts["version"], facts["commit"]
        if "missing" not in facts:
            raise PublishError(f"{directory}/RELEASE lacks the list of missing parts: build it again")
        self.missing_parts = facts["missing"].split()
        self.is_prerelease = "-" in self.version

    def _verify(self) -> None:
        sums = self.directory / "SHA256SUMS"
        listed = {self.directory / line[66:]: line[:64] for line in sums.read_text().splitlines()}
        found = {path for path in self.directory.rglob("*") if path.is_file()} - {sums}
        problems = [f"{path} is missing" for path in listed.keys() - found]
        problems += [f"{path} is not listed" for path in found - listed.keys()]
        problems += [f"{path} has changed" for path in found & listed.keys() if digest(path) != listed[path]]
        if problems:
            raise PublishError("\n  ".join(["the files differ from SHA256SUMS:", *sorted(problems)]))

    def files(self, pattern: str) -> list[Path]:
        """Returns at least one file."""
        if files := sorted(path for path in self.directory.glob(pattern) if path.is_file()):
            return files
        raise PublishError(f"the release has no {pattern}: run deploy/release with all parts")

    def file(self, pattern: str) -> Path:
        first, *others = self.files(pattern)
        if others:
            raise PublishError(f"the release has {len(others) + 1} files {pattern}, and needs one")
        return first


def digest(file: Path, algorithm: str = "sha256") -> str:
    with file.open("rb") as stream:
        return hashlib.file_digest(stream, algorithm).hexdigest()


def read_member(archive: Path, pattern: str) -> bytes:
    """Returns a file of a tar archive. A `*` in `pattern` matches within one name."""
    with tarfile.open(archive) as tar:
        for member in tar:
            name = member.name.removeprefix("./")
            matches = fnmatchcase(name, pattern) and name.count("/") == pattern.count("/")
            if matches and (stream := tar.extractfile(member)):
                return stream.read()
    raise PublishError(f"{archive} has no {pattern}")
