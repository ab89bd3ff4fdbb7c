"""The example `celery_ticket.py`, with Redis, PostgreSQL and three nodes.

Celery has its default settings. The tests shorten only those limits that the example reads from its
environment.
"""

import importlib
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import psycopg
import pytest
import redis
from celery.exceptions import Retry
from conftest import PACKAGE, PATIENCE, eventually, stop

import fencepost
from fencepost.v1.cluster_pb2 import ROLE_LEADER, StatusRequest
from fencepost.v1.cluster_pb2_grpc import ClusterStub

# The worker runs the example. It records its steps, and pauses after its write, before the commit.
SITE = """
import json, os, signal, time
import celery_ticket
from celery.signals import task_postrun
from celery_ticket import app, do_work, fenced

def record(step, resource, **fields):
    with open("steps", "a") as steps:
        steps.write(json.dumps({"step": step, "resource": resource, **fields}) + "\\n")

def fenced_and_recorded(db, lease):
    record("entered", lease.resource, holder=lease.holder, token=lease.token)
    return fenced(db, lease)

def work_and_pause(db, dataset):
    do_work(db, dataset)
    record("wrote", f"datasets/{dataset}", pid=os.getpid())
    while os.path.exists("pause"):
        time.sleep(0.05)
    if os.path.exists(f"hang-{dataset}"):
        time.sleep(3600)
    if os.path.exists(f"fail-{dataset}"):
        raise ConnectionError
    if os.path.exists(f"crash-{dataset}"):
        os.kill(os.getpid(), signal.SIGKILL)

@task_postrun.connect
def record_end(args, state, **_):
    record(state, json.loads(args[-1])["resource"])

celery_ticket.fenced, celery_ticket.do_work = fenced_and_recorded, work_and_pause
"""


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [each.getsockname()[1] for each in sockets]


