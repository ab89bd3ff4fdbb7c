"""The function `lead` of examples/recipes/leader.py with the cluster in memory. test_leader.py runs the program."""

import queue
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock

import fencepost
import leader
import pytest
from fencepost.guard import Fence, StaleTokenError
from fencepost.testing import MemoryCluster
from leader_harness import PATIENCE, wait_until

# For tests in which a stall of the process must not end the lease first.
LONG_TTL = 4.0


class Candidate:
    """Its work is idle, and its store has one mark."""

    def __init__(self, pool: ThreadPoolExecutor) -> None:
        self.pool = pool
        self.cluster = MemoryCluster.isolated()
        self.events: list[fencepost.Event] = []
        self.client = self.cluster.client(timeout=1, holder="candidate", listener=self.events.append)
        self.ttl = 1.0
        self.mark = 0
        self.attempts: list[tuple[float, int]] = []  # the time and the token
        self.before_mark: list[Callable[[], object]] = []  # Each runs once.
        self.runs: list[leader.Leadership] = []
        self.causes: list[Exception] = []  # why the runs were stopped
        self.results: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()  # Each ends a run.

    def start(self, limit: float = 3600, resource: str = "leader") -> Future[None]:
        return self.pool.submit(
            leader.lead, self.client, resource, self.work, raise_mark=self.raise_mark, ttl=self.ttl, limit=limit
        )

    def elect(self, limit: float = 3600) -> Future[None]:
        result = self.start(limit)
        self.await_live(runs=1)
        return result

    def raise_mark(self, fence: Fence) -> None:
        self.attempts.append((time.monotonic(), fence.token))
        if self.before_mark:
            self.before_mark.pop()()
        if fence.token < self.mark:
            raise StaleTokenError(fence.token, self.mark)
        self.mark = fence.token

    def work(self, leadership: leader.Leadership) -> None:
        self.runs.append(leadership)
        try:
            while self.results.empty():
                leadership.sleep(0.01)
        except Exception as cause:
            self.causes.append(cause)
            raise
        if error := self.results.get():
            raise error

    def await_live(self, runs: int) -> None:
        wait_until(lambda: len(self.runs) >= runs and self.runs[-1].is_live(), "a live lease")
        assert len(self.runs) == runs
        assert self.runs[-1].fence().token == self.mark

    def await_stop(self) -> str:
        """Returns the reason of the loss that has stopped the first run."""
        wait_until(lambda: self.causes, "the stop of the work")
        assert isinstance(self.causes[0], fencepost.LeaseLostError)
        return self.causes[0].cause

    def lose_lease(self) -> None:
        self.cluster.set_available(False)
        wait_until(lambda: not self.runs[-1].is_live(), "the loss")

    def outlast_outage(self) -> None:
        self.lose_lease()
        self.cluster.set_available(True)
        self.await_live(runs=1)

    def assert_released(self) -> None:
        with self.cluster.client() as client:
            wait_until(lambda: client.inspect("leader").token is None, "the release")


@pytest.fixture
def candidate(monkeypatch: pytest.MonkeyPatch) -> Iterator[Candidate]:
    monkeypatch.setattr(leader, "PAUSE_SECONDS", 0.1)
    threads = set(threading.enumerate())
    with ThreadPoolExecutor() as pool:
        candidate = Candidate(pool)
        yield candidate
        candidate.results.put(None)
        candidate.client.close()
    wait_until(lambda: all("fencepost" in thread.name for thread in set(threading.enumerate()) - threads), "the end of threads")


def test_new_leader_fences_without_work(candidate: Candidate) -> None:
    candidate.elect()
    assert candidate.mark > 0


def test_work_stops_at_the_limit_and_starts_again_after_the_outage(candidate: Candidate) -> None:
    candidate.elect(limit=2)
    began = time.monotonic()
    candidate.lose_lease()
    assert candidate.await_stop() == "not_renewed"
    assert time.monotonic() - began >= 2
    with pytest.raises(fencepost.LeaseLostError):
        candidate.runs[0].fence()
    candidate.cluster.set_available(True)
    candidate.await_live(runs=2)


def test_revocation_of_a_later_term_stops_the_work(candidate: Candidate) -> None:
    candidate.ttl = LONG_TTL
    candidate.elect()
    candidate.outlast_outage()
    candidate.cluster.revoke("leader")
    assert candidate.await_stop() == "revoked"
    candidate.await_live(runs=2)


