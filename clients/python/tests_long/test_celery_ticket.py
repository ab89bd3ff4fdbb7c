"""The example `celery_ticket.py` and the README's task, with Redis, PostgreSQL and three nodes.

The tests shorten only those times that the example reads from its environment.
"""

import importlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import pytest
import redis
from celery import Celery
from celery.exceptions import Retry
from conftest import PACKAGE, PATIENCE, eventually, stop

import fencepost
from fencepost.v1.cluster_pb2 import ROLE_LEADER, StatusRequest
from fencepost.v1.cluster_pb2_grpc import ClusterStub

# The worker runs the example. It records its steps, and pauses after its write, before the commit.
SITE = """
import json, os, time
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

@task_postrun.connect
def record_end(args, state, **_):
    record(state, f"datasets/{args[1]}")

celery_ticket.fenced, celery_ticket.do_work = fenced_and_recorded, work_and_pause
"""
# What the README's task needs. For each job, the first resume meets an outage, and the first run of
# the work an error.
README_SITE = """
import json, os, celery, fencepost

app, client = celery.Celery("readme_app"), fencepost.Client()
resume = client.resume

def is_first(step, resource):
    path = f"{step}-{os.path.basename(resource)}"
    was_there = os.path.exists(path)
    open(path, "w").close()
    return not was_there

def resume_after_outage(ticket):
    if is_first("outage", json.loads(ticket)["resource"]):
        raise fencepost.CallFailedError("UNAVAILABLE", 14)
    return resume(ticket)

def do_work(lease):
    if is_first("error", lease.resource):
        raise ConnectionError
    assert is_first("done", lease.resource)

client.resume = resume_after_outage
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
        eventually(lambda: is_up(broker))

    def start(self, *command: str, **options: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, cwd=self.directory, start_new_session=True, **options)
        self.stack.callback(stop, process)
        return process

    def start_nodes(self, addresses: list[str]) -> dict[str, subprocess.Popen[bytes]]:
        clients, peers, pages = addresses[:3], addresses[3:6], addresses[6:]
        members = ",".join(f"{n + 1}={peer}" for n, peer in enumerate(peers))
        command = [os.environ["FENCEPOST_BINARY"], "serve", "--issuer=test", f"--peers={members}"]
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

    def start_worker(
        self, app: str = "site_app", processes: int = 4, **times: str
    ) -> subprocess.Popen[bytes]:
        celery = [sys.executable, "-m", "celery", "--quiet", "-A", app, "worker"]
        options = [f"--concurrency={processes}", "--without-mingle", "--without-gossip"]
        return self.start(*celery, *options, env=os.environ | times)

    def request(self, dataset: int, deliveries: int = 1) -> None:
        task = self.example.rebuild
        with mock.patch.object(task, "delay", wraps=task.delay) as delay:
            self.example.request_rebuild(dataset)
        self.tasks[dataset] = delay.call_args.args
        for _ in range(deliveries - 1):
            self.deliver_again(dataset)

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


def readme_block(text: str) -> str:
    blocks = re.findall(r"(?s)```python\n(.*?)```", (PACKAGE / "README.md").read_text())
    (block,) = (block for block in blocks if text in block)
    return block


def is_up(broker: int) -> bool:
    with suppress(redis.ConnectionError), redis.Redis("127.0.0.1", broker) as connection:
        return bool(connection.ping())
    return False


@pytest.fixture(scope="module")
def system(tmp_path_factory: pytest.TempPathFactory) -> Iterator[System]:
    with ExitStack() as stack:
        yield System(tmp_path_factory.mktemp("celery"), stack)


@pytest.fixture
def worker(system: System) -> Iterator[subprocess.Popen[bytes]]:
    system.pause.touch()
    yield (worker := system.start_worker())
    system.pause.unlink(missing_ok=True)
    stop(worker)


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
    system: System, worker: subprocess.Popen[bytes], dataset: int, is_whole_worker: bool
) -> None:
    system.request(dataset)
    (write,) = eventually(lambda: system.steps("wrote", dataset))
    if is_whole_worker:
        os.killpg(worker.pid, signal.SIGKILL)
        worker = system.start_worker(VISIBILITY_TIMEOUT="1")
    else:
        os.kill(write["pid"], signal.SIGKILL)
    eventually(lambda: len(system.steps("wrote", dataset)) == 2)
    assert system.rebuilds(dataset) == 0
    system.pause.unlink()
    system.assert_done_once(dataset, deliveries=1)
    stop(worker)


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


def test_ten_jobs_of_the_readme_complete_after_an_outage_and_an_error(system: System) -> None:
    (system.directory / "readme_app.py").write_text(README_SITE + readme_block("task.retry"))
    worker = system.start_worker("readme_app")
    requests = "import readme_app\nfor n in range(30, 40): readme_app.request_rebuild(n)"
    assert system.start(sys.executable, "-c", requests).wait(PATIENCE) == 0
    eventually(lambda: len(list(system.directory.glob("done-*"))) == 10)
    eventually(lambda: not any(system.client.inspect(f"datasets/{n}").token for n in range(30, 40)))
    stop(worker)


def test_task_of_the_readme_fails_for_the_ticket_that_its_owner_has_released(
    system: System,
) -> None:
    app = Celery(set_as_current=False)
    names = {"__name__": "readme", "app": app, "client": system.client, "fencepost": fencepost}
    exec(readme_block("task.retry") + readme_block("ticket_of"), names)
    with pytest.raises(fencepost.TicketRefusedError, match="released"):
        names["rebuild"](names["ticket"])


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
