"""Holders that freeze where PostgreSQL does not see them as idle, and the timeouts that the manual sets for a role."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

import psycopg
import pytest

from support import RECIPES, guard, recipe, schema, sql, write

FENCE = "SELECT fencepost_fence('accounts/1', 'prod', 7)"
PATIENT = "SET statement_timeout = '60s';"


@pytest.fixture
def holder(database: str) -> Iterator[psycopg.Connection]:
    sql(schema() + guard("--no-triggers", "--idle-timeout=2s"))
    with closing(psycopg.connect()) as connection:
        yield connection


def set_for_role(statements: str, database: str) -> None:
    sql(statements.replace("ROLE app", f"ROLE CURRENT_USER IN DATABASE {database}").replace("30s", "2s"))


def test_holder_that_stops_reading_is_ended(holder: psycopg.Connection) -> None:
    holder.execute(FENCE)
    holder.pgconn.send_query(b"SELECT repeat('x', 1000000) FROM generate_series(1, 1000)")
    sql(PATIENT + write(8))
    assert sql("SELECT balance FROM accounts") == [(8,)]


@pytest.mark.parametrize(("own", "fenced"), [("0", "2000"), ("60000", "2000"), ("1500", "1500")])
def test_shorter_tcp_timeout_wins_until_the_commit(holder: psycopg.Connection, own: str, fenced: str) -> None:
    holder.execute(f"SET tcp_user_timeout = {own}; {FENCE}")
    assert holder.execute("SHOW tcp_user_timeout").fetchone() == (fenced,)
    holder.commit()
    assert holder.execute("SHOW tcp_user_timeout").fetchone() == (own,)


def test_timeouts_of_frozen_waiters_add_up(holder: psycopg.Connection) -> None:
    with closing(psycopg.connect()) as waiter:
        began = time.monotonic()
        holder.execute(FENCE)
        waiter.execute(FENCE)
        sql(PATIENT + write(8))
        assert time.monotonic() - began >= 4
        for frozen in holder, waiter:
            with pytest.raises(psycopg.errors.IdleInTransactionSessionTimeout):
                frozen.commit()


@pytest.mark.parametrize("where", ["copy", "pipeline", "prepared", "select for update"])
def test_waiter_gets_a_lock_timeout_where_the_idle_timeout_ends_nothing(
    database: str, holder: psycopg.Connection, where: str
) -> None:
    sql(write(6))
    set_for_role(recipe("lock_timeout", "docs/guards/transactions.md").replace("50s", "3s"), database)
    with ExitStack() as frozen:
        if where == "copy":
            frozen.enter_context(holder.execute(FENCE).copy("COPY accounts FROM STDIN"))
        elif where == "pipeline":
            frozen.enter_context(holder.pipeline())
            holder.execute(FENCE).fetchone()
        elif where == "prepared":
            holder.execute(f"{FENCE}; PREPARE TRANSACTION 'frozen'")
            frozen.callback(sql, "ROLLBACK PREPARED 'frozen'")
        else:
            holder.execute("SELECT FROM fencing_marks FOR UPDATE")
        with pytest.raises(psycopg.errors.LockNotAvailable, match=r'(?s)lock timeout.*relation "fencing_marks"'):
            sql(PATIENT + write(8))


def test_timeout_of_the_role_ends_a_frozen_grant(database: str) -> None:
    set_for_role(recipe("ROLE app SET idle", "docs/reference/sql.md"), database)
    table, grant = (RECIPES / "issuer.postgres.sql").read_text().rsplit("\n\n", 1)
    sql(table)
    with closing(psycopg.connect()) as frozen:
        assert frozen.execute(grant).fetchone()
        assert sql(grant.replace("worker-7", "worker-8"))
        with pytest.raises(psycopg.errors.IdleInTransactionSessionTimeout):
            frozen.commit()
