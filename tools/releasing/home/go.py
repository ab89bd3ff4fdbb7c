"""Go's module path. Modules that only test or measure the client keep their own paths, which no server can have."""

import re
import tempfile
from pathlib import Path

from .files import Files, run
from .names import Home

DIRECTORY = "clients/go"


def module_path(home: Home) -> str:
    return f"{home.repository.host}/{home.repository.path}/{DIRECTORY}"


def rewrite(files: Files, home: Home) -> None:
    old, new = files.find(f"{DIRECTORY}/go.mod", r"^module (\S+)$")[1], module_path(home)
    # After `/`, it is part of a URL.
    changed = files.replace_all(files.matching("*.go", "*go.mod", "*.md"), rf"(?<![\w./-]){re.escape(old)}(?![\w-])", new)
    # The path no longer ends with the name of the package, so tell the reader.
    files.replace_all(changed, rf'^(\t|import )"{re.escape(new)}"$', lambda match: f'{match[1]}fencepost "{new}"')
    # Imports and requirements are sorted by path.
    for path in changed:
        if path.endswith(".go"):
            files[path] = run("gofmt", text=files[path])
        elif path.endswith("go.mod"):
            files[path] = _format_module_file(files[path])


def _format_module_file(text: str) -> str:
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "go.mod")
        file.write_text(text, encoding="utf-8")
        return run("go", "mod", "edit", "-fmt", "-print", str(file))
