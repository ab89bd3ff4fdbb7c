"""The script can be repeated and undone, and repairs a login after a restore."""

import re

import psycopg
import pytest

from servers import ADMIN_PASSWORD, PATIENCE, Server, query, until
from shop import GATE_PASSWORD, JOB_PASSWORD, Shop, fails, is_alive, psql, succeeds

MEMBERSHIPS = "SELECT roleid::regrole::text, member::regrole::text, admin_option FROM pg_auth_members ORDER BY 1, 2, 3"
WRITE = psql("UPDATE counter SET n = n + 1")


def dump(shop, *options):
    """The role of the application must be able to back up its database."""
    return succeeds(shop.run("pg_dump", shop.url(shop.app), *options))


def await_no_session(shop):
    """The server ends a session a moment after its client has left."""
    until(lambda: not shop.sql(f"SELECT 1 FROM pg_stat_activity WHERE usename ~ '^{shop.name}_'"))


def restore(shop, text, user, password):
    process = shop.start(*psql(), "--single-transaction", "--file=-", shop.url(user, password))
    _, errors = process.communicate(text, timeout=PATIENCE)
    assert process.returncode == 0, errors


@pytest.mark.parametrize("is_superuser", [False, True])
def test_repeat_and_undo(shop, is_superuser):
    apply = shop.sql if is_superuser else shop.admin
    shop.admin(f"REVOKE CONNECT ON DATABASE {shop.database} FROM PUBLIC; GRANT CONNECT ON DATABASE {shop.database} TO {shop.app}")
    shop.admin(f"ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {shop.app}")
    before = shop.sql(MEMBERSHIPS)
    apply(shop.script())
    shop.sql(f"ALTER ROLE {shop.name}_0 PASSWORD '{JOB_PASSWORD}'; ALTER ROLE {shop.name}_gate PASSWORD '{GATE_PASSWORD}'")
    job, once = shop.take(6), shop.sql(MEMBERSHIPS)
    apply(shop.script())
    assert shop.sql(MEMBERSHIPS) == once
    assert shop.sql(f"SELECT has_table_privilege('{shop.app}', '{shop.name}_gate.login', 'UPDATE, TRIGGER')") == [(False,)]
    fails(shop.login(5), 3)
    succeeds(shop.login(6, *WRITE))
    assert is_alive(job)

    job.execute("SET ROLE NONE; CREATE TABLE of_login ()")
    succeeds(shop.login(7))
    await_no_session(shop)
    for _ in range(2):
        apply(shop.script("--undo"))
    assert (shop.roles(), shop.sql(MEMBERSHIPS)) == ([], before)
    assert shop.sql(f"SELECT to_regnamespace('{shop.name}_gate'), token FROM fencing_marks") == [(None, 7)]
    assert shop.sql("SELECT tableowner FROM pg_tables WHERE tablename = 'of_login'") == [(shop.app,)]
    fails(shop.set_up().login(6), 3, "required 7")
    succeeds(shop.login(8, *WRITE))


def is_before_16(shop):
    return int(shop.sql("SHOW server_version_num")[0][0]) < 160000


@pytest.mark.parametrize("option", ["NOINHERIT", "SET createrole_self_grant = 'set'", "SET createrole_self_grant = 'inherit'"])
def test_administrator_with_other_defaults(shop, option):
    shop.callback(shop.sql, "ALTER ROLE admin INHERIT; ALTER ROLE admin RESET ALL")
    if is_before_16(shop):
        shop.sql("ALTER ROLE admin NOINHERIT")
        with pytest.raises(psycopg.Error, match="a role with INHERIT"):
            shop.set_up()
        return
    shop.sql(f"ALTER ROLE admin {option}")
    shop.admin(f"GRANT {shop.app} TO admin WITH INHERIT FALSE, SET TRUE")
    before = shop.sql("TABLE pg_auth_members ORDER BY oid")
    succeeds(shop.set_up().set_up().login(5, *WRITE))
    await_no_session(shop)
    shop.admin(shop.script("--undo"))
    assert shop.sql("TABLE pg_auth_members ORDER BY oid") == before


