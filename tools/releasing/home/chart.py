"""The Helm chart, and the image in the files and guides for Kubernetes."""

import re

from .files import Files, quoted
from .names import Home

_VALUES = "deploy/helm/values.yaml"
_RENDERED = ["deploy/kubernetes.yaml", "tools/render-chart"]


def rewrite(files: Files, home: Home) -> None:
    files.set_lines(
        "deploy/helm/Chart.yaml",
        after=r"^description: .*\n",
        old=r"^(home|sources|maintainers):.*\n(  .*\n)*",
        new=f"""\
home: {home.repository.url}
sources:
  - {home.repository.url}
maintainers:
  - name: {quoted(home.maintainer.name)}
    email: {quoted(home.maintainer.email)}
""",
    )
    files.replace_first(_VALUES, r"^(#.*\n)*image: .*$", f'# The image, with its tag.\nimage: "{home.image}:{home.version}"')

    old = files.find("deploy/kubernetes.yaml", r'^ +image: "(.*):[^:]*"$')[1]
    files.replace_all([*_RENDERED, "docs/kubernetes.md", "docs/reference/kubernetes.md"], rf"{re.escape(old)}(?=:)", home.image)
    files.replace_all(_RENDERED, r"Set the image and ", "Set ")
