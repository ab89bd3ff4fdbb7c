"""The core of the fenced transaction, through sqlite3. `tests_stacks` has the other stacks."""

import asyncio
import copy
import os
import pickle
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from fencepost import FencepostError, InvalidArgumentError
from fencepost.guard import (
    Fence,
    ForeignTokenError,
    MissingTableError,
    StaleTokenError,
    TransactionError,
    create_table_sql,
)
from fencepost.guard._driver_errors import code_of
from fencepost.guard._http import refusal_for
from fencepost.guard.dbapi import araise_mark, fenced, raise_mark
from fencepost.testing import MemoryCluster

MODES = [{"isolation_level": level} for level in ("", "IMMEDIATE", None)]
MODES += [{"autocommit": True}, {"autocommit": False}]


def fence(token, resource="r", issuer="prod"):
    return Fence(token=token, resource=resource, issuer=issuer)


@pytest.fixture
def committed(tmp_path):
    with closing(sqlite3.connect(tmp_path / "db", isolation_level=None)) as reader:
        reader.execute(create_table_sql("sqlite"))
        reader.execute("CREATE TABLE entries (id INTEGER PRIMARY KEY)")
        yield lambda table="entries": reader.execute(f"SELECT * FROM {table}").fetchall()


@pytest.fixture
def mode():
    return {}


@pytest.fixture
def db(tmp_path, committed, mode):
    with closing(sqlite3.connect(tmp_path / "db", **mode)) as connection:
        yield connection


def write(db, tokens, entry=None, **options):
    with fenced(db, tokens, **options):
        db.execute("INSERT INTO entries VALUES (?)", [entry])


@pytest.mark.parametrize("dialect", ["postgresql", "mysql", "sqlite"])
def test_table_is_that_of_the_manual(dialect):
    manual = (Path(__file__).parents[3] / "docs/reference/sql.md").read_text()
    (documented,) = re.findall(rf"(?s)```sql marks {dialect}\n.*?(CREATE.*?);?\n```", manual)
    assert create_table_sql(dialect) == documented


def test_table_takes_the_dialects_of_the_command():
    assert create_table_sql("postgres") == create_table_sql("postgresql")
    assert create_table_sql("mariadb") == create_table_sql("mysql")


@pytest.mark.parametrize("mode", MODES, ids=str)
def test_block_commits_or_rolls_back_in_each_mode(db, committed):
    level = db.isolation_level
    db.row_factory = lambda *_: "not a row"
    write(db, fence(2**63 - 1), 1)
    write(db, fence(2**63 - 1), 2)
    with pytest.raises(StaleTokenError, match=f"at least {2**63 - 1}$"):
        write(db, fence(2**63 - 2), 3)
    with pytest.raises(sqlite3.IntegrityError):
        write(db, fence(1, "other"), 1)
    assert committed() == [(1,), (2,)]
    assert committed("fencing_marks") == [("r", "prod", 2**63 - 1)]
    assert db.isolation_level == level


@pytest.mark.parametrize("mode", MODES, ids=str)
def test_swallowed_refusal_fails_the_enclosing_block(db, committed):
    def swallow():
        with fenced(db, fence(5, "outer")):
            db.execute("INSERT INTO entries VALUES (2)")
            with pytest.raises(StaleTokenError):
                raise_mark(db, fence(4))
            with pytest.raises(sqlite3.IntegrityError, match="roll it back"):
                db.execute("INSERT INTO entries VALUES (3)")

    write(db, fence(5), 1)
    with pytest.raises(TransactionError):
        swallow()
    write(db, fence(5), 4)
    assert committed() == [(1,), (4,)]


def test_admitted_token_costs_one_statement(db):
    statements = []
    db.set_trace_callback(statements.append)
    with fenced(db, fence(5)):
        pass
    assert [statement.split()[0] for statement in statements] == ["SAVEPOINT", "INSERT", "RELEASE"]


def test_leases_and_groups_are_tokens(db, committed):
    with MemoryCluster.isolated().client() as client, client.hold_all(["b", "a"]) as group:
        write(db, group)
        write(db, group["a"])
    marks = [(lease.resource, "memory", lease.token) for lease in group.values()]
    assert committed("fencing_marks") == marks


def test_error_says_how_to_remove_the_mark_of_a_test(db):
    with MemoryCluster.isolated().client() as client, client.hold("r") as lease:
        write(db, lease)
    with pytest.raises(ForeignTokenError, match=r'"memory"; if a test has left .* TRIGGER USER\)$'):
        write(db, fence(5))
    assert str(ForeignTokenError("memory", "prod")).endswith('"prod"')


