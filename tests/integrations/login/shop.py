"""A database with an application's role and a fenced login."""

import itertools
import os
import subprocess
from contextlib import ExitStack, closing
from urllib.parse import quote

import psycopg
from psycopg import sql

from servers import ADMIN_PASSWORD, PATIENCE, query, until

FENCEPOST = os.environ["FENCEPOST_BINARY"]
JOB_PASSWORD, GATE_PASSWORD = "job-secret", "gate/s@cret"
NUMBERS = itertools.count()


def finish(process):
    stdout, stderr = process.communicate(timeout=5 * PATIENCE)
    return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)


def succeeds(result):
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()


def fails(result, code, *reasons):
    assert result.returncode == code, result.stdout + result.stderr
    for reason in reasons:
        assert reason in result.stderr


def is_alive(connection):
    try:
        return bool(connection.execute("SELECT 1").fetchone())
    except psycopg.OperationalError:
        return False


class Shop(ExitStack):
    """All databases of a server share its roles, so the names have a number."""

    def __init__(self, server, name=None, app=None, database=None, is_empty=False):
        super().__init__()
        number = next(NUMBERS)
        self.server, self.resource, self.marks = server, "nightly", "fencing_marks"
        self.name, self.app, self.database = name or f"job{number}", app or f"app{number}", database or f"shop{number}"
        role = sql.Identifier(self.app).as_string()
        self.admin(f"CREATE ROLE {role} LOGIN PASSWORD '{JOB_PASSWORD}'", "postgres")
        self.admin(f"CREATE DATABASE {self.database}", "postgres")
        self.sql(f"GRANT ALL ON SCHEMA public TO {role}")
        if not is_empty:
            query(self.url(self.app), "CREATE TABLE counter (n int); INSERT INTO counter VALUES (0)")

    def url(self, user, password=JOB_PASSWORD, database=None):
        user, password = quote(user, safe="{}"), quote(password, safe="")
        return f"postgres://{user}:{password}@127.0.0.1:{self.server.port}/{database or self.database}"

    def gate_url(self, database=None):
        return self.url(f"{self.name}_gate", GATE_PASSWORD, database)

    def sql(self, text):
        return self.server.sql(text, self.database)

    def admin(self, text, database=None):
        return query(self.url("admin", ADMIN_PASSWORD, database), text)

    def script(self, *options):
        names = [f"--login={self.name}", f"--resource={self.resource}", "--issuer=dev", f"--member-of={self.app}"]
        return succeeds(
            self.run(FENCEPOST, "guard", "sql", "--dialect=postgres", f"--guard-table={self.marks}", *names, *options)
        )

    def set_up(self, *changes):
        """Each change is a text of the script and its replacement, which plants a fault."""
        script = self.script()
        for old, new in changes:
            assert old in script
            script = script.replace(old, new)
        self.admin(script)
        self.set_passwords(0)
        return self

    def set_passwords(self, token):
        self.admin(f"ALTER ROLE {self.name}_{token} PASSWORD '{JOB_PASSWORD}'")
        self.admin(f"ALTER ROLE {self.name}_gate PASSWORD '{GATE_PASSWORD}'")

    def roles(self):
        return [name for (name,) in self.sql(f"SELECT rolname FROM pg_roles WHERE rolname ~ '^{self.name}_' ORDER BY 1")]

    def connect(self, url):
        return self.enter_context(closing(psycopg.connect(url, autocommit=True)))

    def session(self, token, **options):
        return self.connect(self.url(f"{self.name}_{token}", **options))

    def try_session(self, token):
        try:
            return self.session(token)
        except psycopg.OperationalError as error:
            if "password authentication failed" not in str(error):
                raise
            return None

    def start(self, *command, **variables):
        """Starts a command with the configuration of the job. A variable with the value None is removed."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("FENCEPOST_", "PG", "DATABASE"))}
        environment |= {
            "PATH": f"{os.path.dirname(FENCEPOST)}:{self.server.programs}:{os.environ['PATH']}",
            "FENCEPOST_GATE_URL": self.gate_url(),
            "PGHOST": "127.0.0.1",
            "PGPORT": self.server.port,
            "PGDATABASE": self.database,
            "PGPASSWORD": JOB_PASSWORD,
        } | variables
        environment = {name: str(value) for name, value in environment.items() if value is not None}
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        process = self.enter_context(subprocess.Popen(command, env=environment, text=True, start_new_session=True, **pipes))
        self.callback(process.kill)
        return process

    def run(self, *command, **variables):
        return finish(self.start(*command, **variables))

    def start_login(self, token, *command, options=(), **variables):
        lease = {"FENCEPOST_ISSUER": "dev", "FENCEPOST_RESOURCE": self.resource, "FENCEPOST_TOKEN": token}
        return self.start(FENCEPOST, "guard", "login", *options, "--", *(command or ["true"]), **lease | variables)

    def login(self, token, *command, **options):
        return finish(self.start_login(token, *command, **options))

    def take(self, token):
        succeeds(self.login(token))
        return self.session(token)

    def await_gate(self, call):
        """Returns when the call waits in the database, or has ended."""
        waits = f"SELECT 1 FROM pg_stat_activity WHERE usename = '{self.name}_gate' AND wait_event_type IN ('Lock', 'Timeout')"
        until(lambda: call.poll() is not None or self.sql(waits))


def psql(*statements):
    return ("psql", "-XqAtw", "-v", "ON_ERROR_STOP=1", *(f"--command={statement}" for statement in statements))
