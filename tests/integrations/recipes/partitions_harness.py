"""An outbox with a producer, and a pool of worker processes, for test_partitions.py."""

import hashlib
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
import uuid
from collections import Counter, defaultdict
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache
from itertools import count
from pathlib import Path

import fencepost
import psycopg
from leader_harness import PATIENCE, Cluster, Program, Replica, wait_until

PARTITIONS = 4096
# Leases must outlast an election, while 100 workers share two cores with three nodes.
TTL = 10
POLL = 0.5
# The producer leaves this partition to the test.
QUIET_PARTITION = 0

RECIPES = Path(__file__).parents[3] / "examples/recipes"
PROGRAMS = {
    "go": Program([os.environ["FENCEPOST_TEST_GO_PARTITIONS"]], "s"),
    "python": Program([sys.executable, str(RECIPES / "partitions.py")], ""),
}

# Records who has delivered each message. The transactions of the workers in the table `slow` take a second.
INSTRUMENTS = """
    ALTER TABLE delivered ADD worker text DEFAULT current_setting('application_name');
    CREATE TABLE slow (worker text);
    CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        PERFORM pg_sleep(1) FROM slow WHERE worker = current_setting('application_name');
        RETURN NULL;
    END $$;
    CREATE TRIGGER linger AFTER INSERT ON delivered EXECUTE FUNCTION linger();
"""


class Outbox(ExitStack):
    """The tables of the recipe in a new schema, and what the test has sent to them."""

    def __init__(self, binary: str) -> None:
        super().__init__()
        self._schema = f"partitions_{uuid.uuid4().hex}"
        self._numbers = count()
        self._sending = threading.Lock()
        self._is_finished = threading.Event()
        self.sent: defaultdict[int, list[str]] = defaultdict(list)
        self.db = self.connect()
        guard = [binary, "guard", "sql", "--dialect", "postgres", "--guard-table", "fencing_marks", "--no-triggers"]
        self.db.execute(f"CREATE SCHEMA {self._schema}")
        # The transaction of a frozen worker must last until the test wakes the worker.
        self.db.execute(subprocess.check_output([*guard, "--idle-timeout", "10m"]))
        self.db.execute((RECIPES / "partitions.sql").read_text() + INSTRUMENTS)
        self._producer = self.enter_context(ThreadPoolExecutor(1)).submit(self._produce)
        self.callback(self._is_finished.set)

    def url(self, name: str) -> str:
        address = f"127.0.0.1:{os.environ['POSTGRES_PORT']}"
        return f"postgres://postgres@{address}/postgres?application_name={name}&options=-csearch_path%3D{self._schema}"

    def connect(self) -> psycopg.Connection:
        return self.enter_context(psycopg.connect(self.url("test"), autocommit=True))

    def _produce(self) -> None:
        """Sends up to 100 messages a second. Half of them go to a few partitions, so that batches have several."""
        numbers = random.Random(1)
        while not self._is_finished.wait(0.1):
            self.send(numbers.randrange(QUIET_PARTITION + 1, end) for end in [16, PARTITIONS] * 5)

    def send(self, partitions: Iterable[int], db: psycopg.Connection | None = None) -> list[str]:
        """Sends a message to each partition, and returns the payloads."""
        with self._sending:
            targets = list(partitions)
            payloads = [str(next(self._numbers)) for _ in targets]
            insert = "INSERT INTO outbox (partition, payload) SELECT * FROM unnest(%s::integer[], %s::text[])"
            (db or self.db).execute(insert, [targets, payloads])
            for partition, payload in zip(targets, payloads, strict=True):
                self.sent[partition].append(payload)
            return payloads

    def await_delivery(self, payloads: list[str]) -> None:
        query = "SELECT FROM outbox WHERE payload = ANY(%s) LIMIT 1"
        wait_until(lambda: not self.db.execute(query, [payloads]).rowcount, "the delivery of messages")

    def delivered_by(self, worker: str) -> int:
        return self.db.execute("SELECT FROM delivered WHERE worker = %s", [worker]).rowcount

    def has_session(self, worker: str, condition: str) -> bool:
        return self.db.execute(f"SELECT FROM pg_stat_activity WHERE application_name = %s AND {condition}", [worker]).rowcount > 0

    def assert_no_duplicates(self) -> None:
        counts = Counter(payload for (payload,) in self.db.execute("SELECT payload FROM delivered"))
        assert not (twice := [payload for payload, times in counts.items() if times > 1]), f"applied twice: {twice}"

    def finish(self) -> None:
        """Stops the producer, and checks that each partition has got exactly its messages, in their order."""
        self._is_finished.set()
        self._producer.result()
        wait_until(lambda: not self.db.execute("SELECT FROM outbox LIMIT 1").rowcount, "an empty outbox")
        self.assert_no_duplicates()
        query = "SELECT partition, array_agg(payload ORDER BY position) FROM delivered GROUP BY partition"
        delivered: dict[int, list[str]] = dict(self.db.execute(query))
        for partition in range(PARTITIONS):
            assert delivered.get(partition, []) == self.sent[partition], f"the partition {partition} has other messages"
        print(f"{sum(map(len, self.sent.values()))} messages were delivered once, and in order")


@cache
def scores(worker: str, partitions: int) -> list[tuple[bytes, str]]:
    return [(hashlib.sha256(f"outbox/members/{worker} {n}".encode()).digest(), worker) for n in range(partitions)]


def owners(workers: Iterable[str]) -> list[str]:
    """Returns the worker that should have each partition."""
    return [max(candidates)[1] for candidates in zip(*(scores(worker, PARTITIONS) for worker in workers), strict=True)]


