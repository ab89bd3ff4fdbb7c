"""The Python client in gevent's workers of gunicorn and Celery, with real nodes and PostgreSQL.

Run it under .ci/databases, with FENCEPOST_BINARY.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

import fencepost
import psycopg
import pytest
from celery import Celery
from fencepost.guard import create_table_sql
from leader_harness import PATIENCE, Cluster, address_of, listen, wait_until

UPDATES = 40


@pytest.fixture(scope="module", autouse=True)
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[fencepost.Client]:
    cluster = Cluster(tmp_path_factory.mktemp("nodes"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("FENCEPOST_ENDPOINTS", ",".join(cluster.endpoints))
        patch.setenv("FENCEPOST_TIMEOUT", f"{PATIENCE}s")
        try:
            cluster.start()
            with fencepost.Client() as client:
                client.inspect("ready")
                yield client
        finally:
            cluster.kill()


@pytest.fixture
def db(monkeypatch: pytest.MonkeyPatch) -> Iterator[psycopg.Connection]:
    url = f"postgres://postgres@127.0.0.1:{os.environ['POSTGRES_PORT']}/postgres"
    monkeypatch.setenv("DATABASE_URL", url)
    with psycopg.connect(url, autocommit=True) as db:
        db.execute(create_table_sql("postgresql"))
        db.execute("CREATE TABLE counter AS SELECT 0 AS value")
        yield db
        db.execute("DROP TABLE counter, fencing_marks")


@contextmanager
def running(*command: str, pass_fds: Sequence[int] = ()) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program during the block, and then kills it with all its descendants."""
    with subprocess.Popen(command, cwd=Path(__file__).parent, pass_fds=pass_fds, start_new_session=True) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def has_all_updates(db: psycopg.Connection) -> bool:
    return db.execute("SELECT value FROM counter").fetchone() == (UPDATES,)


@pytest.mark.parametrize("options", [[], ["--preload"]], ids=["plain", "preload"])
def test_gunicorn_loses_no_update(db: psycopg.Connection, options: list[str]) -> None:
    def post(address: str) -> int:
        with closing(HTTPConnection(address, timeout=PATIENCE)) as connection:
            connection.request("POST", "/")
            return connection.getresponse().status

    command = [sys.executable, "-m", "gunicorn", "-k", "gevent", "--workers=2", "--no-control-socket", *options]
    with (
        listen() as listener,
        running(*command, f"--bind=fd://{listener.fileno()}", "gevent_app:web", pass_fds=[listener.fileno()]) as server,
        ThreadPoolExecutor(10) as pool,
    ):
        assert set(pool.map(post, [address_of(listener)] * UPDATES)) == {204}
        assert has_all_updates(db)
        server.terminate()
        assert server.wait(PATIENCE) == 0


def test_celery_loses_no_update(db: psycopg.Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CELERY_BROKER_URL", f"redis+socket://{tmp_path}/redis")
    command = [sys.executable, "-m", "celery", "-A", "gevent_app", "worker", "-P", "gevent", "--concurrency=10"]
    with running("redis-server", "--port", "0", "--unixsocket", f"{tmp_path}/redis", "--save", ""):
        wait_until((tmp_path / "redis").exists, "Redis")
        with running(*command) as worker, Celery() as sender:
            for _ in range(UPDATES):
                sender.send_task("increment")
            wait_until(lambda: has_all_updates(db), "all updates")
            worker.terminate()
            assert worker.wait(PATIENCE) == 0
