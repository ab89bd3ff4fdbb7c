import re
import shlex
import shutil
import subprocess
import sys

from conftest import PACKAGE, PATIENCE


def test_readme_installs_from_a_git_url(tmp_path, endpoint):
    def run(*command):
        subprocess.run(command, cwd=tmp_path, check=True, timeout=5 * PATIENCE)

    repository = tmp_path / "repository"
    shutil.copytree(PACKAGE, repository / "clients/python", ignore=shutil.ignore_patterns(".*"))
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    run(*git, "init", "--quiet")
    run(*git, "add", ".")
    run(*git, "commit", "--quiet", "--no-gpg-sign", "--message=test")

    (line,) = re.findall(r"pip install .*git\+.*", (PACKAGE / "README.md").read_text())
    pip, *arguments = shlex.split(line.replace("URL", repository.as_uri()))
    run(sys.executable, "-m", "venv", "venv")
    run(f"venv/bin/{pip}", *arguments)
    code = f"import fencepost.testing; fencepost.Client({endpoint!r}).inspect('r')"
    run("venv/bin/python", "-I", "-c", code)
