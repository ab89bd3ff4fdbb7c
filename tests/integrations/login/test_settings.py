"""The job sees what the application's role sees, or it does not start."""

import psycopg
import pytest

from servers import query
from shop import fails, psql, succeeds
from test_releases import SCRIPTS

INVOICES = "CREATE TABLE invoices AS SELECT 'app'::name AS tenant; ALTER TABLE invoices ENABLE ROW LEVEL SECURITY"
COUNT = psql("SELECT count(*) FROM invoices")
STARTED = ("echo", "started")


def show(*names):
    return psql(*(f"SHOW {name}" for name in names))


def assert_like_the_application(shop, token, *names):
    assert succeeds(shop.login(token, *show(*names))) == succeeds(shop.run(*show(*names), shop.url(shop.app)))


def assert_refused(shop, token, *reasons):
    result = shop.login(token, *STARTED)
    fails(result, 1, *reasons, "The command did not start")
    assert result.stdout == ""
    return result


def test_each_job_gets_the_present_settings(shop):
    shop.set_up()
    app, here = f"ALTER ROLE {shop.app}", f"ALTER ROLE {shop.app} IN DATABASE {shop.database}"
    for token, change in enumerate(
        [
            f"{app} SET search_path = 'Our, \"Data', public; {app} SET timezone = utc; {app} SET application_name = 'it''s = 1'",
            f"{here} SET search_path = ''; {app} IN DATABASE postgres SET datestyle = German",
            f"{here} RESET ALL; {app} SET datestyle = SQL, DMY; {app} SET default_transaction_isolation = serializable",
            f"ALTER DATABASE {shop.database} SET timezone = 'Asia/Tokyo'; {app} RESET ALL",
            f"ALTER DATABASE {shop.database} RESET ALL",
        ],
        start=1,
    ):
        shop.admin(change)
        assert_like_the_application(shop, token, "search_path", "timezone", "datestyle", "default_transaction_isolation")


def test_second_job_of_one_holder_gets_the_present_settings(shop):
    succeeds(shop.set_up().login(5))
    shop.admin(f"ALTER ROLE {shop.app} SET search_path = second")
    assert succeeds(shop.login(5, *show("search_path"))) == "second"


def test_job_acts_as_the_role_that_the_application_sets(shop):
    owner = f"owner_{shop.app}"
    shop.set_up().admin(f"CREATE ROLE {owner}; GRANT {owner} TO {shop.app}")
    for token, value, role in [(5, owner, owner), (6, "none", shop.app), (7, owner, owner), (8, "DEFAULT", shop.app)]:
        shop.sql(f"ALTER ROLE {shop.app} SET role = {value}")
        assert_refused(shop, token, "differs from that role in role")
        shop.admin(shop.script())
        assert succeeds(shop.login(token, *psql("SELECT current_user"))) == role


def test_own_setting_of_the_login_stays(shop):
    shop.set_up().admin(f"ALTER ROLE {shop.name}_0 SET timezone = 'Asia/Tokyo'")
    assert succeeds(shop.login(5, *show("timezone"))) == "Asia/Tokyo"


@pytest.mark.parametrize(("name", "value"), [("shop.tenant", "north"), ("shop.tenant", ""), ("lo_compat_privileges", "true")])
def test_script_stops_at_a_setting_that_it_cannot_copy(shop, name, value):
    shop.sql(f"ALTER ROLE {shop.app} SET {name} = '{value}'")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=f"differs from that role in {name}"):
        shop.set_up()
    assert shop.roles() == []
    shop.sql(shop.script())
    shop.sql(f"GRANT {shop.app}, {shop.name}_0, {shop.name}_gate, {shop.name}_gate_owner TO admin WITH ADMIN OPTION")
    assert_like_the_application(shop.set_up(), 5, name)


@pytest.mark.parametrize("change", ["SET shop.tenant = 's3cret'", "SET Shop.Tenant = 'North'", "RESET shop.tenant"])
def test_changed_custom_setting_stops_the_job_until_it_is_copied(shop, change):
    shop.set_up().sql(f"ALTER ROLE {shop.app} SET shop.tenant = 'north'")
    assert_refused(shop, 4, "differs from that role in shop.tenant")
    shop.sql(shop.script())
    assert_like_the_application(shop, 5, "shop.tenant")
    shop.sql(f"ALTER ROLE {shop.app} {change}")
    assert "s3cret" not in assert_refused(shop, 6, "in shop.tenant", "needs a superuser").stderr
    shop.sql(shop.script())
    tenant = psql("SELECT current_setting('shop.tenant', true)")
    assert succeeds(shop.login(6, *tenant)) == succeeds(shop.run(*tenant, shop.url(shop.app)))


def test_right_to_set_a_parameter_is_enough(shop):
    if int(shop.sql("SHOW server_version_num")[0][0]) < 150000:
        pytest.skip("PostgreSQL 15 has added this right")
    shop.sql(f"ALTER ROLE {shop.app} SET shop.region = 'north'; GRANT SET ON PARAMETER shop.region TO admin")
    assert_like_the_application(shop.set_up(), 5, "shop.region")
    shop.sql(f"ALTER ROLE {shop.app} SET shop.region = 'south'; GRANT SET ON PARAMETER shop.region TO {shop.name}_gate_owner")
    assert_like_the_application(shop, 6, "shop.region")


