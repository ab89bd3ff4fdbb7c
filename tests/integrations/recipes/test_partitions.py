"""The programs examples/recipes/partitions.py and clients/go/examples/partitions, with real nodes and PostgreSQL.

The script `partitions` runs it, and leaves all logs in target/partitions-recipe/logs. Each test takes one pool through a series
of faults, while messages keep arriving. After each fault, `Pool.settle` checks that only the necessary partitions have moved.
"""

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from leader_harness import PATIENCE, Replica, wait_until
from partitions_harness import PARTITIONS, QUIET_PARTITION, TTL, Pool, logged

# The seconds that a slow worker takes between reading a batch and applying it.
DELAY = 2


@pytest.fixture
def pool(tmp_path: Path) -> Iterator[Pool]:
    with Pool(tmp_path) as pool:
        yield pool


def start(pool: Pool, language: str) -> None:
    """The first worker takes all partitions, and others join while it has a backlog."""
    print(f"{PARTITIONS} partitions, with a TTL of {TTL} s")
    pool.grow(language, 1)
    backlog = pool.outbox.send([*range(PARTITIONS), *[1] * 250])
    pool.grow(language, 8)
    pool.outbox.await_delivery(backlog)


def commit_ids_out_of_order(pool: Pool) -> None:
    outbox, db = pool.outbox, pool.outbox.connect()
    with db.transaction():
        late = outbox.send([QUIET_PARTITION], db)
        outbox.await_delivery(outbox.send([QUIET_PARTITION]))
    outbox.await_delivery(late)
    outbox.sent[QUIET_PARTITION].append(outbox.sent[QUIET_PARTITION].pop(-2))


def break_connections(pool: Pool) -> None:
    query = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = ANY(%s)"
    assert pool.outbox.db.execute(query, [list(pool.members)]).rowcount >= len(pool.members)
    pool.outbox.await_delivery(pool.outbox.send(pool.share(worker)[0] for worker in pool.members.values()))
    pool.settle("broken connections to the database")


def await_read(worker: Replica) -> int:
    """Returns a partition just after the worker has read a batch of it."""
    now = time.time()
    wait_until(lambda: logged(worker, "relaying", now), f"a batch of {worker.name}")
    return logged(worker, "relaying", now).popitem()[0]


def freeze(pool: Pool, language: str) -> None:
    """Freezes one worker between reading a batch and applying it, and another inside a transaction."""
    outbox, reader, writer = pool.outbox, pool.join(language, DELAY), pool.join(language)
    pool.settle("joins")
    outbox.db.execute("INSERT INTO slow VALUES (%s)", [writer.name])

    def is_frozen_in_transaction() -> bool:
        writer.process.send_signal(signal.SIGSTOP)
        if outbox.has_session(writer.name, "wait_event = 'PgSleep'"):
            return True
        writer.process.send_signal(signal.SIGCONT)
        return False

    wait_until(is_frozen_in_transaction, "a slow transaction")
    pool.remove(signal.SIGSTOP, writer)
    outbox.db.execute("DELETE FROM slow")
    read = await_read(reader)
    pool.remove(signal.SIGSTOP, reader)
    pool.settle("two freezes")
    batches = logged(writer, "relaying", 0)
    blocked = max(batches, key=batches.__getitem__)

    # The open transaction blocks one partition, but not the others of its successor.
    [others] = [share for worker in pool.members.values() if blocked in (share := pool.share(worker))]
    waiting = outbox.send([blocked])
    outbox.await_delivery(outbox.send([read, *[partition for partition in others[:20] if partition != blocked]]))
    assert outbox.has_session(writer.name, "state = 'idle in transaction'")

    # The writer may commit, because its successor has not got past the mark. The reader's batch is already delivered.
    pool.thaw(reader)
    pool.thaw(writer)
    pool.settle("the end of the freezes")
    outbox.await_delivery(waiting)
    await_read(reader)
    outbox.assert_no_duplicates()
    assert any("stale fencing token" in line for _, line in reader.lines)

    # A stop in the same place finishes the batch.
    delivered = outbox.delivered_by(reader.name)
    assert pool.remove(signal.SIGTERM, reader).process.wait(PATIENCE) == 0
    assert outbox.delivered_by(reader.name) > delivered
    pool.settle("a stop during a batch")


def stop_and_crash(pool: Pool, language: str, size: int) -> None:
    pool.grow(language, size)
    assert pool.measure("an orderly stop", signal.SIGTERM).process.wait(PATIENCE) == 0
    pool.measure("a crash", signal.SIGKILL)


def kill_leader(pool: Pool, language: str) -> None:
    """Kills the cluster's leader, while one worker joins, one stops and one crashes."""
    pool.join(language)
    stopped = pool.remove(signal.SIGTERM)
    pool.remove(signal.SIGKILL)
    pool.cluster.kill_leader()
    pool.settle("a killed leader, a join, a stop and a crash")
    assert stopped.process.wait(PATIENCE) == 0


def test_pool_in_go(pool: Pool) -> None:
    start(pool, "go")
    commit_ids_out_of_order(pool)
    break_connections(pool)
    freeze(pool, "go")
    stop_and_crash(pool, "go", 12)
    stop_and_crash(pool, "go", 100)
    kill_leader(pool, "go")
    pool.outbox.finish()
    pool.shut_down()


def test_pool_in_python(pool: Pool) -> None:
    start(pool, "python")
    commit_ids_out_of_order(pool)
    break_connections(pool)
    freeze(pool, "python")
    stop_and_crash(pool, "python", 10)
    kill_leader(pool, "python")
    pool.grow("go", 10)  # Both languages can be in one pool.
    pool.outbox.finish()
    pool.shut_down()


@pytest.fixture
def few_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    """A single worker must keep up with the producer."""
    monkeypatch.setattr("partitions_harness.PARTITIONS", 64)


def await_line(worker: Replica, text: str) -> None:
    wait_until(lambda: any(text in line for _, line in worker.lines), f"{text!r} from {worker.name}")


@pytest.mark.usefixtures("few_partitions")
@pytest.mark.parametrize("language", ["go", "python"])
def test_faulty_workers(pool: Pool, language: str) -> None:
    pool.grow(language, 1)

    crashing = pool.launch(language, "crashing")
    await_line(crashing, "serving")
    # A second process with the default name waits, so a restart after a crash adds no member.
    restarted = pool.launch(language, "restarted")
    await_line(restarted, "waiting for another process with this name")
    crashing.kill()
    await_line(restarted, "serving")
    assert pool.memberships() == 2
    restarted.process.terminate()

    foreign = pool.launch(language, "foreign", "--name", "foreign", "--issuer", "another")
    slow = pool.launch(language, "slow", "--name", "slow", delay=3600, time_limit=2)
    for worker, cause in [(foreign, "foreign fencing token"), (slow, "exceeded the time limit")]:
        assert worker.process.wait(PATIENCE) == 1
        await_line(worker, cause)
    pool.outbox.finish()
    pool.shut_down()
