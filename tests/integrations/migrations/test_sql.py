"""The recipes in SQL, each with a control that shows what it prevents."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from support import assert_check_fails, check, guard, recipe, schema, script, sql, write


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.parametrize(("lock", "cents"), [("LOCK", 900), ("-- LOCK", None)])
def test_filling_a_column_waits_for_a_holder(lock, cents):
    sql(schema() + write(8))
    with ThreadPoolExecutor() as pool, psycopg.connect() as holder:
        holder.execute("SELECT fencepost_fence('accounts/1', 'prod', 9)")
        row = holder.execute("SELECT balance + 1, cents FROM accounts").fetchone()
        fill = pool.submit(sql, recipe("SET cents").replace("LOCK", lock))
        wait_until(lambda: fill.done() or sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        holder.execute("UPDATE accounts SET balance = %s, cents = %s", row)
    fill.result()
    assert sql("SELECT balance, cents FROM accounts") == [(9, cents)]


@pytest.mark.parametrize("partitioned", [False, True])
@pytest.mark.parametrize("marks", [", fencing_marks", ""])
def test_subscriber_needs_the_marks(database, monkeypatch, marks, partitioned):
    partitions = "cents int) PARTITION BY LIST (id); CREATE TABLE all_accounts PARTITION OF accounts DEFAULT;"
    tables = schema().replace("cents int);", partitions) if partitioned else schema()
    sql(tables + recipe("PUBLICATION").replace(", fencing_marks", marks) + write(6))
    # A subscription cannot create its slot on its own server.
    sql(f"SELECT pg_create_logical_replication_slot('{database}', 'pgoutput')")
    source = "host={PGHOST} port={PGPORT} user={PGUSER} password={PGPASSWORD} dbname={PGDATABASE}".format(**os.environ)
    sql(f"CREATE DATABASE {database}_copy")
    monkeypatch.setenv("PGDATABASE", f"{database}_copy")
    sql(tables)
    sql(f"CREATE SUBSCRIPTION {database} CONNECTION '{source}' PUBLICATION app WITH (create_slot = false)")
    wait_until(lambda: not sql("SELECT 1 FROM pg_subscription_rel WHERE srsubstate <> 'r'"))
    sql(write(8), dbname=database)
    wait_until(lambda: sql("SELECT balance FROM accounts") == [(8,)])
    if marks:
        check()
    else:
        assert_check_fails("public.accounts .its subscription lacks the marks")
    sql(f"DROP SUBSCRIPTION {database}")
    if marks:
        with pytest.raises(psycopg.Error, match="stale fencing token"):
            sql(write(7))
    else:
        sql(write(7))


def test_check_needs_a_table_that_refuses():
    sql(schema("--observe"))
    assert_check_fails(r"public.accounts \(observe")
    sql(script("--undo"))
    assert_check_fails(r"public.accounts \(no requirement")


def test_check_shows_the_idle_timeout():
    sql(schema("--idle-timeout=90s"))
    assert check() == "NOTICE: public.fencing_marks has an idle timeout of 00:01:30"
    disable = "ALTER TABLE fencing_marks DISABLE TRIGGER zz_fencepost_marks_idle"
    for removal in disable, guard("--no-triggers", "--idle-timeout=30s", "--undo"):
        sql(removal)
        assert check().startswith("WARNING: public.fencing_marks has no idle timeout")
