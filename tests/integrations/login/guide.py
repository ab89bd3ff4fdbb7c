"""Runs the commands of the manual as its reader does, with the names and the files that it shows."""

import re
from pathlib import Path

from servers import ADMIN_PASSWORD
from shop import finish, succeeds

DOCS = Path(__file__).parents[3] / "docs"
GUIDE = (DOCS / "guards/login.md").read_text()
REFERENCE = (DOCS / "reference/login.md").read_text()
PASSWORDS = {"JOB_PASSWORD": "job", "GATE_PASSWORD": "gate"}


def commands(heading):
    section = GUIDE.split(f"## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^ {4,}((?:fencepost|psql|kubectl|\. |FLYWAY_).*)", section.replace("\\\n", ""), re.M)


def block(page, name):
    (text,) = re.findall(rf"```\w+ {re.escape(name)}\n(.*?)```", page, re.S)
    return text


def program(name, script):
    Path(name).write_text(f"#!/bin/sh\n{script}\n")
    Path(name).chmod(0o755)


class Reader:
    """Works in the current directory. The shop must have the names of the guide."""

    def __init__(self, shop, endpoint):
        self.shop = shop
        self.variables = {"FENCEPOST_ENDPOINTS": endpoint, "FENCEPOST_GATE_URL": None, "PGPASSWORD": None}

    def settings(self, name):
        text = block(GUIDE, name).replace("@db/", f"@127.0.0.1:{self.shop.server.port}/")
        return re.sub("|".join(PASSWORDS), lambda placeholder: PASSWORDS[placeholder[0]], text)

    def set_up(self, *changes):
        """Follows all steps, but starts no job. Each change is a text of the commands and its replacement."""
        generate, apply, set_passwords, _, take_password = commands("Set it up")
        Path("nightly.env").write_text(self.settings("nightly.env"))
        for command in (generate, apply, set_passwords, take_password):
            for old, new in (("--issuer prod", "--issuer dev"), *changes):
                command = command.replace(old, new)
            process = self.shop.start("sh", "-ec", command, PGUSER="admin", PGPASSWORD=ADMIN_PASSWORD)
            process.stdin.write("{JOB_PASSWORD}\n{JOB_PASSWORD}\n{GATE_PASSWORD}\n{GATE_PASSWORD}\n".format(**PASSWORDS))
            succeeds(finish(process))
        return self

    def run(self, *command, **variables):
        return self.shop.run(*command, **self.variables | variables)

    def run_scheduled_job(self, script):
        program("run-report", script)
        return self.run("sh", "-ec", commands("Set it up")[3])
