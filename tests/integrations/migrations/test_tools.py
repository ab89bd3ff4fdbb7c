"""Rails, Alembic and goose."""

from functools import partial
from pathlib import Path

import pytest
import sqlalchemy
from alembic.autogenerate import produce_migrations
from alembic.migration import MigrationContext
from alembic.operations import Operations
from alembic_utils.pg_function import PGFunction
from alembic_utils.replaceable_entity import register_entities
from fencepost.guard.sqlalchemy import include_name

from support import HERE, assert_check_fails, assert_protected, check, run, schema, script, sql

rake = partial(run, "rake", "--rakefile", HERE / "Rakefile")
engine = sqlalchemy.create_engine("postgresql+psycopg://", poolclass=sqlalchemy.NullPool)


def create(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def rails_migration(text, heredoc="<<~'SQL'"):
    create("config/environment.rb", "Rails.application.initialize!")
    create("config/database.yml", "development: {adapter: postgresql, database: <%= ENV['PGDATABASE'] %>}")
    create("db/migrate/1_fence.rb", f"class Fence < ActiveRecord::Migration[6.1]\ndef up = execute({heredoc})\n{text}SQL\nend")


@pytest.mark.parametrize("heredoc", ["<<~SQL", "<<~SQL.squish", "<<~'SQL'", "<<~'SQL'.squish"])
@pytest.mark.parametrize("resource", ["accounts/{id}", "user:{id}"])
def test_rails_heredoc(heredoc, resource):
    rails_migration(schema(resource=resource), heredoc)
    rake("db:migrate")
    assert_protected(resource.format(id=1))
    assert "idle timeout of 00:00:30" in check()


@pytest.mark.parametrize("schema_format", ["sql", "ruby"])
def test_fresh_rails_database_needs_structure_sql(database, monkeypatch, schema_format):
    rails_migration(schema())
    monkeypatch.setenv("FORMAT", schema_format)
    rake("db:migrate")
    monkeypatch.setenv("PGDATABASE", f"{database}_fresh")
    rake("db:prepare")
    if schema_format == "sql":
        assert_protected()
        assert "idle timeout of 00:00:30" in check()
    else:
        sql("INSERT INTO accounts VALUES (1)")
        assert_check_fails("does not exist")


def test_rails_fixtures_touch_and_counter_cache():
    columns = "ALTER TABLE accounts ADD updated_at timestamp, ADD notes_count int;"
    rails_migration(f"{schema()}{columns} CREATE TABLE notes (id serial PRIMARY KEY, account_id int);\n")
    create("test/fixtures/accounts.yml", "first: {id: 1}")
    with pytest.raises(ChildProcessError, match="write without a fence: UPDATE"):
        rake("db:migrate", "fixtures_and_counters")
    sql(script("--exempt-columns=updated_at,notes_count"))
    rake("fixtures_and_counters")
    assert sql("SELECT notes_count FROM accounts") == [(1,)]
    assert_protected()


def test_autogenerate_needs_the_filter():
    sql(schema() + "CREATE ROLE writer; GRANT ALL ON fencing_marks TO writer")
    register_entities([PGFunction("public", "one()", "RETURNS int AS 'SELECT 1' LANGUAGE sql")])
    models, options = sqlalchemy.MetaData(), {"include_schemas": False}
    models.reflect(engine, only=["accounts"])

    def generate():
        with engine.connect() as connection:
            migration = produce_migrations(MigrationContext.configure(connection, opts=options), models)
        return {type(operation).__name__ for operation in migration.upgrade_ops.ops}

    assert generate() == {"CreateOp", "DropOp", "DropTableOp"}
    options["include_name"] = include_name
    assert generate() == {"CreateOp"}


@pytest.mark.parametrize("recreate", ["auto", "always"])
def test_alembic_batch(recreate):
    sql(schema())
    with engine.begin() as connection:
        op = Operations(MigrationContext.configure(connection))
        with op.batch_alter_table("accounts", recreate=recreate) as batch:
            batch.alter_column("id", type_=sqlalchemy.BigInteger)
    if recreate == "always":
        assert_check_fails("is missing")
        sql(script())
    assert_protected()


def test_goose_needs_one_statement_without_substitution(database):
    def up(text):
        create("1_fence.sql", f"-- +goose Up\n{text}")
        run("goose", "postgres", f"dbname={database}", "up")

    statement = f"-- +goose StatementBegin\n{schema()}-- +goose StatementEnd\n"
    with pytest.raises(ChildProcessError, match="unterminated"):
        up(schema())
    # The substitution turns the quotes `$$` into `$`.
    with pytest.raises(ChildProcessError, match="syntax error"):
        up(f"-- +goose ENVSUB ON\n{statement}")
    up(f"-- +goose ENVSUB ON\n-- +goose ENVSUB OFF\n{statement}")
    assert_protected()
