"""An `atomic` block fails if a caught refusal or error has undone its writes."""

import subprocess
import sys
from contextlib import contextmanager, nullcontext, suppress

import pytest
from django.db import DatabaseError, connection, transaction
from django.db.transaction import TransactionManagementError
from models import Account, Entry
from psycopg import sql
from support import fence, only

from fencepost import InvalidArgumentError
from fencepost.guard import ForeignTokenError, StaleTokenError, TransactionError
from fencepost.guard.django import fenced, raise_mark
from tests_long.conftest import eventually

pytestmark = pytest.mark.usefixtures("django_databases")


@pytest.fixture(autouse=True)
def newer_holder(db):
    db.deposit(fence(5))


@contextmanager
def failing_commit():
    with pytest.raises(TransactionError, match="not committed") as caught, transaction.atomic():
        yield caught


def add(entry):
    Entry.objects.create(id=entry)


def execute(statement):
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.description and cursor.fetchone()[0]


def refuse_block():
    with pytest.raises(StaleTokenError), fenced(fence(4)):
        pass


def refuse_nested():
    with pytest.raises(StaleTokenError), transaction.atomic(), fenced(fence(4)):
        pass


def refuse_mark():
    with pytest.raises(StaleTokenError):
        raise_mark(fence(4))


def refuse_twice():
    refuse_nested()
    with pytest.raises(TransactionManagementError):
        raise_mark(fence(4))


def refuse_issuer():
    with pytest.raises(ForeignTokenError), fenced(fence(6), issuer="test"):
        pass


def refuse_argument():
    with pytest.raises(InvalidArgumentError):
        raise_mark([])


REFUSALS = [refuse_block, refuse_nested, refuse_mark, refuse_twice, refuse_issuer, refuse_argument]
WRITES = {
    "fenced": lambda: write_in(fenced(fence(5, "other"))),
    "nested": lambda: write_in(transaction.atomic()),
    "raw": lambda: execute("/* a note */ INSERT INTO entries VALUES (1)"),
    "many": lambda: connection.cursor().executemany("INSERT INTO entries VALUES (%s)", [[1]]),
    "callback": lambda: transaction.on_commit(lambda: add(1)),
}


def write_in(block):
    with block:
        add(1)


@pytest.mark.parametrize("refuse", REFUSALS)
def test_commit_fails_only_if_the_refusal_has_undone_a_write(db, refuse):
    with failing_commit() as caught:
        add(1)
        refuse()
    assert isinstance(
        caught.value.__cause__, StaleTokenError | ForeignTokenError | InvalidArgumentError
    )
    with transaction.atomic():
        with fenced(fence(5, "other")):
            Account.objects.select_for_update().get(pk=1)
        with suppress(KeyError), transaction.atomic():
            add(2)
            raise KeyError
        refuse()
        with pytest.raises(TransactionManagementError):
            add(3)
    write_in(fenced(fence(5)))
    assert db.entries() == [1]


@pytest.mark.parametrize("write", WRITES)
def test_each_kind_of_write_counts(db, write):
    with failing_commit():
        WRITES[write]()
        refuse_nested()
    assert db.entries() == []


@only("postgresql")
@pytest.mark.parametrize("refuse", [refuse_nested, refuse_issuer])
def test_postgres_knows_the_writes_of_functions_and_of_copy(db, refuse):
    db.run("CREATE FUNCTION pay() RETURNS void LANGUAGE sql AS 'INSERT INTO entries VALUES (1)'")
    with failing_commit():
        execute("SELECT pay()")
        refuse()
    with failing_commit():
        with connection.cursor() as cursor, cursor.copy("COPY entries FROM STDIN") as copy:
            copy.write_row([1])
        refuse()
    with transaction.atomic():
        execute(sql.SQL("SELECT {}").format(1))
        refuse()


@only("mysql")
def test_procedure_counts_as_a_write(db):
    db.run("CREATE PROCEDURE pay() INSERT INTO entries VALUES (1)")
    for call in lambda: execute("CALL pay()"), lambda: connection.cursor().callproc("pay"):
        with failing_commit():
            call()
            refuse_block()


def test_program_may_ask_for_the_rollback_only_of_the_whole_transaction(db):
    with transaction.atomic():
        add(1)
        refuse_block()
        transaction.set_rollback(True)
    with failing_commit():
        add(2)
        refuse_block()
        with transaction.atomic():
            transaction.set_rollback(True)
    with transaction.atomic():
        raise_mark(fence(5))
        add(3)
        transaction.set_rollback(True)
    assert db.entries() == []


def test_no_later_write_commits(db):
    with transaction.atomic():
        refuse_block()
        transaction.set_rollback(False)
        with pytest.raises(TransactionManagementError):
            add(1)
        with suppress(connection.Database.Error):
            connection.connection.cursor().execute("INSERT INTO entries VALUES (2)")
    add(3)
    assert db.entries() == [3]


@only("sqlite")
def test_error_of_the_program_is_not_replaced():
    @transaction.atomic
    def run():
        add(1)
        refuse_block()
        raise KeyError

    with pytest.raises(KeyError):
        run()


@only("sqlite")
def test_transaction_without_a_fence_is_left_alone(db):
    block = transaction.atomic()  # As with a decorator, all transactions have the same object.
    for is_fenced in True, False:
        with block:
            if is_fenced:
                raise_mark(fence(5))
            else:
                add(1)
                with pytest.raises(DatabaseError):
                    add(1)
    assert db.entries() == []


@only("postgresql")
@pytest.mark.parametrize("nesting", [transaction.atomic, nullcontext])
def test_swallowed_idle_timeout_fails_the_commit(db, nesting):
    with failing_commit():
        WRITES["fenced"]()
        pid = execute("SELECT pg_backend_pid()")
        with pytest.raises(DatabaseError), nesting():  # noqa: PT012
            execute("SET LOCAL idle_in_transaction_session_timeout = 1")
            eventually(lambda: not db.run(f"SELECT 1 FROM pg_stat_activity WHERE pid = {pid}"))
            add(2)
    add(3)
    assert db.entries() == [3]


@only("postgresql")
def test_swallowed_error_of_a_cursor_fails_the_commit_and_runs_no_callback(db):
    with failing_commit():
        WRITES["fenced"]()
        transaction.on_commit(lambda: add(2))
        with pytest.raises(DatabaseError):
            execute("SELECT 1 / 0")
    assert db.entries() == []


@only("mysql")
def test_swallowed_deadlock_fails_the_commit(db):
    with failing_commit():
        WRITES["fenced"]()
        db.lose_deadlock(connection.cursor().execute)
    assert db.entries() == []


def test_closed_connection_fails_the_commit(db):
    with failing_commit():
        WRITES["fenced"]()
        connection.close()
    add(2)
    assert db.entries() == [2]


@only("sqlite")
def test_import_inside_a_transaction_does_not_break_the_next_one(db):
    program = f"""
import contextlib, django.conf
django.conf.settings.configure(DATABASES={{"default": {db.django()!r}}})
django.setup()
from django.db import connection, transaction
from fencepost.guard import Fence, StaleTokenError

with transaction.atomic(), contextlib.suppress(StaleTokenError):
    from fencepost.guard.django import raise_mark
    raise_mark(Fence(token=4, resource="r", issuer="prod"))
with transaction.atomic():
    with transaction.atomic():
        connection.cursor().execute("INSERT INTO entries VALUES (1)")
"""
    subprocess.run([sys.executable, "-c", program], check=True)
    assert db.entries() == [1]
