"""Real nodes, PostgreSQL and processes for test_leader.py. The tests of other recipes also use the nodes and processes.

All times are those of the wall clock, which PostgreSQL shares.
"""

import http.client
import os
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import fencepost
import psycopg
from fencepost.guard import create_table_sql

TTL = 6
# The bound of each wait for a condition, in seconds.
PATIENCE = 60

# Records each change in the order of the commits. The triggers are deferred, so that they see the time of the commit.
SCHEMA = """
    CREATE TABLE counter AS SELECT 0::bigint AS value;
    CREATE TABLE changes (id serial, at float, writer text, step bigint);
    CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO changes (at, writer, step) VALUES (
            extract(epoch FROM clock_timestamp()), current_setting('application_name'),
            (to_jsonb(NEW)->>'value')::bigint - (to_jsonb(OLD)->>'value')::bigint);
        RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER record AFTER UPDATE ON counter INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION record();
    CREATE CONSTRAINT TRIGGER record AFTER UPDATE ON fencing_marks INITIALLY DEFERRED FOR EACH ROW
        WHEN (NEW.token > OLD.token) EXECUTE FUNCTION record();
"""


def wait_until(condition: Callable[[], object], what: str, patience: float = PATIENCE) -> None:
    deadline = time.monotonic() + patience
    while not condition():
        assert time.monotonic() < deadline, f"waited {patience} s for {what}"
        time.sleep(0.1)


def listen() -> socket.socket:
    return socket.create_server(("127.0.0.1", 0))


def address_of(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


class Cluster:
    """Three nodes, which keep their data and addresses from one start to the next."""

    def __init__(self, directory: Path) -> None:
        self.binary = os.environ.get("FENCEPOST_BINARY", "fencepost")
        self._directory = directory
        self._nodes: dict[int, subprocess.Popen[bytes]] = {}
        with ExitStack() as stack:
            addresses = [address_of(stack.enter_context(listen())) for _ in range(9)]
        self.endpoints, self._peers, self._http = addresses[:3], addresses[3:6], addresses[6:]

    def start(self) -> None:
        """Starts each node that is not running."""
        peers = ",".join(f"{index + 1}={address}" for index, address in enumerate(self._peers))
        for index in {0, 1, 2} - self._nodes.keys():
            command = ["env", "FENCEPOST_JOIN=false", self.binary, "serve"]
            command += ["--issuer", "dev", "--data-dir", f"data-{index}", "--peers", peers]
            command += ["--listen", self.endpoints[index], "--peer-listen", self._peers[index]]
            command += ["--http-listen", self._http[index]]
            command += ["--election-min", "1s", "--election-max", "1500ms"]  # A busy machine must cause no elections.
            with (self._directory / f"node-{index}.log").open("a") as log:
                self._nodes[index] = subprocess.Popen(command, cwd=self._directory, stdout=log, stderr=log)

    def kill(self) -> None:
        for node in self._nodes.values():
            node.kill()
        while self._nodes:
            self._nodes.popitem()[1].wait()

    def kill_leader(self) -> None:
        [index] = filter(self._is_leader, self._nodes)
        leader = self._nodes.pop(index)
        leader.kill()
        leader.wait()

    def _is_leader(self, index: int) -> bool:
        with closing(http.client.HTTPConnection(self._http[index], timeout=PATIENCE)) as connection:
            connection.request("GET", "/metrics")
            return b'fencepost_role{role="leader"} 1' in connection.getresponse().read()


class Link:
    """A proxy for some addresses. While `is_up` is clear, nothing passes, and no connection fails."""

    def __init__(self, targets: Sequence[str]) -> None:
        self.is_up = threading.Event()
        self.is_up.set()
        self._sockets = [listen() for _ in targets]
        self.addresses = list(map(address_of, self._sockets))
        for listener, target in list(zip(self._sockets, targets, strict=True)):
            threading.Thread(target=self._accept, args=[listener, target], daemon=True).start()

    def close(self) -> None:
        """Breaks all connections, and refuses new ones."""
        for connection in self._sockets:
            with suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)
        self.is_up.set()

    def _accept(self, listener: socket.socket, target: str) -> None:
        host, port = target.split(":")
        with suppress(OSError):
            while True:
                pair = listener.accept()[0], socket.create_connection((host, int(port)))
                self._sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source: socket.socket, destination: socket.socket) -> None:
        with suppress(OSError):
            destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self.is_up.wait()
                destination.sendall(data)
            destination.shutdown(socket.SHUT_WR)


class Program(NamedTuple):
    command: list[str]
    unit: str  # what follows the seconds in an option


