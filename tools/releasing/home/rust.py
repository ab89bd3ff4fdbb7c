"""The crates. A renamed crate keeps the name of its library, so no `use` changes."""

import re
import tomllib

from .files import Files, quoted
from .names import Home, HomeError, Naming

NAMING = Naming(
    flag="--crate",
    pattern=r"[a-z][a-z0-9_-]{0,63}",
    rule="starts with a letter, and has up to 64 of a-z, 0-9, - and _",
    normalize=lambda name: name.replace("_", "-"),
)


def version(files: Files) -> str:
    return str(tomllib.loads(files["Cargo.toml"])["workspace"]["package"]["version"])


def name(files: Files, manifest: str) -> str:
    return str(tomllib.loads(files[manifest])["package"]["name"])


def names(files: Files) -> list[str]:
    return [name(files, manifest) for manifest in _published_manifests(files)]


def _published_manifests(files: Files) -> list[str]:
    members = tomllib.loads(files["Cargo.toml"])["workspace"]["members"]
    manifests = ["Cargo.toml", *(f"{member}/Cargo.toml" for member in members)]
    return [path for path in manifests if tomllib.loads(files[path])["package"].get("publish", True)]


def rewrite(files: Files, home: Home) -> None:
    files.set_lines(
        "Cargo.toml",
        after=r"^\[workspace\.package\]\n(.+\n)*",
        old=r"^(repository|authors) = .*\n",
        new=f"repository = {quoted(home.repository.url)}\nauthors = [{quoted(str(home.maintainer))}]\n",
    )
    for manifest in _published_manifests(files):
        files.set_lines(
            manifest,
            after=r"^license\.workspace = true\n",
            old=r"^(repository|authors)\.workspace = true\n",
            new="repository.workspace = true\nauthors.workspace = true\n",
        )
        old = name(files, manifest)
        new = home.crates[old]
        if new != old:
            _rename_in_lock_files(files, old, new)
            _rename_in_manifests(files, manifest, old, new)
            _rename_in_scripts(files, old, new)
        _rewrite_documents(files, old, new, home.version)


def _rename_in_manifests(files: Files, manifest: str, old: str, new: str) -> None:
    files.replace_first(manifest, rf'^name = "{old}"$', f'name = "{new}"')
    library = tomllib.loads(files[manifest]).get("lib")
    if library is not None and "name" not in library:
        files.replace_first(manifest, r"^\[lib\]\n", f'[lib]\nname = "{old.replace("-", "_")}"\n')
    # Dependencies keep their keys, to which features refer.
    manifests = files.matching("*Cargo.toml")
    files.replace_all(manifests, rf'\bpackage = "{old}"', f'package = "{new}"')
    files.replace_all(manifests, rf"^{old} = \{{ (?=(version|path) = )", f'{old} = {{ package = "{new}", ')
    files.replace_all(manifests, rf"^{old}(?= = \{{ opt-level)", new)


def _rename_in_lock_files(files: Files, old: str, new: str) -> None:
    """Also restores cargo's order. Cargo itself would need the registry for this."""
    for path in files.matching("*Cargo.lock"):
        if f'\nname = "{new}"\n' in files[path]:
            raise HomeError(f"--crate has the new name {new!r}, which another crate in {path} has")
        files.replace_all([path], rf'"{old}"', f'"{new}"')
        files.replace_all([path], r'(^ ".*",\n)+', _sort_dependencies)
        head, *packages = files[path].rstrip("\n").split("\n\n[[package]]\n")
        packages.sort(key=lambda package: package.split('"')[1])
        files[path] = "\n\n[[package]]\n".join([head, *packages]) + "\n"


def _sort_dependencies(match: re.Match[str]) -> str:
    return "".join(sorted(match[0].splitlines(keepends=True), key=lambda line: line.split('"')[1].split()[0]))


def _rename_in_scripts(files: Files, old: str, new: str) -> None:
    """The program and other things are called fencepost too, so only these places name a crate."""
    word = rf"(?<![\w./-]){old}(?![\w./-])"
    commands = files.matching(".ci/*", ".cargo/*", "*.md")
    files.replace_all(commands, rf"((?:\bcargo|^ +without) .*(?:-p|--package)[ =]){word}", lambda match: match[1] + new)
    files.replace_all(["tests/system/run"], rf"(?<=\.package\.){old}(?=\.)", new)
    files.replace_all([".ci/portable"], r"^readonly \w+=\(.*\)$", lambda match: re.sub(word, new, match[0]))


def _rewrite_documents(files: Files, old: str, new: str, version: str) -> None:
    """Makes the examples of dependencies use the registry."""
    documents = files.matching("README.md", "docs/*.md", "src/*.md", "src/*.rs")
    series = ".".join(version.split(".")[:2])

    def dependency(match: re.Match[str]) -> str:
        source = f'{{ version = "{series}"{match["rest"]} }}' if match["rest"] else f'"{series}"'
        return f"{match['comment']}{new} = {source}"

    files.replace_all(
        documents, rf'^(?P<comment>//! |){old} = ("[\d.]+"|\{{ (path|git|version) = "[^"]*"(?P<rest>.*) \}})$', dependency
    )
    # In prose, `fencepost` may be the program, and a name without this word may be anything.
    if old != "fencepost" and "fencepost" in old:
        files.replace_all(documents, rf"(?<=[`>]){old}(?=[`<])", new)