def test_configured_issuer_is_assumed_and_required(db, committed):
    write(db, fence(5, issuer=None), issuer="prod")
    for tokens, options in [
        (fence(6, "new", "test"), {"issuer": "prod"}),
        (fence(6, "r", "test"), {}),
    ]:
        with pytest.raises(ForeignTokenError, match=r"^foreign fencing token: ") as caught:
            write(db, tokens, **options)
        assert (caught.value.presented, caught.value.expected) == ("test", "prod")
    assert committed("fencing_marks") == [("r", "prod", 5)]


def test_missing_table_names_the_command(db, committed):
    command = "fencepost guard sql --dialect sqlite --guard-table main.order --no-triggers"
    with pytest.raises(MissingTableError, match=command):
        write(db, fence(5), table="main.order")
    db.execute(create_table_sql("sqlite", "main.order"))
    write(db, fence(5), table="main.order")
    assert committed('"order"') == [("r", "prod", 5)]


def test_mark_that_a_trigger_ignores_admits_nothing(db, committed):
    db.execute("CREATE TRIGGER t BEFORE INSERT ON fencing_marks BEGIN SELECT RAISE(IGNORE); END")
    with pytest.raises(FencepostError, match="triggers"):
        write(db, fence(5))
    assert committed() == []


@pytest.mark.parametrize(
    ("field", "arguments"),
    [
        *[("tokens", {"tokens": tokens}) for tokens in ([], {}, 5, "r", None, [fence(5), 5])],
        ("issuer", {"tokens": fence(5, issuer=None)}),
        ("issuer", {"issuer": ""}),
        *[("table", {"table": table}) for table in ("", 'a"b', "a.b.c", None)],
        ("connection", {"connection": object()}),
    ],
)
def test_invalid_argument_names_the_field(db, field, arguments):
    with pytest.raises(InvalidArgumentError) as caught:
        fenced(**{"connection": db, "tokens": fence(5), **arguments})
    assert caught.value.field == field


def test_synchronous_connection_refuses_the_asynchronous_forms(db):
    with pytest.raises(TransactionError, match="use `with fenced`"):
        asyncio.run(fenced(db, fence(5)).__aenter__())
    with pytest.raises(TransactionError, match="use `with fenced`"):
        asyncio.run(araise_mark(db, fence(5)))


def test_block_runs_only_once(db):
    block = fenced(db, fence(5))
    with block:
        pass
    with pytest.raises(TransactionError, match="only once"), block:
        pass


def test_block_warns_only_if_it_is_never_entered(db, recwarn):
    write(db, fence(5))
    assert not recwarn.list
    with pytest.warns(RuntimeWarning, match="`with`.*`raise_mark`") as caught:
        fenced(db, fence(5))
    assert caught[0].filename == __file__


def test_errors_can_be_copied_and_pickled(db):
    with pytest.raises(InvalidArgumentError) as no_issuer:
        fenced(db, fence(5, issuer=None))
    for error in [no_issuer.value, ForeignTokenError("a", "b")]:
        for twin in [copy.deepcopy(error), pickle.loads(pickle.dumps(error))]:
            assert (type(twin), vars(twin), str(twin)) == (type(error), vars(error), str(error))


def test_refusal_has_its_resource_and_names_it_in_a_group(db):
    write(db, fence(5, "b"))
    stale = "stale fencing token: presented 4, required at least 5"
    for others, message in ([], stale), ([fence(5, "a")], f"{stale} (resource b)"):
        with pytest.raises(StaleTokenError) as caught:
            write(db, [fence(4, "b"), *others])
        for error in caught.value, pickle.loads(pickle.dumps(caught.value)):
            assert (error.resource, error.args, str(error)) == ("b", (4, 5), message)


def test_response_to_a_foreign_token_names_no_resource(db):
    tokens = [fence(5, "a"), fence(5, "b", issuer="test")]
    refused = pytest.raises(ForeignTokenError, match=r"\(resource b\)$")
    with refused as caught, fenced(db, tokens, issuer=tokens[0].issuer):
        pass
    assert "(resource" not in str(refusal_for(caught.value, "PUT"))


def test_number_of_a_mysql_error_is_found_in_each_driver():
    class ConnectorError(Exception):
        errno, sqlstate = 1690, "22003"

    assert code_of(Exception(1690, "overflow")) == code_of(ConnectorError("overflow")) == 1690


def test_core_loads_no_stack():
    stacks = {"fencepost._core", "django", "sqlalchemy", "asyncpg", "psycopg", "pymysql", "sqlite3"}
    code = f"import sys, fencepost.guard.dbapi; assert not {stacks} & {{*sys.modules}}"
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", code], env=variables, check=True)
