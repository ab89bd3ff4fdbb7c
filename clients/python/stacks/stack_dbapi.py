"""The scenario's application with psycopg, PyMySQL or sqlite3, in autocommit mode."""

from contextlib import closing, contextmanager
from functools import partial

from interpreter import BUSY_SECONDS, URL, serve

from fencepost.guard.dbapi import fenced, raise_mark


class Stack:
    def __init__(self, connect):
        self.connect = connect
        self.connection = connect()
        self.savepoints = 0

    def execute(self, statement):
        with closing(self.connection.cursor()) as cursor:
            cursor.execute(statement)
            return cursor.description and cursor.fetchall()

    @contextmanager
    def begin(self):
        self.execute("BEGIN")
        try:
            yield
            self.connection.commit()
        except BaseException:
            self.connection.rollback()
            raise

    @contextmanager
    def savepoint(self):
        self.savepoints += 1
        name = f"SAVEPOINT s{self.savepoints}"
        self.execute(name)
        try:
            yield
        except BaseException:
            self.execute(f"ROLLBACK TO {name}")
            raise
        self.execute(f"RELEASE {name}")

    def fenced(self, fences):
        if getattr(self.connection, "closed", False) or not getattr(self.connection, "open", True):
            self.connection = self.connect()
        return fenced(self.connection, fences)

    def raise_mark(self, fences):
        raise_mark(self.connection, fences)

    def read(self):
        return self.execute("SELECT balance FROM accounts WHERE id = 1")[0][0]

    def write(self, balance, entry):
        self.execute(f"UPDATE accounts SET balance = {balance:d} WHERE id = 1")
        self.execute(f"INSERT INTO entries VALUES ({entry:d})")

    def add_one(self):
        self.execute(f"UPDATE accounts SET balance = {self.read() + 1:d} WHERE id = 1")


class PsycopgStack(Stack):
    def begin(self):
        return self.connection.transaction()

    savepoint = begin


if URL.scheme == "postgres":
    import psycopg

    serve(PsycopgStack(partial(psycopg.connect, URL.geturl(), autocommit=True)))
elif URL.scheme == "mysql":
    import pymysql

    server = {"host": URL.hostname, "port": URL.port, "user": URL.username}
    connect = partial(pymysql.connect, **server, database=URL.path[1:], autocommit=True)
    serve(Stack(connect), "hidden-savepoints")
else:
    import sqlite3

    connect = partial(sqlite3.connect, URL.path, timeout=BUSY_SECONDS, isolation_level=None)
    serve(Stack(connect), "hidden-savepoints")
