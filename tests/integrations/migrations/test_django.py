import shutil
from functools import partial
from pathlib import Path

import psycopg
import pytest

from support import HERE, RECIPES, assert_check_fails, assert_protected, run, script, sql, write

manage = partial(run, "python", "-m", "django")


def migrate(*operations):
    earlier = sorted(Path("bank/migrations").glob("0*.py"))
    Path(f"bank/migrations/{len(earlier) + 1:04}_step.py").write_text(f"""
from django.db import models
from django.db.migrations import *
class Migration(Migration):
    dependencies = [("bank", "{earlier[-1].stem}"), ("fencepost", "0001_initial")]
    operations = [{", ".join(operations)}]""")
    manage("migrate")


@pytest.fixture(autouse=True)
def project(database, monkeypatch):
    shutil.copytree(HERE / "project", ".", dirs_exist_ok=True)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    monkeypatch.setenv("PYTHONPATH", f"{HERE}:{RECIPES}")
    manage("makemigrations", "bank")
    migrate(f"RunSQL({script()!r})")


@pytest.mark.parametrize("name", ["admin", "order", "unfenced"])
def test_recipe(name):
    manage("shell", "--command", f"import pages; pages.try_{name}()")


@pytest.mark.parametrize("name", ["inlines", "new_account", "list_editable", "actions", "popup", "own_options"])
def test_admin_loses_no_change(name):
    manage("shell", "--command", f"import admin_pages; admin_pages.try_{name}()")


@pytest.mark.parametrize("name", ["rehash", "rehash_after_a_change", "rehash_with_own_save", "user_admin", "password_pages"])
def test_protected_users(name):
    manage("shell", "--command", f"import user_pages; user_pages.try_{name}()")


@pytest.mark.parametrize("name", ["rehash", "rehash_with_own_save"])
def test_partitioned_users(name):
    sql("""
        CREATE TABLE users (LIKE auth_user INCLUDING IDENTITY, PRIMARY KEY (id)) PARTITION BY RANGE (id);
        DROP TABLE auth_user CASCADE;
        ALTER TABLE users RENAME TO auth_user;
        CREATE SCHEMA parts;
        CREATE TABLE parts.middle PARTITION OF auth_user DEFAULT PARTITION BY RANGE (id);
        CREATE TABLE parts."All users" PARTITION OF parts.middle DEFAULT""")
    manage("shell", "--command", f"import user_pages; user_pages.try_{name}()")


def test_unprotected_users_log_in_as_in_django():
    manage("shell", "--command", "import user_pages; user_pages.try_login_without_a_fence()")


def test_migrations_keep_the_protection():
    for command in ("prune", "disable", "uninstall", "install"):
        manage("pgtrigger", command)
    with psycopg.connect(autocommit=True) as older_session:
        older_session.execute(write(1))
        migrate("AlterField('account', 'id', models.BigAutoField(primary_key=True))")
        older_session.execute(write(2))
    assert_protected()

    migrate("RenameField('account', 'id', 'number')")
    assert_check_fails("column .* is missing")
    migrate(f"RunSQL({script(resource='accounts/{number}')!r})")
    manage("squashmigrations", "bank", "0005", "--no-input")
    sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    assert "squashed" in manage("migrate")
    assert_protected()


def test_renamed_model_stays_protected():
    migrate("AlterModelTable('account', None)", "RenameModel('Account', 'Wallet')")
    sql(write(8).replace("INTO accounts", "INTO bank_wallet"))
    with pytest.raises(psycopg.Error, match="write without a fence"):
        sql("DELETE FROM bank_wallet")
