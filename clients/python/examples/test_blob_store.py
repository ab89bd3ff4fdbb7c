"""Pauses each side of `blob_store.py` between its transactions, while the other side runs."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import pytest
from blob_store import collect, create_tables, upload

from fencepost import Client, ExclusiveLease, Lease
from fencepost.guard import StaleTokenError
from fencepost.guard.dbapi import fenced
from fencepost.testing import MemoryCluster

Pause = Callable[[Callable[[], None]], None]


@pytest.fixture
def cluster() -> MemoryCluster:
    return MemoryCluster.isolated()


@pytest.fixture
def client(cluster: MemoryCluster) -> Iterator[Client]:
    with cluster.client() as client:
        yield client


@pytest.fixture
def db() -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        create_tables(db)
        yield db


@pytest.fixture
def pause(cluster: MemoryCluster, monkeypatch: pytest.MonkeyPatch) -> Pause:
    """After the next transaction, its holder loses the lock, and a function runs."""
    pending: list[Callable[[], None]] = []

    @contextmanager
    def pausing(db: sqlite3.Connection, lease: Lease | ExclusiveLease) -> Iterator[None]:
        with fenced(db, lease):
            yield
        if pending:
            cluster.revoke(lease.resource if isinstance(lease, Lease) else "catalog/exclusive")
            pending.pop()()

    monkeypatch.setattr("blob_store.fenced", pausing)
    return pending.append


def files(db: sqlite3.Connection) -> dict[str, bytes | None]:
    """A file whose blob is missing has None."""
    return dict(db.execute("SELECT name, data FROM files LEFT JOIN blobs USING (hash)"))


def test_only_unused_blobs_are_collected(client: Client, db: sqlite3.Connection) -> None:
    upload(client, db, "a", b"kept")
    upload(client, db, "b", b"dropped")
    db.execute("DELETE FROM files WHERE name = 'b'")
    collect(client, db)
    assert db.execute("SELECT data FROM blobs").fetchall() == [(b"kept",)]


def test_stale_uploader_cannot_refer_to_a_deleted_blob(
    client: Client, db: sqlite3.Connection, pause: Pause
) -> None:
    pause(lambda: collect(client, db))
    with pytest.raises(StaleTokenError):
        upload(client, db, "a", b"data")
    assert files(db) == {}


def test_stale_collector_cannot_delete_a_blob_in_use(
    client: Client, db: sqlite3.Connection, pause: Pause
) -> None:
    upload(client, db, "a", b"data")
    db.execute("DELETE FROM files")
    pause(lambda: upload(client, db, "b", b"data"))
    with pytest.raises(StaleTokenError):
        collect(client, db)
    assert files(db) == {"b": b"data"}
