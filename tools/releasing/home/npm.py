"""The npm package. After a replacement, projects install it under the alias `fencepost`, so no import changes."""

import json
from typing import Any

from .files import Files
from .names import Home, Naming

_DIRECTORY = "clients/typescript"
_MANIFEST = f"{_DIRECTORY}/package.json"
_LOCK_FILE = f"{_DIRECTORY}/package-lock.json"
# Node.js lets a package import itself only by its own name.
_ALIAS_FOR_EXAMPLE = "mkdir -p build/node_modules && ln -sfn ../.. build/node_modules/fencepost && "

NAMING = Naming(
    flag="--npm",
    pattern=r"(?=.{1,214}$)(@[a-z0-9][a-z0-9._-]*/)?[a-z0-9][a-z0-9._-]*",
    rule="is NAME or @SCOPE/NAME, and has up to 214 of a-z, 0-9, ., - and _",
    normalize=str,
)


def names(files: Files) -> list[str]:
    return [json.loads(files[_MANIFEST])["name"]]


def rewrite(files: Files, home: Home) -> None:
    package = json.loads(files[_MANIFEST])
    name = package["name"] = home.npm[package["name"]]
    fields = {
        "author": {"name": home.maintainer.name, "email": home.maintainer.email},
        "repository": {"type": "git", "url": f"git+{home.repository.url}.git", "directory": _DIRECTORY},
    }
    # An update keeps the position of a key, so the fields stand after the license.
    head = list(package.items())[: list(package).index("license") + 1]
    package = dict(head) | fields | package | fields
    if name != "fencepost" and _ALIAS_FOR_EXAMPLE not in package["scripts"]["example"]:
        package["scripts"]["example"] = _ALIAS_FOR_EXAMPLE + package["scripts"]["example"]
    files[_MANIFEST] = _format(package)

    lock = json.loads(files[_LOCK_FILE])
    lock["name"] = lock["packages"][""]["name"] = name
    files[_LOCK_FILE] = _format(lock)


def _format(document: dict[str, Any]) -> str:
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"
