"""The ways in which simpler designs break. Each test also runs without its remedy, and must then see the damage."""

import select

import psycopg
import pytest
from psycopg import pq

from servers import PATIENCE, query, until
from shop import fails, finish, is_alive, psql, succeeds

FENCE = "INSERT INTO fencing_marks VALUES ('nightly', 'dev', {}) ON CONFLICT (resource) DO UPDATE SET token = excluded.token"
INCREMENT = psql("SELECT n FROM counter", "UPDATE counter SET n = n + 1")


@pytest.fixture(params=[True, False], ids=["remedy", "planted"])
def remedy(request):
    return request.param


@pytest.fixture
def without(shop, remedy):
    return lambda *changes: shop.set_up(*(() if remedy else changes))


def advance(connection, is_done=lambda: False):
    """Continues a login until it has ended or `is_done`."""

    def step():
        if connection.status == pq.ConnStatus.AWAITING_RESPONSE:
            select.select([connection.socket], [], [], 0.05)
        return is_done() or connection.connect_poll() in (pq.PollingStatus.OK, pq.PollingStatus.FAILED)

    until(step)


def begin_login(shop, parameters=""):
    url = shop.url(f"{shop.name}_5") + "?sslmode=disable&gssencmode=disable" + parameters
    connection = pq.PGconn.connect_start(url.encode())
    shop.callback(connection.finish)
    return connection


def has_session(connection):
    return connection.status == pq.ConnStatus.OK and connection.exec_(b"SELECT").status == pq.ExecStatus.TUPLES_OK


@pytest.mark.parametrize("replication", ["false", "database"])
def test_client_that_pauses_in_its_handshake(shop, remedy, replication):
    """The server looks the name up again after the handshake, so here the rename is the remedy."""
    succeeds(shop.set_up().login(5))
    shop.sql(f"ALTER ROLE {shop.name}_5 REPLICATION")
    stale = begin_login(shop, f"&replication={replication}")
    advance(stale, lambda: stale.status == pq.ConnStatus.AWAITING_RESPONSE)
    assert select.select([stale.socket], [], [], PATIENCE)[0], "the server asks for the password"
    if remedy:
        call = shop.start_login(6)
        shop.await_gate(call)
        advance(stale)
        succeeds(finish(call))
    else:
        shop.sql(f"ALTER ROLE {shop.name}_5 PASSWORD 'new'")
        advance(stale)
    assert has_session(stale) != remedy


@pytest.mark.parametrize("replication", ["false", "database"])
def test_server_that_is_slow_in_a_login(shop, remedy, without, replication):
    succeeds(without(("ELSIF cardinality(starting) > 0", "ELSIF false")).login(5))
    shop.sql(f"ALTER ROLE {shop.name}_5 REPLICATION")
    shop.admin(f"CREATE DATABASE {shop.database}_other", "postgres")
    # A login locks its database after it has looked up the role.
    blocker = shop.connect(shop.server.superuser())
    blocker.execute(f"BEGIN; ALTER DATABASE {shop.database}_other RENAME TO {shop.database}_renamed")
    stale = begin_login(shop, f"&dbname={shop.database}_other&replication={replication}")
    advance(stale, lambda: shop.sql("SELECT 1 FROM pg_locks WHERE locktype = 'object' AND NOT granted"))
    call = shop.start_login(6)
    shop.await_gate(call)
    blocker.execute("ROLLBACK")
    advance(stale)
    succeeds(finish(call))
    assert has_session(stale) != remedy


def reads_the_earlier_write(shop, remedy, commit):
    """Starts the next job, commits an earlier holder's write, and returns whether the job has seen it."""
    job = shop.start_login(6, *INCREMENT)
    waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type IN ('Lock', 'Timeout') AND datname = current_database()"
    # The gate also sleeps for other reasons. Only when the job itself waits for the row has it read the old value.
    until(lambda: shop.sql(waits if remedy else f"{waits} AND usename = '{shop.name}_6'"))
    commit()
    return succeeds(finish(job)) == "1"


def test_prepared_transaction_that_commits_later(shop, remedy, without):
    without(("EXIT WHEN cardinality(pending) = 0", "EXIT"))
    succeeds(shop.login(5, *psql("BEGIN; UPDATE counter SET n = 1; PREPARE TRANSACTION 'late'")))
    until(lambda: not shop.sql(f"SELECT 1 FROM pg_stat_activity WHERE usename = '{shop.name}_5'"))
    assert reads_the_earlier_write(shop, remedy, lambda: shop.sql("COMMIT PREPARED 'late'")) == remedy


def test_older_fenced_transaction_that_is_open(shop, remedy, without):
    without((f'PERFORM "{shop.name}_gate".raise_mark()', "NULL"))
    older = shop.connect(shop.url(shop.app))
    older.execute(f"BEGIN; {FENCE.format(5)}; UPDATE counter SET n = 1")
    assert reads_the_earlier_write(shop, remedy, lambda: older.execute("COMMIT")) == remedy


