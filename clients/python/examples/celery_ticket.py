"""A request locks a dataset, and a Celery task takes over the lock and commits its work once.

Celery can deliver a task twice, and a worker can die in the middle of it. At most one worker
resumes the ticket. A refusal does not say whether that worker has finished, so the task records its
completion in its fenced transaction. Without this record, a refused worker takes the lock anew.
Other holders may then have had the dataset since the request.

It needs `pip install 'celery[redis]' psycopg`, a broker at CELERY_BROKER_URL, and PostgreSQL at
DATABASE_URL:

    python -c 'import celery_ticket; celery_ticket.create_tables()'
    celery -A celery_ticket worker
    python -c 'import celery_ticket; celery_ticket.request_rebuild(7)'
"""

import os
import uuid
from contextlib import ExitStack, suppress

import psycopg
from celery import Celery

import fencepost
from fencepost.guard import StaleTokenError, create_table_sql
from fencepost.guard.dbapi import fenced

# How long the lock waits for a worker. A task that starts later takes the lock anew.
KEEP = 600
# How long the lock of a dead worker stays.
TTL = float(os.environ.get("TTL", "30"))
# How long a stuck worker keeps the lock.
AT_MOST = 3600
# The gRPC codes of an outage or an overload: CANCELLED, UNKNOWN, DEADLINE_EXCEEDED,
# RESOURCE_EXHAUSTED, INTERNAL and UNAVAILABLE. No retry helps with others, such as a denied access.
TEMPORARY_CODES = (1, 2, 4, 8, 13, 14)
# Each try of a task has a new token, so it may also follow a stale one.
TEMPORARY_ERRORS = (
    ConnectionError,
    fencepost.LeaseLostError,
    fencepost.NotAcquiredError,
    StaleTokenError,
    psycopg.OperationalError,
)

app = Celery("celery_ticket")
client = fencepost.Client()


def connect() -> psycopg.Connection:
    return psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


def create_tables() -> None:
    with connect() as db:
        db.execute(create_table_sql("postgresql"))
        db.execute("CREATE TABLE datasets (id BIGINT PRIMARY KEY, rebuilds INT NOT NULL)")
        # Keep a row for as long as the broker can deliver its task again.
        db.execute("CREATE TABLE done_jobs (id TEXT PRIMARY KEY, at TIMESTAMPTZ DEFAULT now())")


def request_rebuild(dataset: int) -> None:
    """Raises `NotAcquiredError` while another rebuild of the dataset is queued or running."""
    with client.hold(f"datasets/{dataset}") as lease:
        ticket = lease.detach(keep=KEEP)
    try:
        rebuild.delay(str(uuid.uuid4()), dataset, ticket)
    except BaseException:
        # If the cluster is down too, the lock ends after KEEP.
        with suppress(fencepost.CallFailedError):
            client.release_ticket(ticket)
        raise


# The first two options make Celery deliver the task again if its worker dies.
@app.task(
    acks_late=True,
    reject_on_worker_lost=True,
    autoretry_for=TEMPORARY_ERRORS,
    retry_backoff=True,
    max_retries=None,
)
def rebuild(job: str, dataset: int, ticket: str) -> None:
    try:
        rebuild_once(job, dataset, ticket)
    except fencepost.CallFailedError as error:
        if error.code in TEMPORARY_CODES:
            raise ConnectionError(str(error)) from error
        raise


def rebuild_once(job: str, dataset: int, ticket: str) -> None:
    with connect() as db, ExitStack() as stack:
        try:
            lease = stack.enter_context(client.resume(ticket, ttl=TTL, at_most=AT_MOST))
        except fencepost.TicketRefusedError:
            if db.execute("SELECT 1 FROM done_jobs WHERE id = %s", [job]).fetchone():
                return
            # This waits for a worker that still runs, or for the lease of a dead one.
            hold = client.hold(f"datasets/{dataset}", ttl=TTL, wait=2 * TTL, at_most=AT_MOST)
            lease = stack.enter_context(hold)
        with fenced(db, lease):
            # The other worker may have finished during the wait.
            record = "INSERT INTO done_jobs (id) VALUES (%s) ON CONFLICT DO NOTHING"
            if db.execute(record, [job]).rowcount:
                do_work(db, dataset)


def do_work(db: psycopg.Connection, dataset: int) -> None:
    """Your work. Only what it writes through `db` happens exactly once."""
    db.execute(
        "INSERT INTO datasets VALUES (%s, 1)"
        " ON CONFLICT (id) DO UPDATE SET rebuilds = datasets.rebuilds + 1",
        [dataset],
    )
