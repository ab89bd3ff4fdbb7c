"""The 257 marks of a shared lock, in real databases."""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from unittest.mock import patch

import pytest
from support import Database, only

from fencepost import Client
from fencepost.guard import StaleTokenError
from fencepost.guard._cursor import Session
from fencepost.testing import MemoryCluster

LONGEST_NAME = "\N{LOCK}" * 149


@pytest.fixture
def client() -> Iterator[Client]:
    with MemoryCluster.isolated().client() as client:
        yield client


def test_each_side_fences_the_other(db: Database, client: Client) -> None:
    with client.hold_shared(LONGEST_NAME) as first, client.hold_shared(LONGEST_NAME) as second:
        db.deposit(second)
        db.deposit(first)
    with client.hold_exclusive(LONGEST_NAME) as exclusive, client.hold("other") as other:
        db.deposit([exclusive, other])
    with pytest.raises(StaleTokenError):
        db.deposit(second)
    with client.hold_shared(LONGEST_NAME) as third:
        db.deposit(third)
    with pytest.raises(StaleTokenError) as refusal:
        db.deposit(exclusive)
    assert refusal.value.resource == third.resource
    assert (db.balance(), len(db.marks())) == (40, 258)


@only("postgresql", "mysql")
def test_refusal_at_the_last_mark_takes_few_statements(db: Database, client: Client) -> None:
    with client.hold_exclusive("s") as exclusive:
        last = exclusive.fences()[-1]
    db.deposit(replace(last, token=last.token + 1))
    counting = patch.object(Session, "count", autospec=True, side_effect=Session.count)
    with counting as writes, pytest.raises(StaleTokenError, match="s/shared/99"):
        db.deposit(exclusive)
    assert 1 <= writes.call_count <= 20


@only("postgresql")
def test_required_fence_finds_its_mark_among_all(db: Database, client: Client) -> None:
    command = [os.environ["FENCEPOST_BINARY"], "guard", "sql", "--dialect=postgres"]
    command += ["--guard-table=fencing_marks", "--require-fence=accounts"]
    db.run(subprocess.check_output([*command, f"--resource={LONGEST_NAME}/exclusive"], text=True))
    with client.hold_exclusive(LONGEST_NAME) as exclusive:
        db.deposit(exclusive)
    with (
        client.hold_shared(LONGEST_NAME) as lease,
        pytest.raises(Exception, match="without a fence"),
    ):
        db.deposit(lease)
    assert db.balance() == 10
