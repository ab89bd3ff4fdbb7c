"""Django's and Alembic's tools, with a table for which PostgreSQL requires the fence."""

import asyncio
import os
import re
import subprocess
import unittest
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy
from alembic.migration import MigrationContext
from alembic.operations import Operations
from django.apps import AppConfig
from django.core.management import CommandError, call_command
from django.db import DatabaseError, connection, migrations, transaction
from django.db.migrations.state import ProjectState
from django.test import TestCase, TransactionTestCase, override_settings
from models import Account
from support import Database, example, fence, only

from fencepost.guard.django import fenced
from fencepost.testing import MemoryCluster
from tests_long.conftest import PACKAGE

pytestmark = [only("postgresql"), pytest.mark.usefixtures("django_databases")]

REFUSAL = "write without a fence"


class Bank(AppConfig):
    """`loaddata` and `flush` see only the models of installed apps."""

    name, label = "models", "bank"

    def ready(self) -> None:
        self.models_module = self.module


def script(*options: str, template: str = "accounts/{id}") -> str:
    command = [os.environ["FENCEPOST_BINARY"], "guard", "sql", "--dialect=postgres"]
    command += ["--guard-table=fencing_marks", "--require-fence=accounts", f"--resource={template}"]
    return subprocess.check_output([*command, *options], text=True)


def write(balance: int) -> None:
    Account.objects.filter(pk=1).update(balance=balance)


def run_sql(_: Database, *scripts: str, as_list: bool = False) -> None:
    class Migration(migrations.Migration):
        operations = tuple(migrations.RunSQL([sql] if as_list else sql) for sql in scripts)

    with connection.schema_editor() as editor:
        Migration("require", "bank").apply(ProjectState(), editor)


def op_execute(db: Database, *scripts: str, driver: str) -> None:
    def upgrade(connection: sqlalchemy.Connection) -> None:
        op = Operations(MigrationContext.configure(connection))
        for sql in scripts:
            op.execute(sql)

    async def upgrade_async() -> None:
        async with db.async_engine(poolclass=sqlalchemy.NullPool).begin() as opened:
            await opened.run_sync(upgrade)

    if driver == "asyncpg":
        asyncio.run(upgrade_async())
    else:
        with sqlalchemy.create_engine(
            db.url(driver), poolclass=sqlalchemy.NullPool
        ).begin() as opened:
            upgrade(opened)


TOOLS = {
    "RunSQL-string": run_sql,
    "RunSQL-list": partial(run_sql, as_list=True),
    **{
        f"alembic-{name}": partial(op_execute, driver=name)
        for name in ("psycopg", "psycopg2", "asyncpg")
    },
}


@pytest.mark.parametrize("migrate", TOOLS.values(), ids=[*TOOLS])
@pytest.mark.parametrize(
    "template", ["accounts/{id}", "a/:name/100%/{id}", "%s/%(a)s/';--$$\\:b/{id}"]
)
def test_migration_runs_the_output_as_it_is(
    db: Database, migrate: Callable[..., None], template: str
) -> None:
    # This is not the default, so a RESET would not restore it.
    search_path = "SET LOCAL search_path = app, public"
    db.run("CREATE SCHEMA app")
    migrate(db, search_path, script(template=template), "CREATE TABLE later (id INT)")
    with pytest.raises(DatabaseError, match=REFUSAL):
        write(1)
    with fenced(fence(5, template.format(id=1))):
        write(2)
    assert db.balance() == 2

    migrate(db, search_path, script("--undo", template=template), "INSERT INTO later VALUES (7)")
    write(3)
    assert (db.balance(), db.run("SELECT id FROM app.later")) == (3, [7])


