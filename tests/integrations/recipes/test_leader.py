"""The programs examples/recipes/leader.py and clients/go/examples/leader, with real nodes and PostgreSQL.

Run it under .ci/databases, with the Go program in FENCEPOST_TEST_GO_LEADER. The cases mostly wait, so they run side by side:
first all that share an outage of the cluster, and then the others. Each test only collects the result of its case.
"""

import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

import fencepost
import pytest
from leader_harness import PATIENCE, TTL, Cluster, Link, Program, Replica, Service, wait_until

OUTAGE = 60
# For a call to the cluster and a transaction, on a busy machine.
MARGIN = 1.5
LANGUAGES = ["go", "python"]


class Outage:
    """Kills all nodes once each case is ready, and starts them again."""

    def __init__(self, cluster: Cluster) -> None:
        self.began = self.ended = 0.0
        self.ready = threading.Semaphore(0)
        self._cluster = cluster
        self._is_over = threading.Event()

    def run(self, cases: int) -> None:
        deadline = time.monotonic() + 2 * PATIENCE
        for _ in range(cases):
            self.ready.acquire(timeout=max(0, deadline - time.monotonic()))
        self._cluster.kill()
        self.began = time.time()
        time.sleep(OUTAGE)
        self.ended = time.time()
        self._cluster.start()
        self._is_over.set()

    def go_through(self) -> None:
        self.ready.release()
        assert self._is_over.wait(OUTAGE + 3 * PATIENCE)

    def report(self, service: Service) -> str:
        return f"the longest gap between commits is {service.longest_gap(self.began):.2f} s"


def lone_leader_never_restarts(service: Service, outage: Outage) -> str:
    leader = service.start_leader()
    outage.go_through()
    leader.await_live()
    assert len(leader.starts()) == 1
    assert service.longest_gap(outage.began) < TTL, "the work has paused"
    assert leader.announcements(outage.began + TTL + MARGIN)[0] > outage.ended, "the lease seemed live in the outage"
    return outage.report(service)


def work_continues_beside_a_standby(service: Service, outage: Outage) -> str:
    leader, standby = service.start_leader(), service.start_standby()
    outage.go_through()
    wait_until(lambda: len(leader.announcements(outage.ended) + standby.announcements()) > 20, "the work of a live leader")
    assert service.longest_gap(outage.began) < TTL, "the work has paused"
    return f"{outage.report(service)}, and the {service.changes()[-1].writer} continues"


def stop_and_restart(service: Service, outage: Outage, limit: int) -> None:
    leader = service.start_leader(limit)
    outage.go_through()
    leader.await_live()
    # The last renewal came up to a third of the TTL before the outage.
    assert TTL * 2 / 3 - MARGIN < service.last_commit_of_first_run() - outage.began - limit < TTL + MARGIN
    assert leader.starts()[-1] > outage.ended


def work_stops_at_the_limit_and_starts_again_after_the_outage(service: Service, outage: Outage) -> None:
    stop_and_restart(service, outage, limit=20)


def limit_of_zero_stops_the_work_with_its_lease(service: Service, outage: Outage) -> str:
    stop_and_restart(service, outage, limit=0)
    return outage.report(service)


def cut_off(service: Service, link: Link) -> None:
    """Returns once the leader works without a lease."""
    link.is_up.clear()
    lost = time.time() + TTL
    wait_until(lambda: service.commits(lost), "a commit without a lease")


def assert_revocation_stops(service: Service, leader: Replica) -> None:
    """There is no standby, so the guard refuses nothing."""
    assert len(leader.starts()) == 1
    wait_until(service.revoke, "a revocation")  # On a busy machine, the leader can be between two terms.
    revoked = time.time()
    assert service.last_commit_of_first_run() - revoked < TTL / 3 + MARGIN


def revoked_leader_stops(service: Service) -> None:
    assert_revocation_stops(service, service.start_leader())


def new_term_ends_the_countdown_and_its_revocation_stops_the_work(service: Service) -> None:
    link, limit = service.link(), 20
    leader = service.start_leader(limit, nodes=link)
    cut_off(service, link)
    end_of_countdown = time.time() + limit
    link.is_up.set()
    wait_until(lambda: leader.announcements(end_of_countdown + MARGIN), "a live lease after the limit")
    assert_revocation_stops(service, leader)


