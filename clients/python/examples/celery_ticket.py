"""A request locks a dataset, and a Celery task takes over the lock and commits its work once.

After a temporary error, the task detaches again, so the lock stays until its retry. When the last
retry has failed, it releases the lock.

Celery can deliver a task twice, and a worker can die in the middle of it. At most one worker
resumes the ticket. A refusal does not say whether that worker has finished, so the task records its
completion in its fenced transaction. Without this record, a refused worker takes the lock anew.
Other holders may then have had the dataset since the request.

The recipe changes no setting of Celery. If only the task's process dies, Celery delivers the task
again at once. If the whole worker dies, Redis does so after its `visibility_timeout` of an hour.
Do not lower that: it applies to all tasks, and one whose countdown exceeds it runs several times.

It needs `pip install 'celery[redis]' psycopg`, a broker at CELERY_BROKER_URL, and PostgreSQL at
DATABASE_URL:

    python -c 'import celery_ticket; celery_ticket.create_tables()'
    celery -A celery_ticket worker
    python -c 'import celery_ticket; celery_ticket.request_rebuild(7)'
"""

import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import psycopg
from celery import Celery, Task
from celery.exceptions import Retry

import fencepost
from fencepost.guard import StaleTokenError, create_table_sql
from fencepost.guard.dbapi import fenced

# How long the lock waits for a worker. A task that starts later takes the lock anew.
KEEP = 600
# How long the lock of a dead worker stays.
TTL = float(os.environ.get("TTL", "30"))
# How long a stuck task keeps the lock. Celery then kills its process, and the task has failed.
# Set it for senders too, because Celery puts their time limit into the message.
# Stay below the time that the broker allows for a task: by default, an hour in Redis and half an
# hour in RabbitMQ.
AT_MOST = float(os.environ.get("AT_MOST", "900"))
# PostgreSQL ends a transaction that is idle for so long, or a frozen worker would block the next.
# Choose more than your work ever takes between two statements.
IDLE_TIMEOUT = int(os.environ.get("IDLE_TIMEOUT", "30"))
# A temporary error, a wait for the lock in vain and a dead worker each use up one retry.
MAX_RETRIES = int(os.environ.get("MAX_RETRIES", "10"))
# The longest pause before a retry. It must be well below KEEP.
RETRY_DELAY_MAX = 60
# Add those of your work. Each try has a new token, so it may also follow a stale one.
TEMPORARY_ERRORS = (
    ConnectionError,
    StaleTokenError,
    psycopg.OperationalError,
    psycopg.errors.IdleInTransactionSessionTimeout,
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
    """Raises `NotAcquiredError` while another rebuild has the lock, also between its retries."""
    with client.hold(f"datasets/{dataset}") as lease:
        ticket = lease.detach(keep=KEEP)
    with released_on_error(ticket):
        rebuild.delay(str(uuid.uuid4()), dataset, ticket)


@app.task(
    bind=True,
    max_retries=MAX_RETRIES,
    # These two make Celery deliver the task again if its worker dies.
    acks_late=True,
    reject_on_worker_lost=True,
    # The loss of the lock interrupts nothing. This limit needs Celery's default pool, prefork.
    time_limit=AT_MOST + 5,
)
def rebuild(task: Task, job: str, dataset: int, ticket: str) -> None:
    # Celery does not count these deliveries, so work that kills its worker would repeat forever.
    if (task.request.delivery_info or {}).get("redelivered"):
        raise queue_retry(task, job, dataset, ticket)
    with ExitStack() as stack:
        lease = None
        try:
            if lease := take_lock(stack, job, dataset, ticket):
                commit_once(job, dataset, lease)
                # The fence has admitted the work, so a later loss does not matter.
                with suppress(fencepost.LeaseLostError):
                    stack.close()
        except Exception as error:
            if not is_temporary(error):
                raise
            if lease:
                # If this fails, the retry has a used ticket, and takes the lock anew.
                with suppress(fencepost.FencepostError):
                    ticket = lease.detach(keep=KEEP)
            raise queue_retry(task, job, dataset, ticket, error) from error


def queue_retry(
    task: Task, job: str, dataset: int, ticket: str, error: Exception | None = None
) -> Retry:
    """If no retry is left, this releases the lock, and raises the error that fails the task."""
    delay = min(2**task.request.retries, RETRY_DELAY_MAX)
    with released_on_error(ticket):
        return task.retry([job, dataset, ticket], exc=error, countdown=delay, throw=False)


def take_lock(stack: ExitStack, job: str, dataset: int, ticket: str) -> fencepost.Lease | None:
    """Holds the lock until `stack` closes. Returns None if the job is known to be done."""
    with suppress(fencepost.TicketRefusedError):
        return stack.enter_context(client.resume(ticket, ttl=TTL, at_most=AT_MOST))
    with connect() as db:
        if db.execute("SELECT 1 FROM done_jobs WHERE id = %s", [job]).fetchone():
            return None
    # This waits for a worker that still runs, or for the lease of a dead one.
    hold = client.hold(f"datasets/{dataset}", ttl=TTL, wait=2 * TTL, at_most=AT_MOST)
    return stack.enter_context(hold)


def commit_once(job: str, dataset: int, lease: fencepost.Lease) -> None:
    with connect() as db, db.transaction():
        # Without LOCAL, a pool or PgBouncer would pass the timeouts on to other code.
        db.execute(f"SET LOCAL idle_in_transaction_session_timeout = '{IDLE_TIMEOUT}s'")
        # This limits the wait for a worker that is stuck within a statement.
        db.execute(f"SET LOCAL lock_timeout = '{IDLE_TIMEOUT + 20}s'")
        with fenced(db, lease):
            # Another worker may have finished during the wait for the lock.
            record = "INSERT INTO done_jobs (id) VALUES (%s) ON CONFLICT DO NOTHING"
            if db.execute(record, [job]).rowcount:
                do_work(db, dataset)


def is_temporary(error: Exception) -> bool:
    if isinstance(error, TEMPORARY_ERRORS):
        return True
    return isinstance(error, fencepost.FencepostError) and error.is_temporary


@contextmanager
def released_on_error(ticket: str) -> Iterator[None]:
    """Frees the lock if its task cannot be queued."""
    try:
        yield
    except BaseException:
        # If the cluster is down too, the lock ends after KEEP.
        with suppress(fencepost.CallFailedError):
            client.release_ticket(ticket)
        raise


def do_work(db: psycopg.Connection, dataset: int) -> None:
    """Your work. Only what it writes through `db` happens exactly once."""
    db.execute(
        "INSERT INTO datasets VALUES (%s, 1)"
        " ON CONFLICT (id) DO UPDATE SET rebuilds = datasets.rebuilds + 1",
        [dataset],
    )