class System:
    """The servers, the workers, and the example as the sender uses it."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.pause = directory / "pause"
        self.tasks: dict[int, tuple[str, int, str]] = {}
        (directory / "steps").touch()
        (directory / "site_app.py").write_text(SITE)
        broker, *ports = free_ports(10)
        self.broker = stack.enter_context(redis.Redis("127.0.0.1", broker))
        self.start("redis-server", "--bind", "127.0.0.1", "--port", str(broker), "--save", "")
        self.nodes = self.start_nodes([f"127.0.0.1:{port}" for port in ports])
        variables = {
            "CELERY_BROKER_URL": f"redis://127.0.0.1:{broker}",
            "DATABASE_URL": f"postgres://postgres@127.0.0.1:{os.environ['POSTGRES_PORT']}",
            "FENCEPOST_ENDPOINTS": ",".join(self.nodes),
            "PYTHONPATH": f"{PACKAGE}/src:{PACKAGE}/examples",
            "TTL": "10",
        }
        stack.enter_context(mock.patch.dict(os.environ, variables))
        with mock.patch.object(sys, "path", [*sys.path, f"{PACKAGE}/examples"]):
            self.example = importlib.import_module("celery_ticket")
        self.client = stack.enter_context(self.example.client)
        with fencepost.Client(timeout=PATIENCE) as patient:
            patient.inspect("ready")
        self.example.create_tables()
        eventually(lambda: is_up(self.broker))

    def start(self, *command: str, **options: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, cwd=self.directory, start_new_session=True, **options)
        self.stack.callback(stop, process)
        return process

    def start_nodes(self, addresses: list[str]) -> dict[str, subprocess.Popen[bytes]]:
        clients, peers, pages = addresses[:3], addresses[3:6], addresses[6:]
        members = ",".join(f"{n + 1}={peer}" for n, peer in enumerate(peers))
        command = ["env", "FENCEPOST_JOIN=false", os.environ["FENCEPOST_BINARY"], "serve"]
        command += ["--issuer=test", f"--peers={members}"]
        return {
            clients[n]: self.start(
                *command,
                f"--node-id={n + 1}",
                f"--data-dir=node-{n + 1}",
                f"--listen={clients[n]}",
                f"--peer-listen={peers[n]}",
                f"--http-listen={pages[n]}",
                env={},
            )
            for n in range(3)
        }

    def start_worker(self, processes: int = 4, **times: str) -> subprocess.Popen[bytes]:
        celery = [sys.executable, "-m", "celery", "--quiet", "-A", "site_app", "worker"]
        options = [f"--concurrency={processes}", "--without-mingle", "--without-gossip"]
        return self.start(*celery, *options, env=os.environ | times)

    @contextmanager
    def working(self, **limits: str) -> Iterator[subprocess.Popen[bytes]]:
        worker = self.start_worker(**limits)
        try:
            yield worker
        finally:
            self.pause.unlink(missing_ok=True)
            stop(worker)

    def request(self, dataset: int, deliveries: int = 1) -> None:
        task = self.example.rebuild
        with mock.patch.object(task, "delay", wraps=task.delay) as delay:
            self.example.request_rebuild(dataset)
        self.tasks[dataset] = delay.call_args.args
        for _ in range(deliveries - 1):
            self.deliver_again(dataset)

    def pass_visibility_timeout(self) -> None:
        """Makes the unacknowledged messages an hour older. A worker that starts restores them."""
        for tag in self.broker.zrange("unacked_index", 0, -1):
            self.broker.zincrby("unacked_index", -3600, tag)
        self.broker.delete("unacked_mutex")

    def is_free(self, dataset: int) -> bool:
        return self.client.inspect(f"datasets/{dataset}").token is None

    def deliver_again(self, dataset: int) -> None:
        self.example.rebuild.delay(*self.tasks[dataset])

    def steps(self, step: str, dataset: int) -> list[dict[str, Any]]:
        *lines, _ = (self.directory / "steps").read_text().split("\n")
        wanted = (step, f"datasets/{dataset}")
        return [s for s in map(json.loads, lines) if (s["step"], s["resource"]) == wanted]

    def rebuilds(self, dataset: int) -> int:
        with self.example.connect() as db:
            row = db.execute("SELECT rebuilds FROM datasets WHERE id = %s", [dataset]).fetchone()
        return row[0] if row else 0

    def leader(self) -> str | None:
        for address in self.nodes:
            with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
                if ClusterStub(channel).Status(StatusRequest(), PATIENCE).role == ROLE_LEADER:
                    return address
        return None

    def assert_done_once(self, dataset: int, deliveries: int) -> None:
        """One worker has resumed, one transaction has committed, and the lock is free."""
        eventually(lambda: len(self.steps("SUCCESS", dataset)) >= deliveries)
        assert self.rebuilds(dataset) == 1
        ticket = json.loads(self.tasks[dataset][2])
        (resumed,) = (s for s in self.steps("entered", dataset) if s["holder"] == ticket["holder"])
        assert resumed["token"] > int(ticket["token"])
        eventually(lambda: self.client.inspect(ticket["resource"]).token is None)


def is_up(broker: redis.Redis) -> bool:
    with suppress(redis.ConnectionError):
        return bool(broker.ping())
    return False


@pytest.fixture(scope="module")
def system(tmp_path_factory: pytest.TempPathFactory) -> Iterator[System]:
    with ExitStack() as stack:
        yield System(tmp_path_factory.mktemp("celery"), stack)


@pytest.fixture
def worker(system: System) -> Iterator[subprocess.Popen[bytes]]:
    system.pause.touch()
    with system.working() as worker:
        yield worker


@pytest.mark.usefixtures("worker")
def test_duplicates_before_during_and_after_the_work(system: System) -> None:
    system.request(1, deliveries=2)
    eventually(lambda: system.steps("wrote", 1))
    with pytest.raises(fencepost.NotAcquiredError):
        system.request(1)
    system.deliver_again(1)
    eventually(lambda: system.client.inspect("datasets/1").waiters == 2)
    system.pause.unlink()
    system.assert_done_once(1, deliveries=3)
    system.deliver_again(1)
    system.assert_done_once(1, deliveries=4)
    # The last one has seen the record, and has taken no lock.
    assert (len(system.steps("entered", 1)), len(system.steps("wrote", 1))) == (3, 1)


@pytest.mark.parametrize(("dataset", "is_whole_worker"), [(2, False), (3, True)])
def test_worker_is_killed_before_its_commit(
    system: System, dataset: int, is_whole_worker: bool
) -> None:
    system.pause.touch()
    with system.working() as worker, ExitStack() as stack:
        system.request(dataset)
        (write,) = eventually(lambda: system.steps("wrote", dataset))
        if is_whole_worker:
            os.killpg(worker.pid, signal.SIGKILL)
            system.pass_visibility_timeout()
            stack.enter_context(system.working())
        else:
            os.kill(write["pid"], signal.SIGKILL)
        eventually(lambda: len(system.steps("wrote", dataset)) == 2)
        assert system.rebuilds(dataset) == 0
        system.pause.unlink()
        eventually(lambda: system.steps("SUCCESS", dataset) and system.is_free(dataset))
        assert system.rebuilds(dataset) == 1


@pytest.mark.parametrize(("dataset", "fault"), [(50, "fail"), (51, "crash")])
def test_task_that_never_succeeds_ends_and_frees_its_dataset(
    system: System, dataset: int, fault: str
) -> None:
    (system.directory / f"{fault}-{dataset}").touch()
    with system.working(MAX_RETRIES="1"):
        system.request(dataset)
        eventually(lambda: system.steps("FAILURE", dataset) and system.is_free(dataset))
    assert (len(system.steps("wrote", dataset)), system.rebuilds(dataset)) == (2, 0)


def test_timeouts_end_with_the_transaction(system: System) -> None:
    query = "SELECT name, setting FROM pg_settings WHERE name LIKE '%timeout'"
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        before = db.execute(query).fetchall()
        # As in a pool, the connection outlives the task.
        with (
            mock.patch.object(psycopg, "connect", return_value=db),
            mock.patch.object(db, "close"),
            system.client.hold("datasets/8") as lease,
        ):
            system.example.commit_once("pooled", 8, lease)
        assert db.execute(query).fetchall() == before
    assert system.rebuilds(8) == 1


@pytest.mark.usefixtures("worker")
def test_ten_jobs_keep_their_locks_and_complete_after_temporary_errors(system: System) -> None:
    failures = {dataset: system.directory / f"fail-{dataset}" for dataset in range(20, 30)}
    system.pause.unlink()
    for dataset, failure in failures.items():
        failure.touch()
        system.request(dataset)
    eventually(lambda: all(system.steps("RETRY", dataset) for dataset in failures))
    for dataset, failure in failures.items():
        with pytest.raises(fencepost.NotAcquiredError):
            system.request(dataset)
        failure.unlink()
    eventually(lambda: all(system.steps("SUCCESS", dataset) for dataset in failures))
    for dataset in failures:
        assert system.rebuilds(dataset) == 1
        # An ordinary hold would have another name.
        assert len({step["holder"] for step in system.steps("entered", dataset)}) == 1


def test_stuck_task_frees_its_worker_and_its_dataset(system: System) -> None:
    (hang := system.directory / "hang-6").touch()
    worker = system.start_worker(processes=1, AT_MOST="5")
    request = "import celery_ticket; celery_ticket.request_rebuild(6)"
    system.start(sys.executable, "-c", request, env=os.environ | {"AT_MOST": "5"})
    eventually(lambda: system.steps("wrote", 6) and not system.client.inspect("datasets/6").token)
    hang.unlink()
    system.request(6)
    system.assert_done_once(6, deliveries=1)
    stop(worker)


def test_frozen_worker_blocks_no_other_and_retries_when_it_wakes(system: System) -> None:
    system.pause.touch()
    worker = system.start_worker(processes=2, IDLE_TIMEOUT="5")
    system.request(7)
    (write,) = eventually(lambda: system.steps("wrote", 7))
    os.kill(write["pid"], signal.SIGSTOP)
    system.pause.unlink()
    system.deliver_again(7)
    system.assert_done_once(7, deliveries=1)
    os.kill(write["pid"], signal.SIGCONT)
    system.assert_done_once(7, deliveries=2)
    stop(worker)


def test_lock_is_released_if_the_task_cannot_be_queued(system: System) -> None:
    failing = mock.patch.object(system.example.rebuild, "delay", side_effect=ConnectionError)
    with failing, pytest.raises(ConnectionError):
        system.example.request_rebuild(4)
    assert system.client.inspect("datasets/4").token is None


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("UNAVAILABLE", Retry),
        ("DEADLINE_EXCEEDED", Retry),
        ("UNIMPLEMENTED", fencepost.CallFailedError),
        ("PERMISSION_DENIED", fencepost.CallFailedError),
        ("INVALID_ARGUMENT", fencepost.CallFailedError),
    ],
)
def test_only_temporary_failures_are_retried(
    system: System, code: str, expected: type[Exception]
) -> None:
    failure = fencepost.CallFailedError(code, grpc.StatusCode[code].value[0])
    with (
        mock.patch.object(system.client, "resume", side_effect=failure),
        mock.patch.object(system.example.rebuild, "retry", return_value=Retry()),
        pytest.raises(expected),
    ):
        system.example.rebuild("job", 5, "ticket")


@pytest.mark.usefixtures("worker")
def test_leader_is_killed_while_tasks_run_and_others_are_queued(system: System) -> None:
    datasets = range(10, 20)
    for dataset in datasets:
        system.request(dataset, deliveries=2)
    eventually(lambda: any(system.steps("wrote", dataset) for dataset in datasets))
    system.nodes[eventually(system.leader)].kill()
    system.pause.unlink()
    for dataset in datasets:
        system.assert_done_once(dataset, deliveries=2)
