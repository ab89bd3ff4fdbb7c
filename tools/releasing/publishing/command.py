"""The command line, and the order of checks and uploads."""

import argparse
import sys
import tempfile
from pathlib import Path

from .crates import Crates
from .github import GitHub
from .maven import Maven
from .npm import Npm
from .oci import Chart, Image
from .pypi import PyPI
from .release import PublishError, Release
from .target import Target, Upload, is_loopback

# The chart needs the image. Maven Central cannot withdraw a version, so it follows the registries
# that can. The release on GitHub announces the others, so it is last.
TARGETS: dict[str, type[Target]] = {
    "crates": Crates,
    "pypi": PyPI,
    "npm": Npm,
    "image": Image,
    "chart": Chart,
    "maven": Maven,
    "github": GitHub,
}

DESCRIPTION = """\
Uploads the files of deploy/release. Most registries never let you replace a version.

Before the first upload, it checks the checksums, that no part is missing, the project's home,
the tools, that credentials are set, and what each registry has. It skips a file that is
already there, and stops if the registry has other bytes under its name. After a failure, run
it again with the same files. The checkout may be at another commit than the files.

Before anything is published, Maven Central validates a private copy of its files, which is
then dropped. The other registries have no such check.
"""

EPILOG = """\
targets, in the order of upload, and what they need:
  crates  CARGO_REGISTRY_TOKEN. crates.io takes 5 new crates at once, and then one in 10
          minutes. The command waits for that.
  pypi    uv, and UV_PUBLISH_TOKEN or trusted publishing.
  npm     npm, and `npm login`, NPM_TOKEN or trusted publishing (npm 11.5.1 or newer). npm asks
          for a second factor only if the input and the output are a terminal.
  image   skopeo, OCI_USERNAME and OCI_PASSWORD.
  chart   the same, and helm.
  maven   gpg, and MAVEN_CENTRAL_USERNAME and MAVEN_CENTRAL_PASSWORD: a user token of the
          Central Portal. It signs with gpg's default key, or with the armored secret key in
          MAVEN_GPG_KEY. MAVEN_GPG_PASSPHRASE unlocks the key.
  github  GH_TOKEN, with the right to write contents. The tags vVERSION and
          clients/go/vVERSION must be on GitHub, at the release's commit.

Trusted publishing needs a job of GitHub Actions with `id-token: write`. npm then also records
the provenance. For crates.io, rust-lang/crates-io-auth-action provides the token.

other destinations, and their defaults (set all variables of a target, or none):
  maven   FENCEPOST_MAVEN_PORTAL      https://central.sonatype.com
          FENCEPOST_MAVEN_REPOSITORY  https://repo.maven.apache.org/maven2
  crates  FENCEPOST_CRATES_INDEX      https://index.crates.io
  pypi    FENCEPOST_PYPI_UPLOAD       https://upload.pypi.org/legacy/
          FENCEPOST_PYPI_INDEX        https://pypi.org/simple
  npm     FENCEPOST_NPM_REGISTRY      https://registry.npmjs.org
  image   FENCEPOST_IMAGE_REPOSITORY  the chart's image without its tag: HOST/OWNER/NAME
  chart   FENCEPOST_CHART_REPOSITORY  HOST/OWNER/charts, beside the image
  github  FENCEPOST_GITHUB_API        https://api.github.com/repos/OWNER/REPOSITORY

examples:
  tools/publish --dry-run                  check everything, and list the uploads
  tools/publish --validate maven           let Maven Central check its files
  tools/publish                            upload everything
  tools/publish --from files image chart   upload a part of the release in ./files
"""


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="tools/publish",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("targets", nargs="*", metavar="TARGET", help="default: all")
    parser.add_argument(
        "--from",
        dest="directory",
        type=Path,
        default=Path(__file__).parents[3] / "target/dist",
        help="the output of deploy/release (default: target/dist)",
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--dry-run", action="store_true", help="check, but upload nothing")
    mode.add_argument(
        "--validate", action="store_true", help="check, and let Maven Central validate, but publish nothing"
    )
    parser.add_argument(
        "--without-home",
        action="store_true",
        help="accept a release from before tools/set-home, if all destinations are on loopback",
    )
    parser.add_argument(
        "--incomplete",
        action="store_true",
        help="accept a release with missing parts, if all destinations are on loopback",
    )
    arguments = parser.parse_args()
    for name in arguments.targets:
        if name not in TARGETS:
            hint = ". Name a directory with --from" if Path(name).is_dir() else ""
            parser.error(f"no target '{name}'; there are: {' '.join(TARGETS)}{hint}")
    return arguments


def check_loopback(target: Target, flag: str) -> None:
    for address in target.destinations:
        if not is_loopback(address):
            raise PublishError(f"{flag} is only for loopback, not for '{address}'")


def check_home(target: Target, without_home: bool) -> None:
    if without_home:
        check_loopback(target, "--without-home")
    elif lacks := target.missing_home():
        raise PublishError(f"the release has no home: {lacks}. Run tools/set-home, and build again")


def prepare(arguments: argparse.Namespace, release: Release, scratch: Path) -> dict[str, Target]:
    """Returns the chosen targets, or reports the problems of all. It contacts no registry."""
    if release.missing_parts and not arguments.incomplete:
        parts = " ".join(release.missing_parts)
        raise PublishError(
            f"these parts are missing, or have programs of another commit: {parts}. "
            f"Run `deploy/release {parts}` at the release's commit"
        )
    targets, problems = {}, []
    for name, kind in TARGETS.items():
        if arguments.targets and name not in arguments.targets:
            continue
        try:
            (scratch / name).mkdir()
            targets[name] = target = kind(release, scratch / name)
            if arguments.incomplete:
                check_loopback(target, "--incomplete")
            check_home(target, arguments.without_home)
            problems += [f"{name}: {need}" for need in target.missing_needs()]
        except PublishError as error:
            problems.append(f"{name}: {error}")
    refuse(problems)
    return targets


def plan(targets: dict[str, Target]) -> list[tuple[str, Upload]]:
    """Asks all registries what they lack, so that a conflict in one stops the uploads to all."""
    uploads, problems = [], []
    for name, target in targets.items():
        try:
            missing = target.plan()
            print(f"{name}: {len(missing) or 'nothing'} to upload to {target.destinations[0]}")
            uploads += [(name, upload) for upload in missing]
        except PublishError as error:
            problems.append(f"{name}: {error}")
    refuse(problems)
    return uploads


def refuse(problems: list[str]) -> None:
    if problems:
        raise PublishError("\n  ".join(["nothing was uploaded, because:", *problems]))


def validate(uploads: list[tuple[str, Upload]]) -> None:
    for name, upload in uploads:
        if upload.validate:
            print(f"{name}: validating {upload.name}", flush=True)
            try:
                upload.validate()
            except PublishError as error:
                raise PublishError(f"{name}: {error}\nThis run has published nothing.") from error


def publish(arguments: argparse.Namespace, scratch: Path) -> None:
    release = Release(arguments.directory)
    print(f"version {release.version}, commit {release.commit}", flush=True)
    uploads = plan(prepare(arguments, release, scratch))
    if arguments.validate:
        validate(uploads)
        print("The checks have passed. This run has published nothing.")
        return
    if not arguments.dry_run:
        # If the first upload is refused, nothing is public either.
        validate(uploads[1:])
    for number, (name, upload) in enumerate(uploads, 1):
        print(f"[{number}/{len(uploads)}] {name}: {upload.name}", flush=True)
        if arguments.dry_run:
            continue
        try:
            upload.send()
        except PublishError as error:
            raise PublishError(
                f"{name}: {upload.name}: {error}\nTo resume, run the same command again."
            ) from error
    print("This was a dry run." if arguments.dry_run else "These registries have the release.")


def main() -> int:
    arguments = parse_arguments()
    try:
        with tempfile.TemporaryDirectory() as scratch:
            publish(arguments, Path(scratch))
    except PublishError as error:
        sys.stdout.flush()
        print(f"tools/publish: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("tools/publish: interrupted. To resume, run it again.", file=sys.stderr)
        return 130
    return 0
