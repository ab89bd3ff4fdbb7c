"""A leader that works on under its guard while it cannot reach the cluster, for a limited time.

docs/guards/outages.md has the rules for the work, and shows how to try this program. Copy `lead` and `Leadership`.
The rest is a demo, which needs `pip install 'psycopg[binary]'` and PostgreSQL at DATABASE_URL.
"""

import argparse
import logging
import os
import signal
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import fencepost
import psycopg
from fencepost.guard import Fence, StaleTokenError
from fencepost.guard.dbapi import fenced

# Before the next campaign, so that a refusal that repeats causes no busy loop.
PAUSE_SECONDS = 1.0

logger = logging.getLogger(__name__)


def lead(
    client: fencepost.Client,
    resource: str,
    work: Callable[[Leadership], None],
    *,
    raise_mark: Callable[[Fence], None],
    ttl: float,
    limit: float,
) -> None:
    """Runs `work` in this thread whenever this process is the leader, until `work` returns.

    After a lost lock, a refusal by the guard or another temporary error of fencepost, it campaigns again, and calls `work`
    anew. It raises all other errors, also those of the database. In each case, it first releases the lock.
    To end it from another thread, close the client.

    Args:
        raise_mark: Commits an empty fenced transaction. Another thread calls it, so it needs its own connection.
        limit: The seconds that the work continues after a lease was not renewed in time, unless a new term begins.
    """
    while True:
        try:
            return Leadership(partial(client.elect, resource, ttl=ttl), raise_mark, limit)._run(work)
        except fencepost.FencepostError as error:
            if not (error.is_temporary or isinstance(error, StaleTokenError)):
                raise
            logger.warning("no longer the leader of %s: %s", resource, error)
        time.sleep(PAUSE_SECONDS)


class Leadership:
    """One call of the work, which can span several terms. Any thread may use it."""

    def __init__(self, elect: Callable[[], fencepost.Hold], raise_mark: Callable[[Fence], None], limit: float) -> None:
        self._elect, self._raise_mark, self._limit = elect, raise_mark, limit
        self._changed = threading.Condition()  # protects the following
        self._hold: fencepost.Hold | None = None
        self._fence: Fence | None = None  # of the first term
        self._lease: fencepost.Lease | None = None  # of the newest term
        self._cause: Exception | None = None  # why the work must stop
        self._has_returned = False

    def fence(self) -> Fence:
        """Returns the token of the first term, or raises why the work must stop. Call it for each transaction."""
        self.sleep(0)
        assert self._fence
        return self._fence

    def sleep(self, seconds: float) -> None:
        """Sleeps, but raises as soon as the work must stop."""
        with self._changed:
            if cause := self._changed.wait_for(lambda: self._cause, seconds):
                raise cause

    def is_live(self) -> bool:
        """Returns whether this process has a live lease, and no other leader has worked since its first term."""
        with suppress(fencepost.LeaseLostError):
            if self._lease:
                self._lease.check()
                return True
        return False

    def _run(self, work: Callable[[Leadership], None]) -> None:
        campaign = threading.Thread(target=self._campaign, daemon=True)
        campaign.start()
        try:
            with self._changed:
                self._changed.wait_for(lambda: self._lease or self._cause)
            self.sleep(0)
            work(self)
        finally:
            self._has_returned = True
            self._stop(RuntimeError("the leader's work has returned"))
            campaign.join()

    def _campaign(self) -> None:
        while True:
            try:
                with self._changed:
                    if self._cause:
                        return
                    self._hold = self._elect()
                with self._hold as lease:
                    self._serve_term(lease)
            except Exception as error:
                if not _is_not_renewed(error):
                    self._stop(error)

    def _serve_term(self, lease: fencepost.Lease) -> None:
        """Returns when the work has returned, or the lease is lost in a way that frees the lock."""
        lease.on_lost(partial(self._count_down, lease))
        # In the first term, this shuts the previous leader out. In a later one, it fails if another leader came between.
        fence = self._fence or Fence(token=lease.token, resource=lease.resource, issuer=lease.issuer)
        self._raise_mark(fence)
        with self._changed:
            # If the mark was raised only after the lease, a newer leader may have missed it, and trusts its cache.
            lease.check()
            self._fence, self._lease = fence, lease
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._has_returned or not _keeps_others_out(lease))

    def _count_down(self, lease: fencepost.Lease, loss: fencepost.LeaseLostError) -> None:
        """Stops the work after a loss, unless a new term begins in time. The client calls it in a new thread."""
        with self._changed:
            self._changed.notify_all()
            if _is_not_renewed(loss) and self._changed.wait_for(lambda: self._lease is not lease or self._cause, self._limit):
                return
            self._stop(loss)

    def _stop(self, cause: Exception) -> None:
        with self._changed:
            self._cause = self._cause or cause
            self._changed.notify_all()
            if self._hold is not None:
                self._hold.cancel()  # This ends only a wait. A lock stays until the work has returned.


def _keeps_others_out(lease: fencepost.Lease) -> bool:
    """After a close or a revocation, the lock stays until the block ends. That must not be before the work has returned."""
    try:
        lease.check()
    except fencepost.LeaseLostError as loss:
        return loss.cause in ("closed", "revoked")
    return True


def _is_not_renewed(error: Exception) -> bool:
    return isinstance(error, fencepost.LeaseLostError) and error.cause == "not_renewed"


def count(url: str, issuer: str, leadership: Leadership) -> None:
    """Increments a counter ten times a second. It reads the counter only once, so `value` is a cache."""
    print("starting with token", leadership.fence().token, flush=True)
    with psycopg.connect(url, autocommit=True) as db:
        with fenced(db, leadership.fence(), issuer=issuer):
            db.execute("CREATE TABLE IF NOT EXISTS counter AS SELECT 0::bigint AS value")
            [(value,)] = db.execute("SELECT value FROM counter")
        while True:
            with fenced(db, leadership.fence(), issuer=issuer):
                db.execute("UPDATE counter SET value = %s", [value + 1])
            value += 1
            if leadership.is_live():
                print("announcing", value, flush=True)  # No guard can refuse this, as with an e-mail.
            leadership.sleep(0.1)


def main() -> None:
    parser = argparse.ArgumentParser(description="Increments a counter while it is the leader, also during an outage.")
    parser.add_argument("--lock", default="counter")
    parser.add_argument("--issuer", default="dev")
    parser.add_argument("--ttl", type=float, default=6, help="in seconds")
    parser.add_argument("--limit", type=float, default=300, help="how many seconds to work on without a lease")
    arguments = parser.parse_args()
    url = os.environ.get("DATABASE_URL") or parser.error("set DATABASE_URL to a PostgreSQL database")

    def raise_mark(fence: Fence) -> None:
        with psycopg.connect(url, autocommit=True) as db, fenced(db, fence, issuer=arguments.issuer):
            pass

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), fencepost.Client() as client:
        work = partial(count, url, arguments.issuer)
        lead(client, arguments.lock, work, raise_mark=raise_mark, ttl=arguments.ttl, limit=arguments.limit)


if __name__ == "__main__":
    main()
