"""The commands and the files of the manual work, beginning with an empty database."""

import re

import psycopg
import pytest
import yaml

from guide import GUIDE, REFERENCE, block, commands, program
from servers import ADMIN_PASSWORD, query
from shop import succeeds

CREATE = 'exec psql -Xw "$DATABASE_URL" -c "CREATE TABLE orders AS SELECT session_user AS writer"'


def assert_written_by_the_login(shop):
    ((token,),) = shop.sql("SELECT token FROM fencing.marks")
    assert shop.sql("SELECT writer FROM orders") == [(f"nightly_{token}",)]


def test_set_up_and_scheduled_job(reader):
    shop = reader.set_up().shop
    assert shop.sql("SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace") == []
    assert shop.sql("SELECT nspowner::regrole::text FROM pg_namespace WHERE nspname = 'fencing'") == [("app",)]
    succeeds(reader.run_scheduled_job(CREATE))
    assert_written_by_the_login(shop)
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        shop.connect(shop.url("app"))


def test_job_in_kubernetes(reader):
    (create_secret,) = commands("A migration job in Kubernetes")
    secret, file = re.fullmatch(r"kubectl create secret generic (\S+) --from-env-file=(\S+)", create_secret).groups()
    container = yaml.safe_load(block(GUIDE, "container.yaml"))
    assert container["envFrom"] == [{"secretRef": {"name": secret}}]
    # kubectl would keep quotes in a value, and systemd would ignore a line with `export`.
    variables = dict(re.fullmatch(r"(\w+)=(.*)", line).groups() for line in reader.settings(file).splitlines())
    program("migrate", CREATE)
    succeeds(reader.set_up().run(*container["command"], **variables))
    assert_written_by_the_login(reader.shop)


def test_only_role_hands_its_tables_to_a_new_one(reader):
    shop = reader.shop
    shop.sql("DROP OWNED BY app; DROP ROLE app; REVOKE CREATE ON SCHEMA public FROM PUBLIC; ALTER SCHEMA public OWNER TO admin")
    shop.admin("CREATE TABLE orders (id serial)")
    script = shop.script().replace("'app'", "'admin'")
    with pytest.raises(psycopg.Error, match="if-you-have-only-one-role"):
        query(shop.url("admin", ADMIN_PASSWORD), script)
    shop.admin(block(REFERENCE, "one-role.sql"))
    migration = "ALTER TABLE orders ADD note text; INSERT INTO orders DEFAULT VALUES; CREATE TABLE items ()"
    succeeds(reader.set_up().run_scheduled_job(f'exec psql -Xw "$DATABASE_URL" -c "{migration}"'))
    assert shop.admin("SELECT id, note FROM orders LEFT JOIN items ON true") == [(1, None)]
