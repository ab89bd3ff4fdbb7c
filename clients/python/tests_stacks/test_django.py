import asyncio
import io
import unittest
from contextlib import nullcontext, suppress

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.core.management import call_command
from django.db import DatabaseError, connection, connections, transaction
from django.http import HttpResponse
from django.test import AsyncClient, Client, RequestFactory, TestCase, override_settings
from django.test.utils import CaptureQueriesContext
from django.urls import path
from models import Entry
from support import fence, only

from fencepost import InvalidArgumentError
from fencepost.guard import (
    Fence,
    MissingTableError,
    StaleTokenError,
    TransactionError,
    dbapi,
    fence_of,
)
from fencepost.guard.django import FencingMiddleware, fenced, raise_mark
from fencepost.testing import MemoryCluster

pytestmark = pytest.mark.usefixtures("django_databases")


def add(entry, using="default"):
    Entry.objects.using(using).create(id=entry)


def manage(*arguments):
    output = io.StringIO()
    call_command(*arguments, stdout=output)
    return output.getvalue()


def test_migration_creates_the_table_and_no_command_harms_it(db):
    db.run("DROP TABLE fencing_marks")
    with pytest.raises(MissingTableError, match=r"manage\.py migrate"), fenced(fence(5)):
        pass
    assert "CREATE TABLE IF NOT EXISTS" in manage("sqlmigrate", "fencepost", "0001")
    manage("migrate")
    db.deposit(fence(5))
    assert "No changes" in manage("makemigrations", "--check", "--dry-run")
    manage("flush", "--no-input")
    assert "Unapplying" in manage("migrate", "fencepost", "zero")
    assert "Applying" in manage("migrate")
    with pytest.raises(StaleTokenError), fenced(fence(4)):
        pass


@only("postgresql")
def test_migration_does_not_hide_a_table_later_in_the_search_path(db):
    db.deposit(fence(5))
    db.run("CREATE SCHEMA postgres")
    manage("migrate")
    assert db.marks() == [5]


@only("sqlite")
def test_migration_follows_the_routers(db, other):
    class Router:
        def allow_migrate(self, alias, app_label, **_):
            return app_label != "fencepost" or alias == "other"

    for database, alias in [(db, "default"), (other, "other")]:
        database.run("DROP TABLE fencing_marks")
        with override_settings(DATABASE_ROUTERS=[Router()]):
            manage("migrate", "--database", alias)
        tables = connections[alias].introspection.table_names()
        assert ("fencing_marks" in tables) == (alias == "other")


def test_admitted_token_costs_only_its_statements(db):
    def count(block):
        with transaction.atomic(), CaptureQueriesContext(connection) as queries, block:
            pass
        return len(queries)

    assert count(fenced(fence(5))) - count(transaction.atomic()) == (
        3 if db.dialect == "mysql" else 1
    )


@only("sqlite")
def test_advice_for_a_missing_table_fits_the_project(db):
    db.run("DROP TABLE fencing_marks")
    with pytest.raises(MissingTableError, match="--no-migrations") as caught, fenced(fence(5)):
        pass
    assert "INSTALLED_APPS" not in str(caught.value)
    with (
        override_settings(INSTALLED_APPS=[]),
        pytest.raises(MissingTableError, match="INSTALLED_APPS"),
        fenced(fence(5)),
    ):
        pass


def test_caught_error_undoes_its_block_but_no_call_of_raise_mark(db):
    with transaction.atomic():
        with fenced(fence(5, "a")):
            add(1)
        with suppress(KeyError), fenced(fence(6, "b")), fenced(fence(7, "c")):
            raise_mark(fence(8, "d"))
            add(2)
            raise KeyError
        add(3)
    assert (db.entries(), db.marks()) == ([1, 3], [5, 8])


@only("postgresql")
def test_caught_timeout_of_the_mark_undoes_only_its_block(db):
    with db.connect() as holder, dbapi.fenced(holder, fence(5)), transaction.atomic():
        add(1)
        connection.cursor().execute("SET LOCAL lock_timeout = 1")
        with pytest.raises(DatabaseError, match="lock timeout"), fenced(fence(6)):
            add(2)
    assert db.entries() == [1]


