"""Projects of migration tools, each with one migration in the tool's default place."""

import shutil
import subprocess
from pathlib import Path

JOBS = Path(__file__).parent / "jobs"


def flyway_project(directory, name, migration):
    """Returns the command to which a goal such as `flyway:migrate` is added."""
    shutil.copytree(JOBS / "flyway", directory, dirs_exist_ok=True)
    write(directory / "src/main/resources/db/migration" / name, migration)
    return ("mvn", "--batch-mode", "-f", directory)


def prisma_project(directory, migration):
    shutil.copytree(JOBS / "prisma", directory, dirs_exist_ok=True)
    write(directory / "prisma/migrations/1_first/migration.sql", migration)
    # Its install script downloads the engine that runs migrations.
    subprocess.run(["npm", "install", "--silent", "--no-audit", "--prefix", directory, "prisma@7.10.1"], check=True)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
