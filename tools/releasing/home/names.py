"""Parses and checks what the owner enters."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self


class HomeError(Exception):
    """An argument is wrong, or a file is not as expected."""


_ADDRESS = re.compile(
    r"""(?: (?:git\+)?(?:https?|git)://(?:[^/@]+@)?(?P<web>[^/:@]+)/
          | (?:git\+)?ssh://(?:[^/@]+@)?(?P<ssh>[^/:@]+)(?::\d+)?/
          | (?:[^/@:]+@)?(?P<short>[^/:@]+)(?::(?!\d+/)/?|/) )
        (?P<path>.+?) (?:\.git)? /*""",
    re.VERBOSE | re.IGNORECASE,
)
_HOST = r"[a-z0-9]+(?:-+[a-z0-9]+)*(?:\.[a-z0-9]+(?:-+[a-z0-9]+)*)+"
# What Go allows in a module path, without the forms that look like options or hidden files.
_SEGMENT = r"[A-Za-z0-9_](?:[A-Za-z0-9_.-]*[A-Za-z0-9_-])?"


@dataclass(frozen=True)
class Repository:
    host: str
    path: str
    """Keeps its case: Go and npm's provenance compare it exactly."""

    @classmethod
    def parse(cls, address: str) -> Self:
        match = _ADDRESS.fullmatch(address.strip())
        host = (match["web"] or match["ssh"] or match["short"]).lower().removeprefix("www.") if match else ""
        path = match["path"] if match else ""
        if not re.fullmatch(_HOST, host) or not re.fullmatch(rf"{_SEGMENT}(/{_SEGMENT})+", path):
            # The address may contain a password, so the message leaves it out.
            raise HomeError("the address must be https://HOST/OWNER/NAME or git@HOST:OWNER/NAME.git, without a port or a query")
        if host == "github.com" and path.count("/") > 1:
            raise HomeError(f"the address names a page of a repository; use https://{host}/{'/'.join(path.split('/')[:2])}")
        if path.startswith("OWNER/"):
            raise HomeError("the address has the placeholder OWNER; use the name of your account or organization")
        return cls(host, path)

    @property
    def url(self) -> str:
        return f"https://{self.host}/{self.path}"


@dataclass(frozen=True)
class Maintainer:
    name: str
    email: str

    @classmethod
    def parse(cls, text: str) -> Self:
        match = re.fullmatch(r"([^<>\s][^<>]*?) *<([\w.+'-]+@[\w-]+(?:\.[\w-]+)+)>", text.strip())
        if not match or not text.strip().isprintable():
            example = "Lock Team <locks@example.com>"
            raise HomeError(f"--maintainer is {text!r}, but must be a name and an email address on one line, as in {example!r}")
        return cls(match[1], match[2])

    def __str__(self) -> str:
        return f"{self.name} <{self.email}>"


def maven_group(text: str) -> str:
    if not re.fullmatch(r"[a-z][a-z0-9]*(\.[a-z0-9_][a-z0-9_-]*)+", text):
        raise HomeError(f"--maven-group is {text!r}, but must be a reversed domain in lower case, such as io.github.owner")
    return text


def image_name(text: str | None, repository: Repository) -> str:
    if text is None:
        if repository.host != "github.com":
            raise HomeError(f"--image is required, because {repository.host} has no default registry")
        text = f"ghcr.io/{repository.path.lower()}"
    if not re.fullmatch(rf"{_HOST}(:\d+)?(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)+", text):
        raise HomeError(f"the image is {text!r}, but --image must be REGISTRY/PATH in lower case, without a tag")
    return text


@dataclass(frozen=True)
class Naming:
    """The rules of a registry for names."""

    flag: str
    pattern: str
    rule: str
    normalize: Callable[[str], str]
    """Gives the same result for names that the registry does not tell apart."""

    def apply(self, present: list[str], replacements: list[str]) -> dict[str, str]:
        """Maps each present name to its new one, which is the same unless a replacement `OLD=NEW` names it."""
        replaced: dict[str, str] = {}
        for replacement in replacements:
            old, separator, new = replacement.partition("=")
            if not separator or old not in present:
                raise HomeError(f"{self.flag} is {replacement!r}, but must be OLD=NEW, with OLD one of: {' '.join(present)}")
            if old in replaced:
                raise HomeError(f"{self.flag} replaces {old} twice")
            if not re.fullmatch(self.pattern, new):
                raise HomeError(f"{self.flag} has the new name {new!r}, but a name {self.rule}")
            others = [name for name in present if name != old] + list(replaced.values())
            if self.normalize(new) in map(self.normalize, others):
                raise HomeError(f"{self.flag} has the new name {new!r}, which another package of this project has")
            replaced[old] = new
        return {name: replaced.get(name, name) for name in present}


@dataclass(frozen=True)
class Home:
    """The new state. `crates`, `pypi` and `npm` map each present name to its new one."""

    repository: Repository
    maintainer: Maintainer
    maven_group: str
    image: str
    crates: dict[str, str]
    pypi: dict[str, str]
    npm: dict[str, str]
    version: str