def logged(worker: Replica, word: str, after: float) -> dict[int, float]:
    """Returns the partitions for which a worker has logged the word, each with the time."""
    matches = ((re.search(rf"{word} partition=(\d+)", line), at) for at, line in worker.lines if at > after)
    return {int(match[1]): at for match, at in matches if match}


class Pool(ExitStack):
    """The workers, with their own cluster and outbox."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.members: dict[str, Replica] = {}  # those that should have a share
        self._workers: list[Replica] = []
        self._grants: dict[int, tuple[str, int]] = {}  # the worker and the token of each partition, when last settled
        self._began = time.time()
        self.cluster = Cluster(directory)
        self.callback(self._save_output, directory / "workers.log")
        self.callback(self.cluster.kill)
        self.cluster.start()
        self._client = self.enter_context(fencepost.Client(self.cluster.endpoints, timeout=PATIENCE))
        self.outbox = self.enter_context(Outbox(self.cluster.binary))

    def _save_output(self, path: Path) -> None:
        lines = sorted((at, worker.name, line) for worker in self._workers for at, line in worker.lines)
        path.write_text("".join(f"{at - self._began:.2f} {name}: {line}\n" for at, name, line in lines))

    def join(self, language: str, delay: float = 0) -> Replica:
        name = f"{language}-{len(self._workers)}"
        worker = self.members[name] = self.launch(language, name, "--name", name, delay=delay)
        return worker

    def launch(self, language: str, name: str, *arguments: str, delay: float = 0, time_limit: float = 600) -> Replica:
        """Starts a process that `settle` does not expect to have a share."""
        command, unit = PROGRAMS[language]
        options = [*arguments, "--partitions", str(PARTITIONS), "--verbose", "--time-limit", f"{time_limit}{unit}"]
        options += ["--ttl", f"{TTL}{unit}", "--poll", f"{POLL}{unit}", "--delay", f"{delay}{unit}"]
        environment = {
            "DATABASE_URL": self.outbox.url(name),
            "FENCEPOST_ENDPOINTS": ",".join(self.cluster.endpoints),
            "FENCEPOST_HOLDER": name,
        }
        # On one machine, 100 workers would otherwise leave each node less CPU time than it needs.
        worker = Replica(name, ["nice", *command, *options], environment)
        self._workers.append(worker)
        self.callback(worker.kill)
        return worker

    def grow(self, language: str, size: int) -> None:
        """Adds the workers as a rolling deployment does. On two cores, 90 at once can overload the nodes until leases end."""
        while missing := size - len(self.members):
            for _ in range(min(missing, max(7, len(self.members) // 4))):
                self.join(language)
            self.settle("joins")

    def remove(self, number: signal.Signals, worker: Replica | None = None) -> Replica:
        """Stops, kills or freezes a worker, by default the oldest."""
        worker = self.members.pop(worker.name if worker else next(iter(self.members)))
        worker.process.send_signal(number)
        return worker

    def thaw(self, worker: Replica) -> None:
        self.members[worker.name] = worker
        worker.process.send_signal(signal.SIGCONT)

    def memberships(self) -> int:
        return len(list(self._client.list("outbox/members/")))

    def share(self, worker: Replica) -> list[int]:
        return [partition for partition, (holder, _) in self._grants.items() if holder == worker.name]

    def settle(self, change: str) -> None:
        """Waits until each member has its share, and checks that all partitions that keep their worker keep their token."""
        before, expected = self._grants, dict(enumerate(owners(self.members)))

        def is_settled() -> bool:
            time.sleep(0.5)  # Thousands of grants are expensive to list.
            for name, worker in self.members.items():
                assert worker.process.poll() is None, f"{name} has exited: {worker.lines[-10:]}"
            grants = self._client.list("outbox/partitions/")
            self._grants = {int(grant.resource.split("/")[-1]): (grant.holder.split(":")[0], grant.token) for grant in grants}
            return {partition: holder for partition, (holder, _) in self._grants.items()} == expected

        wait_until(is_settled, f"the shares after {change}")
        kept = [partition for partition, (holder, _) in before.items() if holder == expected[partition]]
        needless = [partition for partition in kept if before[partition] != self._grants[partition]]
        assert not needless, f"{change}: {len(needless)} partitions have new tokens, such as {needless[:10]}"
        self.report(f"{change}: {PARTITIONS - len(kept)} partitions have moved")

    def measure(self, change: str, number: signal.Signals) -> Replica:
        """Removes a worker, and prints how long after the signal the others serve its partitions."""
        began = time.time()
        worker = self.remove(number)
        share, served = self.share(worker), dict[int, float]()

        def is_served() -> bool:
            time.sleep(0.5)  # The search must leave the CPU to the workers.
            for member in self.members.values():
                served.update(logged(member, "serving", began))
            return served.keys() >= set(share)

        wait_until(is_served, f"new workers after {change}")
        gaps = [served[partition] - began for partition in share]
        self.settle(change)
        self.report(f"{change}: they had no worker for {statistics.median(gaps):.2f} s (median), at most {max(gaps):.2f} s")
        return worker

    def shut_down(self) -> None:
        for worker in [self.remove(signal.SIGTERM) for _ in range(len(self.members))]:
            assert worker.process.wait(PATIENCE) == 0
        assert not list(self._client.list("outbox/")), "locks are still held"

    def report(self, text: str) -> None:
        print(f"{time.time() - self._began:5.1f} s, {len(self.members):3} workers, {text}")
