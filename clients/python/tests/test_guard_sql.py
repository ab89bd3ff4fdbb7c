import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from unittest.mock import Mock

import pytest

from fencepost import FencepostError, InvalidArgumentError
from fencepost.guard import GuardedTable, RowNotFoundError, StaleTokenError

# The table and its column are keywords of SQL.
orders = GuardedTable("order", dialect="sqlite", unmapped_column=True)


class AsyncCursor:
    def __init__(self, cursor):
        self._cursor = cursor

    async def execute(self, *arguments):
        self.rowcount = self._cursor.execute(*arguments).rowcount

    async def fetchall(self):
        return self._cursor.fetchall()


@pytest.fixture
def db():
    with closing(sqlite3.connect(":memory:")) as db:
        db.execute('CREATE TABLE "order" (id INT PRIMARY KEY, "group" TEXT, fencing_token BIGINT)')
        db.execute('INSERT INTO "order" (id) VALUES (1), (2)')
        yield db


@pytest.fixture(params=["update", "aupdate"])
def update(request, db):
    def update(token, values, key=1):
        arguments = {"key": key, "token": token, "values": values}
        if request.param == "update":
            orders.update(db.cursor(), **arguments)
        else:
            asyncio.run(orders.aupdate(AsyncCursor(db.cursor()), **arguments))

    return update


def test_null_and_equal_tokens_pass_and_a_lower_one_does_not(db, update):
    token, text = 2**63 - 1, "it's 100%s?"
    update(token, {})
    update(token, {"group": text})
    with pytest.raises(StaleTokenError) as raised:
        update(token - 1, {"group": "late"})
    assert (raised.value.presented, raised.value.required) == (token - 1, token)
    assert db.execute('SELECT * FROM "order"').fetchall() == [(1, text, token), (2, None, None)]


def test_missing_row_is_not_stale(update):
    with pytest.raises(RowNotFoundError):
        update(1, {}, key=3)


def test_update_of_several_rows_is_an_error(db, update):
    db.execute('DROP TABLE "order"')
    db.execute('CREATE TABLE "order" (id INT, fencing_token BIGINT)')
    db.execute('INSERT INTO "order" (id) VALUES (1), (1)')
    with pytest.raises(FencepostError, match="not unique: 2 rows"):
        update(5, {})
    assert db.execute('SELECT fencing_token FROM "order"').fetchall() == [(None,), (None,)]


def recreate(db, column_type, mark):
    db.execute('DROP TABLE "order"')
    db.execute(f'CREATE TABLE "order" (id INT, fencing_token {column_type})')
    db.execute('INSERT INTO "order" VALUES (1, ?)', (mark,))


@pytest.mark.parametrize(
    ("column_type", "mark", "token", "cause"),
    [
        ("VARCHAR(20)", "10", 9, "integer type"),
        ("text", None, 9, "integer type"),
        ("REAL", None, 2**53 + 1, "only up to 9007199254740991"),
        ("", "10", 11, "holds '10'"),
        ("BIGINT", "none", 11, "holds 'none'"),
    ],
)
def test_unfit_token_column_is_named(db, update, column_type, mark, token, cause):
    recreate(db, column_type, mark)
    with pytest.raises(FencepostError, match=f"fencing_token.*{cause}"):
        update(token, {})
    assert db.execute('SELECT fencing_token FROM "order"').fetchone() == (mark,)


@pytest.mark.parametrize("column_type", ["", "INT", "NUMERIC(20)", "DOUBLE"])
def test_column_that_stores_the_token_exactly_is_accepted(db, update, column_type):
    recreate(db, column_type, 9)
    update(2**53 - 1, {})
    with pytest.raises(StaleTokenError, match=f"at least {2**53 - 1}"):
        update(2**53 - 2, {})


def test_write_locks_no_attached_database(db, update, tmp_path):
    db.commit()
    db.execute("ATTACH ? AS other", (str(tmp_path / "other"),))
    db.execute("PRAGMA busy_timeout = 0")
    with closing(sqlite3.connect(tmp_path / "other")) as other:
        other.execute("BEGIN EXCLUSIVE")
        update(5, {})
        update(6, {})
    assert db.execute('SELECT MAX(fencing_token) FROM "order"').fetchone() == (6,)


