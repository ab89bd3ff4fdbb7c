"""An application for gunicorn and Celery, which loses updates unless its lock works."""

import os
from collections.abc import Callable

import fencepost
import gevent.monkey
import psycopg
from celery import Celery
from fencepost.guard.dbapi import fenced

celery = Celery()
client = fencepost.Client()
client.inspect("counter")  # With `--preload`, the client runs before the fork and the patches.


def increment() -> None:
    assert gevent.monkey.is_module_patched("threading")
    with client.hold("counter", wait=60) as lease, psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        # Outside the transaction, whose lock on the mark would keep the updates apart by itself.
        [(value,)] = db.execute("SELECT value FROM counter")
        with fenced(db, lease, issuer="dev"):
            db.execute("UPDATE counter SET value = %s", [value + 1])


celery.task(name="increment")(increment)


def web(_environ: object, start_response: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    increment()
    start_response("204 No Content", [])
    return []
