"""The scenario's application in Django."""

import os
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import connection, transaction
from interpreter import BUSY_SECONDS, URL, serve

from fencepost.guard.django import fenced, raise_mark

if URL.scheme == "sqlite":
    engine, database = "sqlite3", {"NAME": URL.path, "OPTIONS": {"timeout": BUSY_SECONDS}}
else:
    engine = "postgresql" if URL.scheme == "postgres" else "mysql"
    database = {"NAME": URL.path[1:], "USER": URL.username, "HOST": URL.hostname, "PORT": URL.port}
if engine == "mysql":
    import pymysql

    pymysql.install_as_MySQLdb()
    # Django would change the server's default to READ COMMITTED.
    database["OPTIONS"] = {"isolation_level": None}


class ReplicaRouter:
    """Sends all reads to the replica, and all writes to the primary."""

    def db_for_read(self, model: type, **hints: object) -> str:
        return "replica"

    def db_for_write(self, model: type, **hints: object) -> str:
        return "default"


databases = {"default": {"ENGINE": f"django.db.backends.{engine}", **database}}
if replica_url := os.environ.get("REPLICA_URL"):
    replica = urlsplit(replica_url)
    databases["replica"] = {**databases["default"], "HOST": replica.hostname, "PORT": replica.port}

settings.configure(
    DATABASES=databases,
    DATABASE_ROUTERS=[ReplicaRouter()] if replica_url else [],
    INSTALLED_APPS=["fencepost.guard.django"],
)
django.setup()

from models import Account, Entry  # noqa: E402 - Django must be set up first.


class Stack:
    begin = savepoint = staticmethod(transaction.atomic)
    fenced = staticmethod(fenced)
    raise_mark = staticmethod(raise_mark)

    def execute(self, statement: str) -> list[tuple[object, ...]]:
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def read(self):
        self.account = Account.objects.get(pk=1)
        return self.account.balance

    def write(self, balance, entry):
        self.account.balance = balance
        self.account.save()
        Entry.objects.create(id=entry)

    def add_one(self):
        account = Account.objects.get(pk=1)
        account.balance += 1
        account.save()


serve(Stack())