def leader_that_is_cut_off_commits_nothing_after_the_fence_of_its_successor(service: Service) -> None:
    link = service.link()
    leader = service.start_leader(nodes=link)
    cut_off(service, link)
    standby = service.start("standby")
    wait_until(lambda: len(standby.announcements()) > 20, "the work of the successor")
    link.is_up.set()
    # The first leader has stayed a candidate, and must not use its cache again.
    standby.kill()
    leader.await_live()
    assert len(leader.starts()) == 2


def leader_that_misses_its_revocation_stops_at_the_fence_of_its_successor(service: Service) -> None:
    link = service.link()
    leader, standby = service.start_leader(nodes=link), service.start_standby()
    link.is_up.clear()
    assert service.revoke()
    standby.await_live()
    wait_until(lambda: "stale fencing token" in service.output(), "the refusal")
    assert leader.process.poll() is None


def shutdown_releases_the_lock(service: Service) -> None:
    service.db.execute("DROP TABLE counter")  # The program creates it.
    leader = service.start_leader()
    leader.process.terminate()
    assert leader.process.wait(PATIENCE) == 0
    assert service.inspect().token is None


def shutdown_ends_a_leader_without_a_lease(service: Service) -> None:
    link = service.link()
    leader = service.start_leader(nodes=link)
    cut_off(service, link)
    leader.process.terminate()
    assert leader.process.wait(PATIENCE) == 0


def leader_whose_database_is_down_fails_and_releases_the_lock(service: Service) -> None:
    link = service.link([service.database])
    leader = service.start_leader(database=link)
    link.close()
    assert leader.process.wait(PATIENCE) == 1
    assert service.inspect().token is None


Case = Callable[..., str | None]
Results = dict[tuple[Case, str], Future[str | None]]

OUTAGE_CASES: list[Case] = [
    lone_leader_never_restarts,
    work_continues_beside_a_standby,
    work_stops_at_the_limit_and_starts_again_after_the_outage,
    limit_of_zero_stops_the_work_with_its_lease,
]
OTHER_CASES: list[Case] = [
    revoked_leader_stops,
    new_term_ends_the_countdown_and_its_revocation_stops_the_work,
    leader_that_is_cut_off_commits_nothing_after_the_fence_of_its_successor,
    leader_that_misses_its_revocation_stops_at_the_fence_of_its_successor,
    shutdown_releases_the_lock,
    shutdown_ends_a_leader_without_a_lease,
    leader_whose_database_is_down_fails_and_releases_the_lock,
]


def run_cases(directory: Path, runs: list[tuple[Case, str]], programs: dict[str, Program]) -> Results:
    cluster = Cluster(directory)
    outage = Outage(cluster)

    def run(case: Case, language: str, *arguments: Outage) -> str | None:
        with Service(programs[language], cluster, client) as service:
            try:
                report = case(service, *arguments)
                service.assert_consistent()
                return report
            except Exception as error:
                raise AssertionError(f"{error!r}; the programs have printed:\n{service.output()}") from error

    try:
        cluster.start()
        with fencepost.Client(cluster.endpoints, timeout=PATIENCE) as client, ThreadPoolExecutor(len(runs)) as pool:
            results = {key: pool.submit(run, *key, outage) for key in runs if key[0] in OUTAGE_CASES}
            if results:
                outage.run(len(results))
                wait(results.values())
            return results | {key: pool.submit(run, *key) for key in runs if key[0] in OTHER_CASES}
    finally:
        cluster.kill()


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Results:
    """Runs the cases of all selected tests."""
    programs = {
        "go": Program([os.environ["FENCEPOST_TEST_GO_LEADER"]], "s"),
        "python": Program([sys.executable, str(Path(__file__).parents[3] / "examples/recipes/leader.py")], ""),
    }
    tests = [item for item in request.session.items if isinstance(item, pytest.Function) and item.function is test_recipe]
    runs: list[Any] = [(test.callspec.params["case"], test.callspec.params["language"]) for test in tests]
    return run_cases(tmp_path_factory.getbasetemp(), runs, programs)


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("case", OUTAGE_CASES + OTHER_CASES)
def test_recipe(results: Results, case: Case, language: str, capsys: pytest.CaptureFixture[str]) -> None:
    if report := results[case, language].result():
        with capsys.disabled():
            print(f"\n{language}, {case.__name__}: {report}")
