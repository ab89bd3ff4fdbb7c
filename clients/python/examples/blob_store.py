"""Uploads run together, and the garbage collection runs alone.

Between the two transactions of an upload, its blob looks unused. The shared lock keeps the
collector out during that time, and the fence refuses a paused holder of either side.
"""

from hashlib import sha256
from sqlite3 import Connection

from fencepost import Client
from fencepost.guard import create_table_sql
from fencepost.guard.dbapi import fenced


def create_tables(db: Connection) -> None:
    db.execute(create_table_sql("sqlite"))
    db.execute("CREATE TABLE blobs (hash TEXT PRIMARY KEY, data BLOB NOT NULL)")
    db.execute("CREATE TABLE files (name TEXT PRIMARY KEY, hash TEXT NOT NULL)")


def upload(client: Client, db: Connection, name: str, data: bytes) -> None:
    digest = sha256(data).hexdigest()
    with client.hold_shared("catalog", wait=600) as lease:
        with fenced(db, lease):
            db.execute("INSERT INTO blobs VALUES (?, ?) ON CONFLICT DO NOTHING", (digest, data))
        # No file refers to the blob yet, so a collector would delete it now.
        with fenced(db, lease):
            db.execute("INSERT INTO files VALUES (?, ?)", (name, digest))


def collect(client: Client, db: Connection) -> None:
    with client.hold_exclusive("catalog", wait=600) as lease:
        with fenced(db, lease):
            unused = db.execute("SELECT hash FROM blobs EXCEPT SELECT hash FROM files").fetchall()
        # An upload of the same data would use one of these blobs again now.
        with fenced(db, lease):
            db.executemany("DELETE FROM blobs WHERE hash = ?", unused)
