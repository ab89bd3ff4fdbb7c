"""One short example of each feature. Run them with `pytest examples/test_features.py`.

They use a cluster in memory. A program gets its client from `fencepost.Client()`.
"""

import asyncio
import queue
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress

import pytest

import fencepost
from fencepost import Client
from fencepost.guard import StaleTokenError, create_table_sql
from fencepost.guard.dbapi import fenced, raise_mark
from fencepost.testing import MemoryCluster


@pytest.fixture
def cluster() -> MemoryCluster:
    return MemoryCluster.isolated()


@pytest.fixture
def client(cluster: MemoryCluster) -> Iterator[Client]:
    with cluster.client() as client:
        yield client


def test_hold_and_inspect(client: Client) -> None:
    with client.hold("reports", ttl=60, wait=60) as lease:
        assert client.inspect("reports").token == lease.token
    assert client.inspect("reports").token is None


def test_hold_without_a_block(client: Client) -> None:
    hold = client.hold("reports")
    lease = hold.acquire()
    try:
        assert client.inspect("reports").token == lease.token
    finally:
        hold.release()


def test_asyncio(client: Client) -> None:
    async def report() -> None:
        async with client.hold("reports", wait=60) as lease:
            assert (await client.ainspect("reports")).token == lease.token

    asyncio.run(report())


def test_leader(cluster: MemoryCluster, client: Client) -> None:
    terms = []
    for _ in range(2):  # A service stays a candidate until it shuts down.
        with suppress(fencepost.LeaseLostError), client.elect("scheduler") as lease:
            while True:
                lease.check()
                terms.append(lease.token)  # Send the token with each write.
                cluster.revoke("scheduler")  # An operator ends the term.
    assert terms[0] < terms[1]


def test_watch_the_leader(cluster: MemoryCluster, client: Client) -> None:
    cluster.occupy("scheduler", holder="worker-1")
    names = []
    with client.holders("scheduler") as leaders:
        for leader in leaders:
            if leader is None:
                break
            names.append(leader.holder)
            cluster.revoke("scheduler")
    assert names == ["worker-1"]


def test_list_the_locks_under_a_prefix(client: Client) -> None:
    with client.hold("workers/b") as b, client.hold("workers/a") as a, client.hold("reports"):
        # With asyncio: `async for grant in client.alist("workers/")`
        workers = [(grant.resource, grant.token) for grant in client.list("workers/")]
    assert workers == [("workers/a", a.token), ("workers/b", b.token)]


def test_semaphore(client: Client) -> None:
    with client.hold_slot("exports", 2) as first, client.hold_slot("exports", 2) as second:
        assert (first.resource, second.resource) == ("exports/slots/0", "exports/slots/1")
        with pytest.raises(fencepost.NotAcquiredError), client.hold_slot("exports", 2):
            pass


def test_several_resources(client: Client) -> None:
    with client.hold_all(["accounts/7", "accounts/3"], wait=60) as group:
        # Each has its own token. `fenced` takes the whole group.
        assert group["accounts/3"].token < group["accounts/7"].token


def test_shared_lock(client: Client) -> None:
    with client.hold_shared("catalog") as first, client.hold_shared("catalog") as second:
        assert first.resource != second.resource  # Workers run together, each in its own slot.
        with pytest.raises(fencepost.NotAcquiredError), client.hold_exclusive("catalog"):
            pass

    with client.hold_exclusive("catalog", wait=60) as exclusive:
        exclusive.check()  # It has no single token. `fenced` takes the whole value.
        with pytest.raises(fencepost.NotAcquiredError), client.hold_shared("catalog"):
            pass


def test_ticket(client: Client) -> None:
    with client.hold("datasets/7") as lease:
        ticket = lease.detach(keep=600)

    with client.resume(ticket) as failed:  # in a worker, whose work meets a temporary error
        ticket = failed.detach(keep=600)  # The retry needs this new ticket.

    with client.resume(ticket) as retry:
        assert retry.token > failed.token > lease.token

    # A task queue may deliver the ticket twice. A refusal does not mean that the work is done.
    with pytest.raises(fencepost.TicketRefusedError) as refusal, client.resume(ticket):
        pass
    assert refusal.value.reason == "used"
    with client.hold("datasets/7", wait=60) as again:  # So look for its record under the lock.
        assert again.token > retry.token


def test_release_a_ticket(client: Client) -> None:
    with client.hold("datasets/7") as lease:
        ticket = lease.detach(keep=600)
    client.release_ticket(ticket)  # The task could not be queued.
    assert client.inspect("datasets/7").token is None