class Replica:
    """A process of a recipe, and what it has printed."""

    def __init__(self, name: str, command: list[str], environment: dict[str, str]) -> None:
        self.name = name
        self.lines: list[tuple[float, str]] = []
        self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as output:
            for line in output:
                self.lines.append((time.time(), line.rstrip()))

    def starts(self) -> list[float]:
        """Returns when the work has started."""
        return [at for at, line in self.lines if line.startswith("starting")]

    def announcements(self, after: float = 0) -> list[float]:
        """Returns when the work has found its lease live."""
        return [at for at, line in self.lines if line.startswith("announcing") and at > after]

    def await_live(self) -> None:
        now = time.time()
        wait_until(lambda: self.announcements(now) or self.process.poll() is not None, f"a live lease of {self.name}")
        assert self.announcements(now), f"{self.name} has exited"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Change(NamedTuple):
    at: float
    writer: str
    step: int | None  # by how much the counter has risen, or None if the mark has


class Service(ExitStack):
    """The replicas of one program, with their own lock and their own schema."""

    def __init__(self, program: Program, cluster: Cluster, client: fencepost.Client) -> None:
        super().__init__()
        self.database = f"127.0.0.1:{os.environ['POSTGRES_PORT']}"
        self.replicas: list[Replica] = []
        self._program, self._cluster, self._client = program, cluster, client
        self._name = f"leader_{uuid.uuid4().hex}"
        self.db = self.enter_context(psycopg.connect(self._url(self.database, "test"), autocommit=True))
        self.db.execute(f"CREATE SCHEMA {self._name}; {create_table_sql('postgres')}; {SCHEMA}")

    def _url(self, address: str, writer: str) -> str:
        return f"postgres://postgres@{address}/postgres?application_name={writer}&options=-csearch_path%3D{self._name}"

    def link(self, targets: Sequence[str] = ()) -> Link:
        """Returns a proxy, by default for the nodes."""
        link = Link(targets or self._cluster.endpoints)
        self.callback(link.close)
        return link

    def start(self, name: str, limit: int = 300, nodes: Link | None = None, database: Link | None = None) -> Replica:
        command, unit = self._program
        environment = {
            "DATABASE_URL": self._url(database.addresses[0] if database else self.database, name),
            "FENCEPOST_ENDPOINTS": ",".join(nodes.addresses if nodes else self._cluster.endpoints),
            "FENCEPOST_FOLLOW_MEMBERS": "false" if nodes else "true",
        }
        options = ["--lock", self._name, "--ttl", f"{TTL}{unit}", "--limit", f"{limit}{unit}"]
        self.replicas.append(replica := Replica(name, command + options, environment))
        self.callback(replica.kill)
        return replica

    def start_leader(self, limit: int = 300, nodes: Link | None = None, database: Link | None = None) -> Replica:
        leader = self.start("leader", limit, nodes, database)
        leader.await_live()
        return leader

    def start_standby(self) -> Replica:
        standby = self.start("standby")
        wait_until(lambda: self.inspect().waiters, "the standby's campaign")
        return standby

    def inspect(self) -> fencepost.Inspection:
        return self._client.inspect(self._name)

    def revoke(self) -> bool:
        """Returns whether there was a grant to revoke."""
        token = self.inspect().token
        endpoints = ",".join(self._cluster.endpoints)
        command = [self._cluster.binary, "revoke", "--now", self._name, str(token), "--endpoints", endpoints]
        return token is not None and subprocess.run(command, capture_output=True).returncode == 0

    def changes(self) -> list[Change]:
        return [Change(*row) for row in self.db.execute("SELECT at, writer, step FROM changes ORDER BY id")]

    def commits(self, after: float = 0) -> list[float]:
        """Returns when the counter was written."""
        return [change.at for change in self.changes() if change.step is not None and change.at > after]

    def longest_gap(self, after: float) -> float:
        return max(later - earlier for earlier, later in pairwise(self.commits()) if later > after)

    def last_commit_of_first_run(self) -> float:
        """Waits until a second run of the work has raised the mark."""
        wait_until(lambda: any(change.step is None for change in self.changes()), "a new mark")
        return next(earlier.at for earlier, later in pairwise(self.changes()) if later.step is None)

    def assert_consistent(self) -> None:
        """Checks that no update was lost, and that each came from the replica that had raised the mark last."""
        changes = self.changes()
        assert {change.step for change in changes} <= {1, None}, "an update was lost"
        for earlier, later in pairwise(changes):
            assert later.step is None or later.writer == earlier.writer, f"{later} came after {earlier}"

    def output(self) -> str:
        lines = [(at, replica.name, line) for replica in self.replicas for at, line in replica.lines]
        return "\n".join(f"{at:.2f} {name}: {line}" for at, name, line in sorted(lines) if not line.startswith("announcing"))
