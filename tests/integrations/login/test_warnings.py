"""The script warns of what would make a job or a migration tool go wrong, and still creates the login."""

import pytest

from servers import ADMIN_PASSWORD, query
from shop import Shop, psql, succeeds

TENANTS = """
CREATE TABLE invoices AS SELECT current_user AS tenant;
CREATE FUNCTION tenant() RETURNS name LANGUAGE sql AS 'SELECT session_user';
ALTER TABLE invoices ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"""


def warnings(shop):
    """Applies the script."""
    notices, connection = [], shop.connect(shop.url("admin", ADMIN_PASSWORD))
    connection.add_notice_handler(lambda notice: notices.append((notice.severity_nonlocalized, notice.message_primary)))
    connection.execute(shop.script())
    return [message for severity, message in notices if severity == "WARNING"]


@pytest.mark.parametrize("user", ["session_user", "tenant()", "current_user"])
def test_policy_that_hides_rows_from_the_login(shop, user):
    query(shop.url(shop.app), f"{TENANTS}; CREATE POLICY own ON invoices USING (tenant = {user})")
    printed = warnings(shop)
    shop.set_passwords(0)
    rows = succeeds(shop.login(5, *psql("SELECT count(*) FROM invoices"), options=["--allow-session-user"]))
    warning = "fencepost: the policy own on public.invoices uses session_user, so it may hide rows from the job"
    assert (rows, printed) == (("1", []) if user == "current_user" else ("0", [warning]))


def test_locked_table_with_a_policy_does_not_stop_the_script(shop):
    query(shop.url(shop.app), f"{TENANTS}; CREATE POLICY own ON invoices USING (tenant = session_user)")
    shop.connect(shop.url(shop.app)).execute("BEGIN; LOCK invoices")
    (warning,) = warnings(shop)
    assert "session_user" in warning
    assert f"{shop.name}_0" in shop.roles()


def test_marks_in_the_empty_schema_of_the_application(server):
    with Shop(server, is_empty=True) as shop:
        (warning,) = warnings(shop)
        assert "Flyway and Prisma will refuse their first migration" in warning
        assert warnings(shop) == []


def test_login_that_moves_to_new_marks(shop):
    assert warnings(shop) == []
    shop.marks = "fencing.marks"
    (warning,) = warnings(shop)
    assert "now uses the new, empty table of marks" in warning