def test_find_and_renew_a_ticket(client: Client) -> None:
    with client.hold("orders/7", owner="job-4711") as lease:
        lease.detach(keep=600)

    ticket = client.ticket_of("orders/7", "job-4711")  # in another process
    assert ticket
    client.renew_ticket(ticket)  # Another 600 s.
    assert client.release_ticket(ticket)


def test_minimum_hold(client: Client) -> None:
    runs = []

    @client.locked("jobs/report", at_least=300, skip_if_busy=True)
    def report() -> None:
        runs.append(fencepost.current_lease().token)

    report()
    report()  # A second scheduler starts after the job has ended.
    assert len(runs) == 1


def test_failed_job_can_be_retried(client: Client) -> None:
    with pytest.raises(ConnectionError), client.hold("jobs/report", at_least=300):
        raise ConnectionError

    # The error has released the lock. Without a block, the client cannot see a failure.
    hold = client.hold("jobs/report", at_least=300, release_on_mark_failed=True)
    hold.acquire().mark_failed()
    hold.release()
    assert client.inspect("jobs/report").holder is None


def test_maximum_hold(client: Client) -> None:
    def job() -> None:
        with client.hold("jobs/import", at_most=3600) as lease:
            lost = threading.Event()
            lease.on_lost(lambda _: lost.set())
            lease.move_at_most(0.1)  # After each step, set the time that the next one may take.
            assert lost.wait(60)  # This step is stuck.

    with pytest.raises(fencepost.LeaseLostError):
        job()


def send_reminders(client: Client, addresses: list[str], send: Callable[..., None]) -> None:
    with client.hold("reminders", ttl=30) as lease:
        for address in addresses:
            if lease.remaining() < 10:
                lease.check()  # After a loss, this names its cause.
                raise TimeoutError("too little of the lease is left for another e-mail")
            send(address, timeout=8)


def test_step_begins_only_with_enough_time(cluster: MemoryCluster, client: Client) -> None:
    sent = []

    def send(address: str, timeout: float) -> None:
        sent.append(address)
        if address == "b":
            cluster.revoke("reminders")

    with pytest.raises(fencepost.LeaseLostError):
        send_reminders(client, ["a", "b", "c"], send)
    assert sent == ["a", "b"]


def test_long_call_is_stopped_in_time(client: Client) -> None:
    with client.hold("upload", ttl=30, at_most=10.2) as lease:  # An outage has the same effect.
        command = [sys.executable, "-c", "import time; time.sleep(60)"]
        with subprocess.Popen(command) as upload:
            lease.running_out(10, upload.terminate)
        lease.check()
    assert upload.returncode != 0


def test_cause_of_a_loss(cluster: MemoryCluster, client: Client) -> None:
    with pytest.raises(fencepost.LeaseLostError) as loss, client.hold("reports"):
        cluster.revoke("reports")
    assert loss.value.cause == "revoked"


def test_timeout(cluster: MemoryCluster, client: Client) -> None:
    cluster.set_available(False)
    with pytest.raises(fencepost.CallFailedError) as failure, client.hold("reports", timeout=0.1):
        pass
    assert failure.value.is_temporary  # Run the job again later.
    cluster.set_available(True)


def test_guard_register(client: Client) -> None:
    with client.hold("printer") as old:
        client.admit(old)  # Use the printer only if this returns.
    with client.hold("printer") as current:
        client.admit(current)
    with pytest.raises(StaleTokenError):
        client.admit(old)


def test_events(cluster: MemoryCluster) -> None:
    events: queue.Queue[fencepost.Event] = queue.Queue()
    with cluster.client(listener=events.put) as client, client.hold("reports"):
        event = events.get(timeout=60)
    assert (event.kind, event.resource) == ("acquired", "reports")


def test_fenced_transaction(client: Client) -> None:
    deposit = "UPDATE accounts SET balance = balance + 10 WHERE id = 1"
    issuer = "memory"  # in production, the issuer of your cluster
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute(create_table_sql("sqlite"))
        connection.execute("CREATE TABLE accounts AS SELECT 1 AS id, 0 AS balance")

        # The block begins and commits the transaction.
        with client.hold("accounts/1") as old, fenced(connection, old, issuer=issuer):
            connection.execute(deposit)

        # In your own transaction, raise the mark before the first read or write.
        with client.hold("accounts/1") as current, connection:
            connection.execute("BEGIN")
            raise_mark(connection, current, issuer=issuer)
            connection.execute(deposit)

        with pytest.raises(StaleTokenError), fenced(connection, old, issuer=issuer):
            connection.execute(deposit)
        assert connection.execute("SELECT balance FROM accounts").fetchone() == (20,)
