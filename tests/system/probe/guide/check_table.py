"""Tests the table of marks of the guide in PostgreSQL.

Usage: check_table.py URL TRIGGERS; the database is empty, the directory GUIDE has the code blocks of the guide, and
TRIGGERS is the output of `fencepost guard sql` for a table "other". At the end, the mark of "ledger" is 9, with the
issuer "prod".
"""

import os
import sys
from pathlib import Path
from threading import Thread

import fenced_table
import psycopg

GUIDE = Path(os.environ["GUIDE"])
URL, TRIGGERS = sys.argv[1], Path(sys.argv[2])


def connect():
    return psycopg.connect(URL, autocommit=True)


def refused(call):
    try:
        call()
    except fenced_table.RefusedError as refusal:
        return str(refusal)
    raise AssertionError("the call was not refused")


def balances(connection):
    rows = connection.execute("SELECT balance FROM accounts ORDER BY id").fetchall()
    return [balance for balance, in rows]


def transfer(connection, token, amount, issuer="prod"):
    lease = {"issuer": issuer, "resource": "ledger", "token": str(token)}
    fenced_table.transfer(connection, lease, "a", "b", amount)


def writes_commit_with_the_mark_or_not_at_all(one, two):
    transfer(one, 5, 10)
    transfer(one, 5, 10)
    assert balances(two) == [80, 120]
    try:
        transfer(one, 6, 1_000)
    except psycopg.errors.CheckViolation:
        pass
    else:
        raise AssertionError("the constraint must refuse this amount")
    # The rollback also restored the mark, so token 5 is not stale.
    transfer(two, 5, 10)
    assert balances(one) == [70, 130]


def stale_and_foreign_holders_change_nothing(one, two):
    transfer(two, 7, 10)
    assert refused(lambda: transfer(one, 6, 10)).startswith("stale fencing token: presented 6, required at least 7")
    assert "fenced by prod" in refused(lambda: transfer(one, 8, 10, issuer="test"))
    assert balances(one) == [60, 140]


def no_write_commits_after_a_swallowed_refusal(one, two):
    try:
        with one.transaction(), one.cursor() as cursor:
            refused(lambda: fenced_table.fenced(cursor, "prod", "ledger", 6))  # the mistake: the transaction continues
            cursor.execute("UPDATE accounts SET balance = 0")
    except psycopg.errors.InFailedSqlTransaction:
        pass
    assert balances(two) == [60, 140]


def the_triggers_need_the_token_in_each_row(one, two):
    one.execute("CREATE TABLE other AS TABLE accounts")
    one.execute("ALTER TABLE other ADD COLUMN fencing_token BIGINT NOT NULL DEFAULT 0, ADD PRIMARY KEY (id)")
    one.execute(TRIGGERS.read_text())
    change = "UPDATE other SET balance = balance + 1"
    with one.transaction(), one.cursor() as cursor:
        fenced_table.fenced(cursor, "prod", "ledger", 7)
        try:
            with one.transaction():
                cursor.execute(change)
        except psycopg.Error as error:
            assert error.diag.sqlstate == "ZF002", error
        else:
            raise AssertionError("the guide says that the statement is refused")
        cursor.execute(change + ", fencing_token = 7")
        assert cursor.rowcount == 2


def a_newer_holder_waits_for_an_admitted_transaction_and_sees_its_writes(one, two):
    seen = []

    def newer():
        with two.transaction(), two.cursor() as cursor:
            fenced_table.fenced(cursor, "prod", "ledger", 9)
            seen.extend(balances(two))

    with one.transaction(), one.cursor() as cursor:
        fenced_table.fenced(cursor, "prod", "ledger", 8)
        thread = Thread(target=newer)
        thread.start()
        # Wait until PostgreSQL reports that the newer holder waits for the mark.
        with connect() as third:
            waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted"
            while third.execute(waiting).fetchone()[0] == 0:
                assert thread.is_alive() and not seen
        cursor.execute("UPDATE accounts SET balance = 55 WHERE id = 'a'")
    thread.join(60)
    assert seen == [55, 140], seen


with connect() as one, connect() as two:
    one.execute((GUIDE / "marks postgresql").read_text())
    one.execute("CREATE TABLE accounts (id text PRIMARY KEY, balance bigint CHECK (balance >= 0))")
    one.execute("INSERT INTO accounts VALUES ('a', 100), ('b', 100)")
    for check in (
        writes_commit_with_the_mark_or_not_at_all,
        stale_and_foreign_holders_change_nothing,
        no_write_commits_after_a_swallowed_refusal,
        the_triggers_need_the_token_in_each_row,
        a_newer_holder_waits_for_an_admitted_transaction_and_sees_its_writes,
    ):
        check(one, two)
        print(f"ok: {check.__name__}")