def test_application_that_may_not_create_tables(shop):
    shop.sql(f"REVOKE CREATE ON SCHEMA public FROM PUBLIC, {shop.app}; GRANT CREATE ON SCHEMA public TO admin")
    succeeds(shop.set_up().login(5, *WRITE))
    assert shop.sql("SELECT token FROM fencing_marks") == [(5,)]


def test_names_stay_text(server):
    with Shop(server, app='O\'Brien "$body$" \\ %s :x {app}') as shop:
        shop.resource = "é/$fencepost$ '; -- \\ /* :token"
        shop.marks = '"Marks; $body$"'
        shop.set_up()
        assert succeeds(shop.login(5, *psql("SELECT current_user"))) == shop.app
        assert shop.sql(f"SELECT resource FROM {shop.marks}") == [(shop.resource,)]
        succeeds(shop.login(6))
        await_no_session(shop)
        shop.admin(shop.script("--undo"))
        assert shop.roles() == []


def test_mistakes_are_named_and_change_nothing(shop, server):
    def refused(reason, script=None, user="admin", password=ADMIN_PASSWORD):
        before = shop.sql(MEMBERSHIPS), shop.roles()
        with pytest.raises(psycopg.Error, match=reason):
            query(shop.url(user, password), script or shop.script())
        assert (shop.sql(MEMBERSHIPS), shop.roles()) == before

    refused("a role with CREATEROLE", user=shop.app, password=JOB_PASSWORD)
    for version in (120022, 130017, 140014, 150009, 160005, 170001):
        refused("needs at least PostgreSQL", shop.script().replace("current_setting('server_version_num')", str(version)))
    if not is_before_16(shop):
        shop.sql(f"CREATE ROLE other_{shop.app}")
        refused(f"GRANT other_{shop.app} TO admin WITH ADMIN", shop.script().replace(shop.app, f"other_{shop.app}"))
    refused("there is no role", shop.script().replace(shop.app, "missing"))
    refused("cannot grant itself", shop.script().replace(shop.app, "admin"))
    shop.sql(f"CREATE SCHEMA {shop.name}_gate AUTHORIZATION {shop.app}")
    refused(f"the role {shop.app} owns the schema")
    shop.sql(f"DROP SCHEMA {shop.name}_gate")
    shop.sql(
        succeeds(shop.run("fencepost", "guard", "sql", "--dialect=postgres", "--guard-table=fencing_marks", "--no-triggers"))
    )
    refused("needs SELECT, INSERT and UPDATE")
    shop.sql(f"GRANT SELECT, INSERT, UPDATE ON fencing_marks TO {shop.app}")
    shop.set_up()
    refused("apply --undo first", shop.script().replace("'dev'", "'prod'"))
    refused("already has a login", shop.script().replace(shop.name, "second"))
    shop.admin(f"CREATE ROLE {shop.name}_2024")
    refused("only one of these roles")
    refused("but these roles exist", shop.script("--undo"))
    shop.admin(f"DROP ROLE {shop.name}_2024")
    with Shop(server, name=shop.name) as other, pytest.raises(psycopg.Error, match="not for a login of this database"):
        other.set_up()
    succeeds(shop.login(5, *WRITE))


def test_copy_on_the_same_server_leaves_the_roles_alone(shop):
    succeeds(shop.set_up().login(5))
    copy = f"{shop.database}_copy"
    shop.admin(f"CREATE DATABASE {copy} TEMPLATE {shop.database}", "postgres")
    with pytest.raises(psycopg.Error, match=f"belongs to the database {shop.database}"):
        shop.admin(shop.script(), copy)
    shop.admin(shop.script("--undo"), copy)
    succeeds(shop.login(6, *WRITE))


def test_restore_on_a_server_without_the_roles(shop, server):
    succeeds(shop.set_up().login(6))
    backup = dump(shop, "--no-owner", "--no-privileges", "--exclude-table=counter", "--no-comments")
    with Server(server.programs) as other, Shop(other, shop.name, shop.app, shop.database) as restored:
        restored.sql("GRANT ALL ON SCHEMA public TO admin")
        restore(restored, backup, "admin", ADMIN_PASSWORD)
        restored.admin(f"GRANT ALL ON fencing_marks TO {shop.app}")
        restored.admin(restored.script())
        restored.set_passwords(6)
        fails(restored.login(5), 3, "required 6")
        succeeds(restored.login(7, *WRITE))