def test_role_that_is_created_again(shop, remedy, without):
    from_name = f"(SELECT substring(rolname, '[0-9]+$')::bigint FROM pg_roles WHERE rolname ~ '^{shop.name}_[0-9]+$')"
    without(
        (f"  login := '{shop.name}_' || stored.token;", f"stored.token := {from_name}; login := '{shop.name}_' || stored.token;"),
        (f'PERFORM "{shop.name}_gate".raise_mark()', "NULL"),
    )
    succeeds(shop.login(6))
    shop.admin(f"DROP ROLE {shop.name}_6; CREATE ROLE {shop.name}_0 LOGIN")
    shop.admin(f"GRANT {shop.name}_0 TO {shop.name}_gate_owner WITH ADMIN OPTION")
    fails(shop.login(5), 3 if remedy else 0)
    if remedy:
        fails(shop.login(7), 1, f"the role {shop.name}_6 must exist", "--login again")


def test_call_in_a_copy_of_the_database(shop, remedy, without):
    without(("login WHERE database = current_database()", "login"))
    succeeds(shop.login(5))
    shop.server.sql(f"CREATE DATABASE {shop.database}_copy TEMPLATE {shop.database}")
    job = shop.session(5)
    result = shop.login(6, FENCEPOST_GATE_URL=shop.gate_url(f"{shop.database}_copy"))
    assert is_alive(job) == remedy
    if remedy:
        fails(result, 1, f"belongs to the database {shop.database}\n")


def test_second_call_with_the_same_token(shop, remedy, without):
    job = without(("WHERE NOT evicted AND", "WHERE")).take(5)
    succeeds(shop.login(5))
    assert is_alive(job) == remedy


@pytest.mark.parametrize("source", ["option", "script", "service"])
def test_job_that_connects_as_another_user(shop, remedy, source, tmp_path):
    (tmp_path / "services").write_text(f"[old]\nuser={shop.app}\n")
    (tmp_path / "job").write_text(f'exec "$@" {shop.url(shop.app)}')
    job = {
        "option": (*INCREMENT, f"--username={shop.app}"),
        "script": ("sh", tmp_path / "job", *INCREMENT),
        "service": (*INCREMENT, "service=old"),
    }[source]
    options = [] if remedy else ["--allow-other-users"]
    result = shop.set_up().login(5, *job, options=options, PGSERVICEFILE=tmp_path / "services")
    assert shop.sql("SELECT n FROM counter") == [(0 if remedy else 1,)]
    if remedy:
        fails(result, 2, "permission denied to set session authorization")


def test_login_between_the_eviction_and_the_commit(shop, remedy, without):
    without(("  COMMIT;\n", "")).take(5)
    older = shop.connect(shop.url(shop.app))
    older.execute(f"BEGIN; {FENCE.format(5)}")
    call = shop.start_login(6)
    until(lambda: shop.sql("SELECT 1 FROM pg_locks WHERE locktype = 'transactionid' AND NOT granted"))
    stale = shop.try_session(5)
    older.execute("COMMIT")
    succeeds(finish(call))
    assert bool(stale and is_alive(stale)) != remedy


def test_caller_that_pauses_after_its_rename(shop, remedy, without):
    schema = f'"{shop.name}_gate"'
    present_name = f"SELECT '{shop.name}_' || l.token FROM {schema}.login l"
    without(
        (f"regrole := {schema}.lock_login(resource, issuer, token, patience)", f"regrole := ({present_name})"),
        (" WHERE NOT evicted AND stored.token = end_sessions.token", ""),
    )
    query(shop.gate_url(), f"SELECT {schema}.rename_login('nightly', 'dev', 5, '70s')")
    job = shop.take(6)
    try:
        query(shop.gate_url(), f"SELECT {schema}.end_sessions('nightly', 'dev', 5, '70s')")
        state = None
    except psycopg.Error as error:
        state = error.sqlstate
    assert (is_alive(job), state) == ((True, "ZF001") if remedy else (False, None))


def test_trigger_of_the_application_on_the_marks(shop, remedy, without):
    without((f'ALTER FUNCTION "{shop.name}_gate".raise_mark OWNER TO "{shop.app}";', ""))
    query(
        shop.url(shop.app),
        """CREATE TABLE seen (role name);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO public.seen SELECT current_user; RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER note AFTER INSERT ON fencing_marks INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()""",
    )
    succeeds(shop.login(5))
    assert shop.sql("SELECT rolcreaterole FROM seen JOIN pg_roles ON rolname = role") == [(not remedy,)]


def test_undo_and_set_up_while_a_job_runs(shop, remedy):
    job = shop.set_up().take(5)
    undo = shop.script("--undo")
    with pytest.raises(psycopg.errors.ObjectInUse, match="stop its job first"):
        shop.admin(undo)
    # A session can still begin between that check and the commit.
    shop.admin(undo.replace("usename = ANY (logins)", "false"))
    if remedy:
        with pytest.raises(psycopg.errors.ObjectInUse, match=f"process {job.info.backend_pid} is a session of a dropped role"):
            shop.set_up()
    else:
        succeeds(shop.set_up(("usename IS NULL", "false")).login(6))
        assert is_alive(job)
    job.close()
    until(lambda: not shop.sql("SELECT 1 FROM pg_stat_activity WHERE usesysid IS NOT NULL AND usename IS NULL"))