@pytest.mark.parametrize("schema", ["temp", "main", "other"])
@pytest.mark.parametrize("default", ["NULL", "0"])
def test_column_is_that_of_the_table_that_the_name_means(schema, default):
    with closing(sqlite3.connect(":memory:")) as db:
        db.execute("ATTACH ':memory:' AS other")
        db.execute("ATTACH ':memory:' AS last")
        for name, column_type in {"last": "BIGINT", schema: "TEXT"}.items():
            db.execute(f"CREATE TABLE {name}.t AS SELECT 1 AS id")
            db.execute(f"ALTER TABLE {name}.t ADD fencing_token {column_type} DEFAULT {default}")
        GuardedTable("last.t", dialect="sqlite", unmapped_column=True).update(
            db.cursor(), key=1, token=5, values={}
        )
        with pytest.raises(FencepostError, match="integer type"):
            GuardedTable("t", dialect="sqlite", unmapped_column=True).update(
                db.cursor(), key=1, token=5, values={}
            )


@pytest.mark.parametrize("factory", [sqlite3.Row, lambda _, row: row[0], lambda *_: object()])
def test_row_factory_is_bypassed_and_kept(db, factory):
    db.row_factory, db.text_factory = factory, bytes
    cursor = db.cursor()
    orders.update(cursor, key=1, token=10, values={})
    with pytest.raises(StaleTokenError):
        orders.update(cursor, key=1, token=9, values={})
    assert cursor.row_factory is factory


@pytest.mark.parametrize("count", [-1, None])
def test_unknown_row_count_is_no_proof(count):
    cursor = Mock(rowcount=count, fetchall=lambda: [(1, 2**63 - 1, "5")])
    table = GuardedTable("t", dialect="mysql")
    with pytest.raises(FencepostError, match="row count"):
        table.update(cursor, key=1, token=5, values={})
    with pytest.raises(StaleTokenError):
        table.update(cursor, key=1, token=4, values={})


def test_suppressed_update_is_an_error(db, update):
    update(5, {})
    db.execute('CREATE TRIGGER t BEFORE UPDATE ON "order" BEGIN SELECT RAISE(IGNORE); END')
    with pytest.raises(FencepostError, match="triggers"):
        update(5, {"group": "x"})


def test_misspelled_key_column_is_not_a_missing_row(db):
    table = GuardedTable("order", dialect="sqlite", key_column="idd")
    with pytest.raises(sqlite3.OperationalError):
        table.update(db.cursor(), key=1, token=1, values={})


@pytest.mark.parametrize("token", [0, 2**63, 5.0, "5", True, None])
def test_invalid_token(update, token):
    with pytest.raises(InvalidArgumentError, match="invalid token"):
        update(token, {})


@pytest.mark.parametrize("column", ["", "a`b", "a\n", "%s", "x" * 64, "ID", "Fencing_Token"])
def test_invalid_column(update, column):
    with pytest.raises(InvalidArgumentError, match="invalid values"):
        update(1, {column: 1})


def test_invalid_key_dialect_and_cursor(db, update):
    with pytest.raises(InvalidArgumentError, match="invalid key"):
        update(1, {}, key=None)
    with pytest.raises(InvalidArgumentError, match="invalid dialect"):
        GuardedTable("t", dialect=[])
    with pytest.raises(InvalidArgumentError, match="invalid cursor"):
        asyncio.run(orders.aupdate(db.cursor(), key=1, token=1, values={}))


def test_statement_for_postgresql():
    cursor = Mock(rowcount=1)
    table = GuardedTable("s.T", dialect="postgresql", token_column="f")
    table.update(cursor, key="k", token=5, values={"v": "x"})
    ((statement, parameters),) = (call.args for call in cursor.execute.call_args_list)
    assert statement.startswith('UPDATE "s"."T" SET "v" = %s, "f" = ')
    assert parameters == ("x", 5, "k", 5, "k", 5)


def test_unchanged_row_in_mysql_is_no_refusal():
    cursor = Mock(rowcount=0, fetchall=lambda: [{"n": 1, "fits": 2**63 - 1, "mark": "5"}])
    GuardedTable("t", dialect="mysql", token_column="f").update(cursor, key=1, token=5, values={})
    assert cursor.execute.call_args.args[0].endswith("FROM `t` WHERE `id` = %s FOR UPDATE")


def test_fraction_above_the_token_is_no_repeated_write():
    cursor = Mock(rowcount=0, fetchall=lambda: [(1, 2**63 - 1, "5.5")])
    with pytest.raises(StaleTokenError, match="at least 6"):
        GuardedTable("t", dialect="mysql").update(cursor, key=1, token=5, values={})


def test_guards_load_nothing_native():
    code = "import sys, fencepost.guard; assert not {'grpc', 'fencepost._core'} & {*sys.modules}"
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", code], env=variables, check=True)


def test_mapping_as_key_is_refused(update):
    with pytest.raises(InvalidArgumentError, match="key_column"):
        update(1, {}, key={"id": 1})