def test_refusal_unlocks_the_mark_and_survives_a_savepoint(db):
    db.deposit(fence(5))

    @transaction.atomic
    def run():
        add(1)
        transaction.on_commit(lambda: pytest.fail("nothing was committed"))
        with pytest.raises(StaleTokenError), transaction.atomic(), fenced(fence(4)):
            pass
        db.deposit(fence(6))
        with pytest.raises(transaction.TransactionManagementError):
            add(2)

    with pytest.raises(TransactionError, match="not committed"):
        run()
    add(3)
    assert db.entries() == [3]


def test_no_write_follows_a_swallowed_refusal_of_raise_mark(db):
    db.deposit(fence(5))
    with transaction.atomic():
        with pytest.raises(StaleTokenError):
            raise_mark(fence(4))
        with pytest.raises(transaction.TransactionManagementError):
            add(1)
    assert db.entries() == []


@pytest.mark.parametrize(
    "action", [lambda: transaction.set_rollback(True), lambda: connection.close()]
)
def test_block_that_commits_nothing_is_an_error(db, action):
    with pytest.raises(TransactionError, match="not committed"), fenced(fence(5)):
        action()
    assert db.marks() == []


def test_swallowed_error_that_ends_the_transaction_fails_the_block(db):
    def run():
        with fenced(fence(5)), connection.cursor() as cursor, suppress(DatabaseError):
            if db.dialect == "mysql":
                db.lose_deadlock(cursor.execute)
            else:
                conflict = "OR ROLLBACK" if db.dialect == "sqlite" else ""
                with pytest.raises(DatabaseError):
                    cursor.execute(f"INSERT {conflict} INTO accounts VALUES (1, 0)")
            cursor.execute("INSERT INTO entries VALUES (1)")

    with pytest.raises(TransactionError, match="not committed"):
        run()
    assert db.entries() == []


@only("mysql")
@pytest.mark.parametrize("form", ["fenced", "raise_mark"])
def test_swallowed_error_after_the_call_matters_if_it_has_ended_the_transaction(db, form):
    def run(fail, entry):
        with transaction.atomic(), connection.cursor() as cursor:
            with fenced(fence(5)) if form == "fenced" else nullcontext(raise_mark(fence(5))):
                pass
            with suppress(DatabaseError):
                fail(cursor.execute)
            add(entry)

    run(lambda execute: execute("INSERT INTO accounts VALUES (1, 0)"), 1)
    for fail in (db.lose_deadlock, lambda execute: execute("CREATE TABLE accounts (id INT)")):
        with pytest.raises(transaction.TransactionManagementError):
            run(fail, 2)
    with transaction.atomic():  # The guard leaves other transactions alone.
        with pytest.raises(DatabaseError):
            connection.cursor().execute("CREATE TABLE accounts (id INT)")
        add(3)
    assert db.entries() == [1, 3]


@only("sqlite")
def test_wrappers_of_the_application_keep_their_lifetime(db, other):
    seen = []

    def trace(execute, sql, *arguments):
        seen.append(sql)
        return execute(sql, *arguments)

    with connection.execute_wrapper(trace), fenced(fence(5)):
        # Tracers do this when a connection opens.
        connections["other"].execute_wrappers.append(trace)
    seen.clear()
    add(1)
    add(2, "other")
    assert (len(seen), other.entries()) == (1, [2])


@only("postgresql")
def test_read_from_a_mirror_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    def read() -> None:
        Entry.objects.using("other").exists()

    with fenced(fence(5)):
        read()
    monkeypatch.setitem(connections["other"].settings_dict["TEST"], "MIRROR", "default")
    read()
    with fenced(fence(5), unfenced=["other"]):
        read()
    with pytest.raises(TransactionError, match='from the replica "other"'), fenced(fence(5)):
        read()


@only("postgresql")
def test_second_database_needs_its_own_block(db, other):
    with fenced(fence(5)):
        assert not Entry.objects.using("other").exists()
        with pytest.raises(TransactionError, match="unfenced"):
            add(1, "other")
        with fenced(fence(6), using="other"):
            add(2, "other")
            add(2)
    with fenced(fence(5), unfenced=["other"]):
        add(3, "other")
    add(4, "other")
    assert (db.entries(), other.entries(), other.marks()) == ([2], [2, 3, 4], [6])


@only("sqlite")
def test_wrong_use():
    with pytest.raises(TransactionError, match="sync_to_async"):
        asyncio.run(fenced(fence(5)).__aenter__())
    with pytest.raises(InvalidArgumentError, match="unfenced"):
        fenced(fence(5), unfenced="other")
    transaction.set_autocommit(False)
    with pytest.raises(TransactionError, match="autocommit"), fenced(fence(5)):
        pass
    with pytest.raises(TransactionError, match="autocommit"), transaction.atomic():
        raise_mark(fence(5))