def test_rows_can_share_a_fixed_number_of_locks(db: Database) -> None:
    page = (PACKAGE / "../../docs/reference/marks.md").read_text()
    [add_column] = re.findall(r"```sql lock-number\n(.*)", page)
    [template] = re.findall(r"--resource '(.*)'", page)
    db.run(add_column.replace("orders", "accounts"), script(template=template))
    with fenced(fence(5, template.format(lock_number=1))):
        write(1)
        Account.objects.create(pk=1025, balance=0)
    with pytest.raises(DatabaseError, match=REFUSAL), fenced(fence(5, "order-locks/2")):
        write(2)
    assert db.balance() == 1


@pytest.fixture
def required(db: Database) -> Iterator[None]:
    db.run(script())
    with override_settings(INSTALLED_APPS=[f"{__name__}.Bank"]):
        yield


@pytest.fixture
def fixture_file(tmp_path: Path, required: None) -> str:
    file = tmp_path / "accounts.json"
    file.write_text('[{"model": "bank.account", "pk": 3, "fields": {"balance": 30}}]')
    return str(file)


def problems_of(*cases: unittest.TestCase) -> str:
    result = unittest.TestResult()
    unittest.TestSuite(cases).run(result)
    return "".join(trace for _, trace in result.errors + result.failures)


@pytest.mark.usefixtures("required")
def test_on_commit_needs_its_own_block(db: Database) -> None:
    def write_in_block() -> None:
        with fenced(fence(5, "accounts/1")):
            write(2)

    with fenced(fence(5, "accounts/1")):
        transaction.on_commit(write_in_block)
    with pytest.raises(DatabaseError, match=REFUSAL), fenced(fence(5, "accounts/1")):
        transaction.on_commit(lambda: write(3))
    assert db.balance() == 2


@pytest.mark.usefixtures("required")
def test_fence_of_a_failed_block_ends_with_it() -> None:
    with transaction.atomic():
        with pytest.raises(KeyError), fenced(fence(5, "accounts/1")):
            raise KeyError
        with pytest.raises(DatabaseError, match=REFUSAL):
            write(1)


def test_fixtures_and_flush_are_refused(db: Database, fixture_file: str) -> None:
    class Loads(TestCase):
        fixtures = [fixture_file]  # noqa: RUF012

        def test(self) -> None:
            assert Account.objects.count() == 3

    class Flushes(TransactionTestCase):
        def test(self) -> None: ...

    with pytest.raises(DatabaseError, match=REFUSAL):
        call_command("loaddata", fixture_file)
    with pytest.raises(CommandError, match="couldn't be flushed"):
        call_command("flush", "--no-input")
    assert REFUSAL in problems_of(Loads("test"))
    db.run(script("--exempt-inserts"))
    assert not problems_of(Loads("test"))
    assert REFUSAL in problems_of(Flushes("test"))


@pytest.mark.usefixtures("required")
def test_test_case_hides_a_forgotten_call() -> None:
    class Fences(TestCase):
        def test(self) -> None:
            with pytest.raises(DatabaseError, match=REFUSAL), transaction.atomic():
                write(1)
            with fenced(fence(5, "accounts/1")):
                write(2)
            write(3)

    class Allows(TestCase):
        @classmethod
        def setUpTestData(cls) -> None:
            connection.cursor().execute("SELECT fencepost_allow_unfenced()")

        def test(self) -> None:
            write(4)

    assert not problems_of(Allows("test"), Allows("test"), Fences("test"), Fences("test"))


def test_recipe_of_the_readme(db: Database, fixture_file: str) -> None:
    recipe: dict[str, Any] = {}
    exec(example("class FencedTestCase"), recipe)

    def test(_: object) -> None:
        with recipe["unfenced"]():
            call_command("loaddata", fixture_file)
        account = Account.objects.get(pk=3)
        with (
            MemoryCluster.isolated().client() as client,
            client.hold("accounts/3") as lease,
            fenced(lease),
        ):
            account.save()
        with pytest.raises(DatabaseError, match=REFUSAL):
            account.save()

    case = type("Case", (recipe["FencedTestCase"],), {"test": test})
    assert not problems_of(case("test"), case("test"))
    assert (db.run("SELECT id FROM accounts"), len(db.marks())) == ([], 1)
