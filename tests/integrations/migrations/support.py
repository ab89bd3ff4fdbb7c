import os
import re
import subprocess
from pathlib import Path

import psycopg
import pytest

HERE = Path(__file__).parent
RECIPES = HERE.parents[2] / "examples/recipes"
ACCOUNTS = "CREATE TABLE accounts (id int PRIMARY KEY, balance int, cents int);"


def recipe(text, page="docs/guards/required-fence-recipes.md"):
    """Returns the page's only block of code that contains the text."""
    blocks = re.findall(r"^```\w[^\n]*\n(.*?)^```", (HERE.parents[2] / page).read_text(), re.M | re.S)
    (block,) = (block for block in blocks if text in block)
    return block


def run(*command):
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300)
    if result.returncode:
        raise ChildProcessError(result.stdout + result.stderr)
    return result.stdout


def sql(text, **options):
    with psycopg.connect(autocommit=True, **options) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else None


def guard(*options):
    return run(os.environ["FENCEPOST_BINARY"], "guard", "sql", "--dialect=postgres", "--guard-table=fencing_marks", *options)


def script(*options, table="accounts", resource="accounts/{id}"):
    return guard(f"--require-fence={table}", f"--resource={resource}", *options)


def schema(*options, **names):
    return ACCOUNTS + guard("--no-triggers", "--idle-timeout=30s") + script(*options, **names)


def write(token, resource="accounts/1"):
    """Returns a fenced transaction that sets the balance to its token."""
    return f"""SELECT fencepost_fence('{resource}', 'prod', {token});
        INSERT INTO accounts VALUES (1, {token}) ON CONFLICT ON CONSTRAINT accounts_pkey DO UPDATE SET balance = {token}"""


def check():
    """Returns the messages of a check that passes."""
    messages = []
    with psycopg.connect() as connection:
        connection.add_notice_handler(lambda notice: messages.append(f"{notice.severity}: {notice.message_primary}"))
        connection.execute((RECIPES / "check_fences.sql").read_text())
    return "\n".join(messages)


def assert_protected(resource="accounts/1"):
    check()
    sql(write(8, resource))
    with pytest.raises(psycopg.Error, match="write without a fence"):
        sql("UPDATE accounts SET balance = 0")
    with pytest.raises(psycopg.Error, match="stale fencing token"):
        sql(write(7, resource))


def assert_check_fails(reason):
    with pytest.raises(psycopg.Error, match=reason):
        check()
