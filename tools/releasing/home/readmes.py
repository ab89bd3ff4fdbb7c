"""The install commands. This part runs last, and reads the new names from the manifests."""

from . import go, npm, pypi, rust
from .files import Files
from .names import Home

_START = "<!-- tools/set-home writes the text from here -->\n"
_END = "<!-- to here -->\n"


def rewrite(files: Files, home: Home) -> None:
    _program(files, home)
    _libraries(files, home)
    _image_and_chart(files, home)
    _remove(files, "README.md", " No packages, images or libraries are published: you build them.")


def _program(files: Files, home: Home) -> None:
    url = home.repository.url
    _set_block(
        files,
        "README.md",
        "(?=You need Linux, Rust)",
        f"""\
On Linux, or on a Mac with Arm, run the demo without an installation or a compiler:

    uvx --from {pypi.name(files, pypi.PROGRAM)} fencepost demo

To install the program, take a tarball or a Debian package from [the releases]({url}/releases), or run one of these:

    pipx install {pypi.name(files, pypi.PROGRAM)}
    cargo install --locked {rust.name(files, "Cargo.toml")}

The rest of this section is for a clone of {url}.
""",
    )


def _libraries(files: Files, home: Home) -> None:
    _set_block(
        files,
        "src/client/README.md",
        r"Add the crates from the Git URL of this repository\. ",
        "Add the crates. Your code calls them `fencepost` and `fencepost_guards`.\n",
    )
    _set_block(
        files,
        "clients/go/README.md",
        r"The module's path is in a reserved domain .*? repository of fencepost\. ",
        f"    go get {go.module_path(home)}\n\nTo use a fork, point your module to its git repository.\n",
    )
    _set_block(
        files,
        "clients/python/README.md",
        r" Install the package by path, or from git\. ",
        f"    pip install {pypi.name(files, pypi.CLIENT)}\n\nYou can also install it by path, or from git.\n",
    )
    _set_block(
        files,
        "clients/java/README.md",
        r" Maven cannot install from a git URL, .*? this directory:\n\n",
        "Add the dependency below from Maven Central. To build the artifacts yourself, run this in this directory of a clone:\n",
    )
    (name,) = npm.names(files)
    command = "    npm install fencepost pg\n"
    if name != "fencepost":
        command = f"    npm install fencepost@npm:{name} pg\n\nWith this alias, you import it as `fencepost`.\n"
    _set_block(
        files,
        "clients/typescript/README.md",
        r"pnpm installs it from the git repository\. .*?\.tgz pg\n\n",
        f"{command}\nTo test it, run `npm ci` and `npm test` in this directory. It needs no cluster and no database.\n",
    )


def _image_and_chart(files: Files, home: Home) -> None:
    _set_block(
        files,
        "docs/containers.md",
        r"No registry has the image\. Build it in the root of the repository:\n\n",
        f"""\
    docker pull {home.image}:VERSION
    docker tag {home.image}:VERSION fencepost

Or build it in the root of the repository:
""",
    )
    _remove(files, "deploy/compose.yaml", " No registry has it.")
    # tools/publish puts the chart beside the image.
    chart = f"oci://{home.image.rpartition('/')[0]}/charts/fencepost"
    _set_block(
        files,
        "docs/kubernetes.md",
        r"\[Build the image\]\S+ and push it to your registry\. ",
        f"""\
The commands below run in a clone. Without one, replace `deploy/helm` in each, as in
`helm install fencepost {chart} --version VERSION`. The chart's default image is that of its version.
""",
    )
    files.replace_all(["docs/reference/kubernetes.md"], r"(?<=\*\*Without Helm\*\*, set )the image and ", "")


def _set_block(files: Files, path: str, original: str, text: str) -> None:
    """Replaces the block of an earlier run, or else the pattern `original`, whose lines may be wrapped anywhere."""
    block = f"{_START}\n{text}\n{_END}"
    if _START in files[path]:
        files.replace_first(path, f"(?s){_START}.*?{_END}", block)
    else:
        files.replace_first(path, r"(?s)\s*" + original.strip().replace(" ", r"\s+") + r"(?:(?<!\n)\s)?", f"\n\n{block}\n")


def _remove(files: Files, path: str, text: str) -> None:
    files.replace_all([path], text.replace(".", r"\.").replace(" ", r"\s+"), "")