def test_setting_of_a_loaded_extension_needs_no_superuser(shop):
    name, load = "pg_trgm.similarity_threshold", "SELECT similarity('a', 'b')"
    shop.set_up().sql("CREATE EXTENSION pg_trgm")
    shop.admin(f"{load}; ALTER ROLE {shop.app} SET {name} = 0.5")
    assert_refused(shop, 5, f"in {name}", "call one of its functions")
    shop.admin(f"{load}; {shop.script()}")
    assert_like_the_application(shop, 5, name)


def test_settings_that_need_no_copy_stop_nothing(shop):
    shop.sql(f"ALTER DATABASE {shop.database} SET shop.tenant = 'north'; ALTER ROLE {shop.app} SET shop.tenant = 'north'")
    for setting in [
        "log_statement = 'all'",
        "temp_file_limit = '1GB'",
        "deadlock_timeout = '2s'",
        "auto_explain.log_analyze = on",
    ]:
        shop.sql(f"ALTER ROLE {shop.app} SET {setting}")
    shop.sql(f"ALTER ROLE {shop.app} IN DATABASE postgres SET shop.other = 'south'")
    result = shop.set_up().login(5, *show("shop.tenant"))
    assert (succeeds(result), result.stderr) == ("north", "")


def test_search_path_of_the_application_runs_no_code_in_the_gate(shop):
    trap = "RETURNS text LANGUAGE plpgsql AS 'BEGIN RAISE ''called''; END'"
    query(shop.set_up().url(shop.app), f"CREATE FUNCTION public.set_config(text, text, boolean) {trap}")
    shop.admin(f"ALTER ROLE {shop.app} SET search_path = public, pg_catalog")
    assert_like_the_application(shop, 5, "search_path")


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.parent.name)
def test_released_login_is_checked(new_shop, script):
    shop = new_shop
    shop.admin("ALTER ROLE app SET timezone = utc; ALTER ROLE app SET row_security = true; ALTER ROLE app SET datestyle = iso")
    shop.admin("ALTER ROLE app SET search_path = 'Our Data', public")
    shop.admin(script.read_text())
    shop.set_passwords(0)
    shop.admin("ALTER ROLE app SET work_mem = '7MB'; ALTER ROLE app SET array_nulls = on")
    assert_like_the_application(shop, 5, "timezone", "row_security", "datestyle", "search_path")
    shop.sql("CREATE ROLE owner ROLE app; ALTER ROLE app SET role = owner; ALTER ROLE app SET shop.tenant = 'north'")
    shop.sql("ALTER ROLE app RESET search_path; ALTER ROLE app IN DATABASE shop SET timezone = 'Asia/Tokyo'")
    assert_refused(shop, 6, "in role, search_path, shop.tenant, timezone\n", "Apply the script")
    shop.sql(shop.script())
    assert_like_the_application(shop, 6, "role", "search_path", "shop.tenant", "timezone")


@pytest.mark.parametrize("user", ["session_user", "tenant()"])
def test_later_policy_with_session_user_stops_the_job(shop, user):
    shop.set_up().sql(f"{INVOICES}; GRANT SELECT ON invoices TO {shop.app}")
    shop.sql("CREATE FUNCTION tenant() RETURNS name LANGUAGE sql AS 'SELECT session_user'")
    shop.sql(f"CREATE POLICY own ON invoices USING ({user} = '{shop.app}')")
    assert_refused(shop, 5, "the policy own on public.invoices uses session_user", "--allow-session-user")
    assert succeeds(shop.login(5, *COUNT, options=["--allow-session-user"])) == "0"


@pytest.mark.parametrize(
    "change",
    [
        "ALTER POLICY own ON invoices USING (pg_has_role(session_user, '{app}', 'MEMBER'))",
        "ALTER POLICY own ON invoices USING (current_setting('shop.session_user', true) IS NULL)",
        "ALTER POLICY own ON invoices TO admin; CREATE POLICY other ON invoices TO {app} USING (true)",
        "ALTER TABLE invoices DISABLE ROW LEVEL SECURITY",
        "ALTER TABLE invoices OWNER TO {app}",
        "ALTER ROLE {app} BYPASSRLS",
        "ALTER TABLE invoices RENAME TO private; REVOKE ALL ON private FROM {app}; "
        "CREATE TABLE invoices AS SELECT 1; GRANT SELECT ON invoices TO {app}",
    ],
)
def test_policy_that_cannot_hide_rows_from_the_job_stops_nothing(shop, change):
    shop.set_up().sql(f"{INVOICES}; GRANT SELECT ON invoices TO {shop.app}")
    shop.sql(f"CREATE POLICY own ON invoices USING (tenant = session_user); {change.format(app=shop.app)}")
    assert succeeds(shop.login(5, *COUNT)) == "1"
