"""Private PostgreSQL servers. As on a managed database, the role `admin` has CREATEROLE, and is no superuser."""

import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import psycopg

PATIENCE = 60
ADMIN_PASSWORD = "admin-secret"
HBA = "local all all trust\nlocal replication all trust\nhost all all 127.0.0.1/32 md5\n"  # md5 also accepts SCRAM.
SETTINGS = ["fsync=off", "listen_addresses=127.0.0.1", "max_prepared_transactions=4", "password_encryption=scram-sha-256"]


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)
    return result


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


class Server:
    def __init__(self, programs, primary=None):
        self.programs, self.port, self.directory = Path(programs), free_port(), Path(tempfile.mkdtemp())
        self.account = {}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(self.directory, nobody.pw_uid, nobody.pw_gid)
            self.account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        if primary:
            self.run("pg_basebackup", "-d", primary.superuser(), "-D", "data", "--checkpoint=fast", "--no-sync", "-R")
        else:
            self.run("initdb", "--no-sync", "--username=postgres", "--encoding=UTF8", "--locale=C", "--auth=trust", "data")
            (self.directory / "data/pg_hba.conf").write_text(HBA)
        settings = [f"--{setting}" for setting in (*SETTINGS, f"port={self.port}", f"unix_socket_directories={self.directory}")]
        with (self.directory / "log").open("w") as log:
            command = [self.programs / "postgres", "-D", "data", *settings]
            self.process = subprocess.Popen(command, cwd=self.directory, stderr=log, **self.account)
        until(lambda: psycopg.pq.PGconn.ping(self.superuser().encode()) == psycopg.pq.Ping.OK)
        if not primary:
            self.sql(f"CREATE ROLE admin LOGIN CREATEROLE CREATEDB PASSWORD '{ADMIN_PASSWORD}'")

    def run(self, program, *arguments):
        command = [self.programs / program, *arguments]
        subprocess.run(command, cwd=self.directory, stdout=subprocess.DEVNULL, check=True, timeout=300, **self.account)

    def superuser(self, database="postgres"):
        return f"host={self.directory} port={self.port} user=postgres dbname={database}"

    def sql(self, text, database="postgres"):
        return query(self.superuser(database), text)

    def crash(self):
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait(PATIENCE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.crash()
        shutil.rmtree(self.directory)


def query(url, text):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else None
