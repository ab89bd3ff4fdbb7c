"""Pays each invoice at most once, at a provider that cannot check fencing tokens.

docs/guards/unfenced-calls.md explains the steps. To try it, start `fencepost dev`, and run this in an empty directory:

    python payment.py invoice-12 1250

Kill it while it waits for the provider, and run it again: the directory `provider` still has only one payment.
"""

import argparse
import sqlite3
import time
import uuid
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple, Protocol

import fencepost
from fencepost.guard import create_table_sql
from fencepost.guard.dbapi import fenced

# The provider promises to remember a key for 24 hours. The last hour is a margin for pauses, slow calls and clocks that differ.
RETENTION_SECONDS = 23 * 60 * 60

# A holder that is paused in a transaction keeps SQLite locked. The next holder fails after this time.
BUSY_TIMEOUT_SECONDS = 5

# "refused" is final, as for a declined card. A 429, a 5xx and any unclear answer are "unknown".
Outcome = Literal["paid", "refused", "unknown"]


class Intent(NamedTuple):
    key: str
    invoice: str
    cents: int
    created_at: float


class Provider(Protocol):
    """Both calls need a timeout. If one raises an error, the intent stays open."""

    def send(self, intent: Intent) -> Outcome:
        """Pays, or repeats the first answer if the provider remembers `intent.key`."""

    def ask(self, intent: Intent) -> Outcome:
        """Looks the payment up, and never pays. "Not found" is "unknown"."""


class UnsettledError(Exception):
    """A payment may have been made. Try again later, and alert a person if the error lasts."""


def create_tables(db: sqlite3.Connection) -> None:
    db.execute(create_table_sql("sqlite"))
    db.execute("""
        CREATE TABLE IF NOT EXISTS intents (
            idempotency_key TEXT NOT NULL UNIQUE,
            invoice TEXT NOT NULL PRIMARY KEY,
            cents INTEGER NOT NULL CHECK (cents > 0),
            created_at REAL NOT NULL,
            resource TEXT NOT NULL,
            outcome TEXT NOT NULL DEFAULT 'unknown'
        )""")


@dataclass
class Payer:
    """Makes the payments of one lease. After a StaleTokenError, stop: the newer holder settles what is open."""

    db: sqlite3.Connection
    lease: fencepost.Lease
    provider: Provider
    clock: Callable[[], float] = time.time

    def pay(self, invoice: str, cents: int) -> Outcome:
        """Returns "paid" or "refused", also if an earlier holder has made this payment.

        A refusal is final for this name. To try again, as with another card, use a new one, such as "invoice-12/2".
        """
        self.settle_open_intents()
        with fenced(self.db, self.lease):
            self._insert_if_new(Intent(str(uuid.uuid4()), invoice, cents, self.clock()))
        self.settle_open_intents()
        return self._outcome_of(invoice)

    def settle_open_intents(self) -> None:
        """Also call this regularly under the lock, so that no intent stays open until the provider forgets its key."""
        if self.db.in_transaction:
            raise RuntimeError("end the open transaction first: an intent must commit before its call")
        while intent := self._next_open_intent():
            # If this clock is behind that of the intent, the age of the key is not known.
            is_remembered = 0 <= self.clock() - intent.created_at < RETENTION_SECONDS
            outcome = self.provider.send(intent) if is_remembered else self.provider.ask(intent)
            if outcome == "unknown":
                raise UnsettledError(f"the outcome of {intent.invoice} is unknown; its key is {intent.key}")
            with fenced(self.db, self.lease):
                update = "UPDATE intents SET outcome = ? WHERE outcome = 'unknown' AND invoice = ?"
                # Another thread with this lease may have settled the intent meanwhile.
                if self.db.execute(update, [outcome, intent.invoice]).rowcount == 1:
                    self.book(intent, outcome)

    def book(self, intent: Intent, outcome: Outcome) -> None:
        """Put your own writes here. They commit together with the outcome, once for each intent."""

    def _next_open_intent(self) -> Intent | None:
        """Raises the mark before it reads, so that an earlier holder can add no intent afterwards."""
        query = "SELECT idempotency_key, invoice, cents, created_at FROM intents WHERE resource = ? AND outcome = 'unknown'"
        with fenced(self.db, self.lease):
            row = self.db.execute(query, [self.lease.resource]).fetchone()
        return Intent(*row) if row else None

    def _insert_if_new(self, intent: Intent) -> None:
        self.db.execute(
            """INSERT INTO intents (idempotency_key, invoice, cents, created_at, resource) VALUES (?, ?, ?, ?, ?)
               ON CONFLICT (invoice) DO NOTHING""",
            [*intent, self.lease.resource],
        )
        cents, resource = self.db.execute("SELECT cents, resource FROM intents WHERE invoice = ?", [intent.invoice]).fetchone()
        if (cents, resource) != (intent.cents, self.lease.resource):
            raise ValueError(f"{intent.invoice} already has an intent for {cents} cents, under the lock {resource}")

    def _outcome_of(self, invoice: str) -> Outcome:
        outcome: Outcome = self.db.execute("SELECT outcome FROM intents WHERE invoice = ?", [invoice]).fetchone()[0]
        return outcome


class DemoProvider:
    """Keeps a file for each payment, and answers slowly. Replace it with the API of your provider."""

    def send(self, intent: Intent) -> Outcome:
        Path("provider").mkdir(exist_ok=True)
        Path("provider", intent.key).write_text(f"{intent.cents} cents for {intent.invoice}\n")
        print("waiting for the provider, with the key", intent.key, flush=True)
        time.sleep(3)
        return "paid"

    def ask(self, intent: Intent) -> Outcome:
        return "paid" if Path("provider", intent.key).exists() else "unknown"


def main() -> None:
    parser = argparse.ArgumentParser(description="Pays an invoice at most once.")
    parser.add_argument("invoice")
    parser.add_argument("cents", type=int)
    parser.add_argument("--lock", default="payments", help="an unknown outcome stops all payments of its lock")
    arguments = parser.parse_args()
    if not 0 < arguments.cents < 2**63:
        parser.error("cents must be between 1 and 2^63-1")
    with closing(sqlite3.connect("payments.db", timeout=BUSY_TIMEOUT_SECONDS)) as db, fencepost.Client() as client:
        create_tables(db)
        with client.hold(arguments.lock, ttl=10, wait=60) as lease:
            print(arguments.invoice, Payer(db, lease, DemoProvider()).pay(arguments.invoice, arguments.cents))


if __name__ == "__main__":
    main()
