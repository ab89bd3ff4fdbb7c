"""A login that a release has created works with today's command and today's script."""

from pathlib import Path

import pytest

from servers import query, until
from shop import fails, is_alive, psql, succeeds

# Releases with the same script store it once, so this finds each distinct script.
SCRIPTS = sorted((Path(__file__).parents[2] / "compatibility/releases").glob("*/login.sql"))
assert SCRIPTS, "no release has recorded its script"
PASSWORDS = "SELECT oid, rolname, rolpassword FROM pg_authid WHERE rolname ~ '^nightly_' ORDER BY rolname"
WRITE = psql("UPDATE counter SET n = n + 1")


@pytest.fixture(params=SCRIPTS, ids=lambda script: script.parent.name)
def released(request, new_shop):
    query(new_shop.url("app"), "CREATE TABLE counter AS SELECT 0 AS n")
    new_shop.admin(request.param.read_text())
    new_shop.set_passwords(0)
    return new_shop


def test_command_fences_with_a_released_login(released):
    stale = released.take(5)
    succeeds(released.login(6, *WRITE))
    assert not is_alive(stale)
    assert released.try_session(5) is None
    fails(released.login(5, *WRITE), 3, "presented 5, required 6")
    assert released.sql("SELECT n, token FROM counter, fencing_marks") == [(1, 6)]


def test_script_keeps_the_token_and_the_passwords(released):
    job, before = released.take(6), released.sql(PASSWORDS)
    released.admin(released.script())
    assert released.sql(PASSWORDS) == before
    assert released.sql("SELECT l.token, m.token FROM nightly_gate.login l, fencing_marks m") == [(6, 6)]
    fails(released.login(5, *WRITE), 3, "presented 5, required 6")
    succeeds(released.login(6, *WRITE))
    assert is_alive(job)
    succeeds(released.login(7, *WRITE))
    assert not is_alive(job)
    assert released.sql("SELECT n FROM counter") == [(2,)]


def test_undo_removes_a_released_login(released):
    succeeds(released.login(6))
    until(lambda: not released.sql("SELECT 1 FROM pg_stat_activity WHERE usename ~ '^nightly_'"))
    released.admin(released.script("--undo"))
    assert released.roles() == []
    assert released.sql("SELECT to_regnamespace('nightly_gate'), token FROM fencing_marks") == [(None, 6)]
