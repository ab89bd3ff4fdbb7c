"""What replaces a refused transaction in sqlite3, and that it leaves the connection as it was."""

import sqlite3
from contextlib import closing, nullcontext

import pytest

from fencepost.guard import Fence, StaleTokenError, create_table_sql
from fencepost.guard.dbapi import fenced, raise_mark

STALE, VALID = (Fence(token=token, resource="r", issuer="prod") for token in (4, 5))


@pytest.fixture(params=["delete", "persist", "wal", ":memory:"])
def db(request, tmp_path):
    is_file = request.param != ":memory:"
    name = tmp_path / "db" if is_file else request.param
    with closing(sqlite3.connect(name, isolation_level=None)) as connection:
        if is_file:
            connection.execute(f"PRAGMA journal_mode = {request.param}")
        connection.execute("ATTACH ? AS 'o\"ther'", [str(tmp_path / "other")])
        connection.executescript(
            f"{create_table_sql('sqlite')}; INSERT INTO fencing_marks VALUES ('r', 'prod', 5);"
            " CREATE TABLE entries (id INTEGER PRIMARY KEY AUTOINCREMENT);"
            ' INSERT INTO entries VALUES (1); CREATE TABLE "o""ther".far (id);'
            " CREATE TEMP TABLE scratch (id)"
        )
        yield connection


def refuse(db):
    with pytest.raises(StaleTokenError):
        raise_mark(db, STALE)


def failing_commit():
    return pytest.raises(sqlite3.IntegrityError, match="FOREIGN KEY")


def content(db):
    queries = [f"SELECT * FROM {table}" for table in ("entries", "far", "scratch", "sqlite_master")]
    queries += (f"PRAGMA {name}" for name in ("journal_mode", "temp.journal_mode", "foreign_keys"))
    return [db.execute(query).fetchall() for query in queries]


@pytest.mark.parametrize(
    "write",
    [
        "DELETE FROM entries",
        "INSERT INTO far VALUES (1)",
        "INSERT INTO scratch VALUES (1)",
        "CREATE TABLE new (id)",
    ],
)
@pytest.mark.parametrize("foreign_keys", ["ON", "OFF"])
def test_each_kind_of_write_fails_the_commit(db, write, foreign_keys):
    db.execute(f"PRAGMA foreign_keys = {foreign_keys}")
    before = content(db)
    db.execute("BEGIN")
    db.execute(write)
    refuse(db)
    for _ in range(2):
        with failing_commit():
            db.execute("COMMIT")
    db.rollback()
    assert content(db) == before


@pytest.mark.parametrize("begin", ["BEGIN", "BEGIN IMMEDIATE"])
def test_transaction_without_writes_commits_and_stores_nothing(db, begin):
    before = content(db)
    for _ in range(2):
        db.execute(begin)
        refuse(db)
        for write in "DELETE FROM entries", "UPDATE entries SET id = 2", "INSERT INTO far SELECT 1":
            with pytest.raises(sqlite3.IntegrityError, match="roll it back"):
                db.execute(write)
        db.commit()
    assert content(db) == before

    db.execute("INSERT INTO entries VALUES (2)")
    db.executescript("BEGIN; PRAGMA defer_foreign_keys = ON; INSERT INTO far VALUES (1); COMMIT")
    db.executescript("ALTER TABLE entries RENAME TO renamed; DROP TABLE far")
    assert db.execute("SELECT * FROM renamed").fetchall() == [(1,), (2,)]


@pytest.mark.parametrize("writes", [True, False])
def test_loop_over_a_query_outlives_its_refusals(db, writes):
    db.execute("INSERT INTO entries VALUES (2), (3), (4), (5)")
    for (key,) in db.execute("SELECT id FROM entries"):
        db.execute("BEGIN")
        if writes:
            db.execute("INSERT INTO scratch VALUES (?)", [key])
        if key % 2:
            raise_mark(db, VALID)
            db.execute("INSERT INTO far VALUES (?)", [key])
            db.commit()
            continue
        refuse(db)
        with pytest.raises(sqlite3.IntegrityError, match="roll it back"):
            db.execute("INSERT INTO far VALUES (?)", [key])
        if writes:
            with failing_commit():
                db.commit()
        db.rollback()
    assert db.execute("SELECT * FROM far").fetchall() == [(1,), (3,), (5,)]


def test_admitted_transaction_can_still_roll_back(db):
    before = content(db)
    db.execute("BEGIN")
    raise_mark(db, VALID)
    db.execute("DELETE FROM entries")
    db.execute("INSERT INTO scratch VALUES (1)")
    db.rollback()
    assert content(db) == before


@pytest.mark.parametrize(
    "setup",
    [
        "BEGIN; PRAGMA defer_foreign_keys = ON",
        "CREATE VIRTUAL TABLE words USING fts5 (word); BEGIN",
    ],
)
def test_commit_fails_if_triggers_cannot_stop_the_later_writes(db, setup):
    db.executescript(setup)
    refuse(db)
    with failing_commit():
        db.commit()
    db.rollback()
    db.executescript("BEGIN; PRAGMA defer_foreign_keys = ON; DELETE FROM entries; COMMIT")
    assert db.execute("SELECT * FROM entries").fetchall() == []


@pytest.mark.parametrize("db", ["delete"], indirect=True)
@pytest.mark.parametrize("writes", [True, False])
def test_replacement_blocks_no_other_writer(db, tmp_path, writes):
    db.execute("BEGIN")
    if writes:
        db.execute("DELETE FROM entries")
    refuse(db)
    with closing(sqlite3.connect(tmp_path / "db", timeout=0)) as other, fenced(other, VALID):
        other.execute("INSERT INTO entries VALUES (2)")


@pytest.mark.parametrize("writes", [True, False])
def test_failed_takeover_fails_the_commit_only_after_writes(db, writes):
    db.autocommit = False
    if writes:
        db.execute("INSERT INTO entries VALUES (2)")
    with pytest.raises(StaleTokenError), fenced(db, STALE):
        pass
    with failing_commit() if writes else nullcontext():
        db.commit()
    db.rollback()
    with fenced(db, VALID):
        db.execute("INSERT INTO entries VALUES (3)")
    assert db.execute("SELECT * FROM entries").fetchall() == [(1,), (3,)]