def test_restore_in_place_of_a_dump_without_the_login(shop):
    succeeds(shop.set_up().login(6))
    backup = dump(shop, f"--exclude-schema={shop.name}_gate", "--clean", "--no-privileges")
    succeeds(shop.login(9))
    restore(shop, backup, shop.app, JOB_PASSWORD)
    fails(shop.login(8), 3, "required 9")
    succeeds(shop.login(10, *WRITE))


def test_error_repairs_a_renamed_database(shop):
    succeeds(shop.set_up().login(5))
    shop.server.sql(f"ALTER DATABASE {shop.database} RENAME TO {shop.database}_new")
    shop.database += "_new"
    shop.admin(re.search("as its administrator: (.*)", shop.login(6).stderr)[1])
    succeeds(shop.login(6, *WRITE))


def test_restore_of_an_older_table(shop):
    succeeds(shop.set_up().login(9))
    shop.sql(f"UPDATE {shop.name}_gate.login SET token = 5; UPDATE fencing_marks SET token = 5")
    fails(shop.login(10), 1, "must exist")
    shop.admin(shop.script())
    fails(shop.login(8), 3, "required 9")
    succeeds(shop.login(10, *WRITE))


@pytest.mark.parametrize(
    "part",
    [
        "TABLE fencing.marks",
        "SCHEMA fencing CASCADE",
        "TABLE {gate}.login",
        "PROCEDURE {gate}.take_login",
        *(f"FUNCTION {{gate}}.{name}" for name in ("check_database", "rename_login", "raise_mark", "fencepost_fence")),
    ],
)
def test_script_repairs_what_a_schema_tool_has_dropped(shop, part):
    shop.marks = "fencing.marks"
    succeeds(shop.set_up().login(6))
    shop.sql("DROP " + part.format(gate=f"{shop.name}_gate"))
    result = shop.login(7)
    fails(result, 1, "apply the script of `fencepost guard sql --login` again")
    assert ("FENCEPOST_GATE_URL" in result.stderr) == ("take_login" in part)
    shop.admin(shop.script())
    fails(shop.login(5), 3, "stale")
    succeeds(shop.login(8, *WRITE))


def test_errors_lead_back_from_a_dropped_schema(shop):
    succeeds(shop.set_up().login(6))
    shop.sql(f"DROP SCHEMA {shop.name}_gate CASCADE")
    fails(shop.login(7), 1, "apply the script")
    with pytest.raises(psycopg.Error, match="drop the roles"):
        shop.admin(shop.script())
    shop.admin(f"DROP ROLE {', '.join(shop.roles())}")
    fails(shop.set_up().login(5), 3, "required 6")
    succeeds(shop.login(7, *WRITE))


def test_copy_without_the_table_does_not_take_the_roles(shop):
    succeeds(shop.set_up().login(5))
    copy = f"{shop.database}_copy"
    shop.admin(f"CREATE DATABASE {copy} TEMPLATE {shop.database}", "postgres")
    shop.server.sql(f"DROP TABLE {shop.name}_gate.login", copy)
    with pytest.raises(psycopg.Error, match="not for a login of this database"):
        shop.admin(shop.script(), copy)


def test_grants_name_the_administrator(shop):
    """A keyword in place of the name crashes servers that load supautils before 3.2.3."""
    assert not re.search(r"(TO|FROM) (CURRENT_USER|CURRENT_ROLE|SESSION_USER)", shop.script() + shop.script("--undo"), re.I)
    shop.sql(f"""CREATE ROLE "Admin of {shop.name}" LOGIN CREATEROLE PASSWORD 'secret'""")
    shop.sql(f'GRANT CREATE ON DATABASE {shop.database} TO "Admin of {shop.name}"')
    if not is_before_16(shop):
        shop.admin(f'GRANT {shop.app} TO "Admin of {shop.name}" WITH ADMIN TRUE, INHERIT FALSE')
    before = shop.sql(MEMBERSHIPS)
    for script in (shop.script(), shop.script("--undo")):
        query(shop.url(f"Admin of {shop.name}", "secret"), script)
    assert shop.sql(MEMBERSHIPS) == before
