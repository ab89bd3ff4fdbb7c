"""The Python packages. After a replacement, the module and the command are still `fencepost`."""

import re
import tomllib

from .files import Files, quoted
from .names import Home, Naming

CLIENT = "clients/python/pyproject.toml"
PROGRAM = "tools/releasing/wheel/pyproject.toml"

NAMING = Naming(
    flag="--pypi",
    pattern=r"[a-z0-9]([a-z0-9._-]*[a-z0-9])?",
    rule="has only a-z, 0-9, ., - and _, and starts and ends with a letter or digit",
    normalize=lambda name: re.sub(r"[-_.]+", "-", name),
)


def name(files: Files, manifest: str) -> str:
    return str(tomllib.loads(files[manifest])["project"]["name"])


def names(files: Files) -> list[str]:
    return [name(files, CLIENT), name(files, PROGRAM)]


def rewrite(files: Files, home: Home) -> None:
    for manifest in (CLIENT, PROGRAM):
        old = name(files, manifest)
        files.replace_first(manifest, rf'^name = "{re.escape(old)}"$', f'name = "{home.pypi[old]}"')
        files.set_lines(
            manifest,
            after=r"^license = .*\n",
            old=r"^(authors|urls) = .*\n",
            new=f"authors = [{{ name = {quoted(home.maintainer.name)}, email = {quoted(home.maintainer.email)} }}]\n"
            f"urls = {{ Repository = {quoted(home.repository.url)} }}\n",
        )