def test_revoked_leader_releases_only_after_its_work(candidate: Candidate, monkeypatch: pytest.MonkeyPatch) -> None:
    order: list[str] = []
    work, release = candidate.work, fencepost.Hold.__exit__

    def stop_slowly(leadership: leader.Leadership) -> None:
        try:
            work(leadership)
        finally:
            time.sleep(0.5)
            order.append("returned")

    def record_release(*arguments: Any) -> None:
        order.append("released")
        release(*arguments)

    monkeypatch.setattr(candidate, "work", stop_slowly)
    monkeypatch.setattr(fencepost.Hold, "__exit__", record_release)
    candidate.ttl = LONG_TTL
    candidate.elect()
    candidate.cluster.revoke("leader")
    candidate.await_live(runs=2)
    assert order == ["returned", "released"]


def test_take_over_of_a_later_term_stops_the_work(candidate: Candidate) -> None:
    candidate.ttl = LONG_TTL
    candidate.elect()
    candidate.outlast_outage()
    with candidate.cluster.client() as other, other.resume(other.ticket_of("leader", "candidate") or ""):
        assert candidate.await_stop() == "superseded"


def test_idle_work_restarts_if_another_leader_came_between_its_terms(candidate: Candidate) -> None:
    candidate.elect()
    candidate.lose_lease()
    candidate.mark = candidate.cluster.occupy("leader")
    candidate.cluster.revoke("leader")
    candidate.cluster.set_available(True)
    candidate.await_live(runs=2)
    assert isinstance(candidate.causes[0], StaleTokenError)


def test_work_does_not_start_if_the_mark_was_raised_after_the_lease(candidate: Candidate) -> None:
    def pause_in_an_outage() -> None:
        candidate.cluster.set_available(False)
        time.sleep(candidate.ttl)
        candidate.cluster.set_available(True)

    candidate.before_mark.append(pause_in_an_outage)
    candidate.elect()
    assert candidate.runs[0].fence().token > candidate.attempts[0][1]


def test_refused_work_starts_again_with_a_new_token(candidate: Candidate) -> None:
    candidate.elect()
    first = candidate.mark
    candidate.results.put(StaleTokenError(first, first + 1))
    candidate.await_live(runs=2)
    assert candidate.mark > first


def test_mark_above_all_tokens_causes_no_busy_loop(candidate: Candidate) -> None:
    candidate.mark = 2**62
    candidate.start()
    wait_until(lambda: len(candidate.attempts) > 5, "further attempts")
    assert candidate.attempts[5][0] - candidate.attempts[0][0] >= 5 * leader.PAUSE_SECONDS
    assert candidate.runs == []


@pytest.mark.parametrize("error", [None, ValueError("the work has failed"), KeyboardInterrupt()])
def test_end_of_the_work_ends_lead_and_releases_the_lock(candidate: Candidate, error: BaseException | None) -> None:
    result = candidate.elect()
    candidate.results.put(error)
    assert result.exception(PATIENCE) is error
    candidate.assert_released()


def test_end_of_the_work_in_an_outage_ends_lead(candidate: Candidate) -> None:
    result = candidate.elect()
    candidate.lose_lease()
    wait_until(lambda: any(event.kind == "not_acquired" for event in candidate.events), "the next campaign")
    candidate.results.put(None)
    result.result(PATIENCE)


def test_error_of_the_database_in_a_later_term_ends_lead(candidate: Candidate) -> None:
    result = candidate.elect()
    candidate.lose_lease()
    candidate.before_mark.append(Mock(side_effect=ConnectionError))
    candidate.cluster.set_available(True)
    assert isinstance(result.exception(PATIENCE), ConnectionError)
    candidate.assert_released()


@pytest.mark.parametrize("has_lease", [True, False])
def test_closing_the_client_ends_lead(candidate: Candidate, has_lease: bool) -> None:
    result = candidate.elect()
    if not has_lease:
        candidate.lose_lease()
    candidate.client.close()
    assert isinstance(result.exception(PATIENCE), fencepost.LeaseLostError | fencepost.ClientClosedError)


def test_closing_the_client_keeps_the_lock_until_the_work_has_returned(candidate: Candidate) -> None:
    def work(leadership: leader.Leadership) -> None:
        started.set()
        with pytest.raises(fencepost.LeaseLostError):
            leadership.sleep(PATIENCE)
        with candidate.cluster.client() as other, pytest.raises(fencepost.NotAcquiredError):
            other.hold("leader", wait=0.5).acquire()

    started = threading.Event()
    with ThreadPoolExecutor() as pool, candidate.cluster.client(timeout=PATIENCE) as client:
        result = pool.submit(leader.lead, client, "leader", work, raise_mark=candidate.raise_mark, ttl=LONG_TTL, limit=1)
        assert started.wait(PATIENCE)
    result.result()
    candidate.assert_released()


def test_permanent_error_of_the_campaign_ends_lead(candidate: Candidate) -> None:
    assert isinstance(candidate.start(resource="").exception(PATIENCE), fencepost.InvalidArgumentError)
