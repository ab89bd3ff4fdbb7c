"""examples/recipes/gevent_hold.py with real nodes, workers and PostgreSQL.

Run it under .ci/databases, with FENCEPOST_BINARY, and with the absolute path of examples/recipes in PYTHONPATH.
"""

import os
import signal
import subprocess
import sys
import threading
import uuid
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
from gevent_cases import CASES, LONG, state_of
from gevent_hold import hold
from leader_harness import PATIENCE, Cluster, address_of, listen, wait_until

UPDATES = 40
WORKER = [sys.executable, "gevent_cases.py"]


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
def resource() -> str:
    return uuid.uuid4().hex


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


@pytest.mark.parametrize("case", CASES)
def test_worker(case: str, resource: str) -> None:
    with running(*WORKER, case, resource) as worker:
        assert worker.wait(2 * PATIENCE) == 0


def test_each_thread_of_a_server_without_gevent_gets_the_lock(resource: str) -> None:
    tokens: list[int] = []

    def request() -> None:
        with hold(resource, wait=PATIENCE, ttl=LONG, at_most=LONG) as lease:
            lease.move_at_most(LONG)
            lease.check()
        tokens.append(int(lease.headers()["x-fencing-token"]))

    for count in (1, 2, 3):
        threading.Thread(target=request, daemon=True).start()
        wait_until(lambda: len(tokens) == count, f"request {count}")  # noqa: B023
    assert tokens == sorted(set(tokens))


def test_frozen_holder_loses_its_lock_at_the_maximum(client: fencepost.Client, resource: str) -> None:
    with running(*WORKER, "freeze_as_holder", resource) as worker:
        wait_until(lambda: state_of(worker.pid) == "T", "the stop of the worker")
        with client.hold(resource, wait=PATIENCE):
            worker.send_signal(signal.SIGCONT)
            assert worker.wait(PATIENCE) == 0


def test_frozen_waiter_does_not_start_its_block_after_the_maximum(client: fencepost.Client, resource: str) -> None:
    first = client.hold(resource)
    with first, running(*WORKER, "freeze_as_waiter", resource) as worker:
        wait_until(lambda: state_of(worker.pid) == "T", "the stop of the worker")
        first.release()
        with client.hold(resource, wait=PATIENCE):
            worker.send_signal(signal.SIGCONT)
            assert worker.wait(PATIENCE) == 0


@pytest.mark.parametrize("case", ["die", "die_beside_a_fork"])
def test_child_of_a_killed_worker_releases_its_locks_and_exits(
    client: fencepost.Client, case: str, resource: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with running(*WORKER, case, resource) as worker:
        assert worker.wait(PATIENCE) == -signal.SIGKILL
        child = int(capfd.readouterr().out)
        wait_until(lambda: state_of(child) in ("Z", None), "the end of the child")
        assert client.inspect(resource) == fencepost.Inspection(token=None, holder=None, waiters=0)
        assert "Traceback" not in capfd.readouterr().err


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