def test_both_forms_inside_a_test_case(db):
    class Case(TestCase):
        def runTest(self):  # noqa: N802
            with MemoryCluster.isolated().client() as client:
                with client.hold("r") as old, fenced(old):
                    add(1)
                with client.hold("r") as lease:
                    raise_mark(lease)
                    with transaction.atomic():
                        raise_mark(lease)
            with pytest.raises(StaleTokenError), fenced(old):
                pass
            with transaction.atomic(), pytest.raises(StaleTokenError), fenced(old):
                pass  # The test's earlier write is no part of this transaction.
            with pytest.raises(TransactionError, match="not committed"), transaction.atomic():  # noqa: PT012
                add(2)
                with pytest.raises(StaleTokenError), transaction.atomic(), fenced(old):
                    pass
            assert [entry.id for entry in Entry.objects.all()] == [1]

    result = unittest.TestResult()
    unittest.TestSuite([Case()]).run(result)
    assert (result.testsRun, result.errors, result.failures) == (1, [], [])
    assert db.entries() == db.marks() == []


def view(request, name):
    add(int(request.GET["entry"]))
    with fenced(fence_of(request)):
        return HttpResponse(fence_of(request).resource)


async def async_view(request, name):
    return await sync_to_async(transaction.atomic(view))(request, name)


def resource_of(request):
    return request.resolver_match.kwargs["name"]


def catching_view(request, name):
    Entry.objects.exists()
    if "entry" in request.GET:
        add(int(request.GET["entry"]))
    with suppress(StaleTokenError), fenced(fence_of(request)):
        pass
    return HttpResponse(status=202)


urlpatterns = [
    path("sync/<name>", view),
    path("async/<name>", async_view),
    path("catching/<name>", catching_view),
]
with_middleware = override_settings(
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["fencepost.guard.django.FencingMiddleware"],
    FENCING_MIDDLEWARE={"resource_of": f"{__name__}.resource_of"},
)


@with_middleware
def test_request_fails_if_a_caught_refusal_has_undone_its_writes(db):
    db.deposit(fence(5))
    connection.settings_dict["ATOMIC_REQUESTS"] = True
    client = Client(raise_request_exception=False, headers=fence(4).headers())
    assert client.put("/catching/r").status_code == 202
    assert client.put("/catching/r?entry=1").status_code == 500
    assert db.entries() == []


@pytest.mark.parametrize("kind", ["sync", "async"])
@pytest.mark.parametrize("server", ["wsgi", "asgi"])
@with_middleware
def test_middleware_answers_and_rolls_back(db, kind, server):
    def put(entry, fence):
        send = Client().put if server == "wsgi" else async_to_sync(AsyncClient().put)
        return send(f"/{kind}/r?entry={entry}", headers=fence.headers() if fence else {})

    connection.settings_dict["ATOMIC_REQUESTS"] = kind == "sync"
    assert put(1, fence(5)).content == b"r"
    stale = put(2, fence(4))
    assert (stale.status_code, stale["X-Required-Token"], stale.json()["presented"]) == (
        409,
        "5",
        4,
    )
    assert put(3, Fence(token=6, resource="r", issuer="test")).status_code == 403
    assert put(4, fence(6, "other")).status_code == 403
    assert put(5, Fence(token=6, resource="r")).status_code == 400
    assert put(6, None).status_code == 400
    assert db.entries() == [1]


@only("sqlite")
@override_settings(FENCING_MIDDLEWARE={"isuer": "prod"})
def test_misspelled_option_is_an_error():
    with pytest.raises(InvalidArgumentError, match="isuer"):
        FencingMiddleware(view)


@only("sqlite")
def test_middleware_needs_the_resource():
    with pytest.raises(InvalidArgumentError, match=r"MIDDLEWARE.*resource_of.*RESOURCE_OF_TOKEN"):
        FencingMiddleware(view)
    request = RequestFactory().put("/", headers=fence(5).headers())
    with override_settings(FENCING_MIDDLEWARE={"resource_of": "fencepost.guard.RESOURCE_OF_TOKEN"}):
        assert FencingMiddleware(view).process_view(request) is None
    assert fence_of(request) == fence(5)
