"""Thousands of waiters and leases in one client: connections, claims, closing and warnings."""

import asyncio
import math
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any
from unittest.mock import Mock

import grpc
import pytest
from fake_cluster import PATIENCE, FakeCluster, hang
from simulation import NEVER, TTL, UNAVAILABLE, Exchange, Simulation

from fencepost import CallFailedError, Client, _call, _cleanup, _client, _clock, _node, _operation
from fencepost._attempt_error import AttemptError, Code
from fencepost._cleanup import CleanupJob
from fencepost._limits import Limits
from fencepost._node import Connection
from fencepost.testing import MemoryCluster
from fencepost.v1 import issuer_pb2 as pb


def waiters(simulation: Simulation, count: int, after: float = 0) -> list[Any]:
    return [simulation.hold(wait=100, after=after, resource=f"r{n}") for n in range(count)]


def connections(simulation: Simulation, method: str) -> Counter[Connection]:
    """Counts the attempts of a method on each connection, the oldest connection first."""
    return Counter(each.connection for each in simulation.exchanges[method] if each.connection)


def grant_at(simulation: Simulation, exchange: Exchange, time: float) -> float:
    if exchange.method != "Acquire":
        return 0.001
    exchange.grant_from_queue()
    return time - simulation.now


def add_releases(simulation: Simulation, count: int, ttl: float = TTL) -> list[CleanupJob]:
    requests = (pb.AcquireRequest(resource=f"r{n}", ttl_ms=int(ttl * 1000)) for n in range(count))
    jobs = [CleanupJob(request, 1, Limits(), created=simulation.now) for request in requests]
    for job in jobs:
        simulation.services.cleanup.add(job)
    return jobs


def test_waiters_spread_over_probed_connections_that_close_when_idle(
    simulation: Simulation,
) -> None:
    simulation.script = lambda exchange: grant_at(simulation, exchange, 5)
    simulation.run(*waiters(simulation, 300), simulation.inspect(after=3))
    main, *extras = used = connections(simulation, "Acquire")
    assert list(used.values()) == [32, 96, 96, 76]
    for method in ("Inspect", "Renew", "Release"):
        assert list(connections(simulation, method)) == [main]
    probes = Counter(each.connection for each in simulation.exchanges["Status"] if 2 < each.at < 4)
    assert probes == dict.fromkeys(used, 4)

    simulation.run(_clock.sleep(9))
    assert not any(each.is_retired for each in used)
    simulation.run(_clock.sleep(2))
    assert [each for each in used if each.is_retired] == extras


def test_failed_probe_moves_only_the_waiters_of_its_connection(simulation: Simulation) -> None:
    def script(exchange: Exchange) -> float:
        if simulation.now > 2 and exchange.connection is [*connections(simulation, "Acquire")][1]:
            return NEVER
        return grant_at(simulation, exchange, 5)

    simulation.script = script
    simulation.run(*waiters(simulation, 140))
    main, silent, healthy, *_ = used = connections(simulation, "Acquire")
    assert list(used.values()) == [32, 96, 12, 32, 64]
    assert [each.is_retired for each in (main, silent, healthy)] == [False, True, False]


def test_new_main_connection_gets_new_extra_ones(simulation: Simulation) -> None:
    async def replace() -> None:
        await _clock.sleep(2)
        next(iter(connections(simulation, "Acquire"))).retire()

    simulation.script = lambda exchange: grant_at(simulation, exchange, 5)
    simulation.run(*waiters(simulation, 40), replace(), *waiters(simulation, 40, after=3))
    used = connections(simulation, "Acquire")
    assert list(used.values()) == [32, 8, 32, 8]
    assert [each.is_retired for each in used] == [True, True, False, False]


def test_extra_connection_has_its_own_socket_and_closes_with_the_client(
    cluster: FakeCluster,
    client: Client,
    background: Callable[..., Future[Any]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def wait(context: grpc.ServicerContext) -> None:
        peers.add(context.peer())
        hang(context)

    monkeypatch.setattr(_node, "_MAIN_LONG_CALLS_MAX", 1)
    monkeypatch.setattr(_node, "_EXTRA_LONG_CALLS_MAX", 1)
    peers: set[str] = set()
    cluster.script("Acquire", wait, wait)
    cluster.script("Watch", wait)
    background(client.elect("a").acquire)
    background(client.elect("b").acquire)
    background(list, client.holders("c"))
    cluster.await_calls("Acquire", 2)
    cluster.await_calls("Watch")
    (worker,) = client._runtime._workers.values()
    extras = [each for node in worker.services.calls._router.all for each in node._extras]
    client.close()
    assert len(peers) == 3
    assert [each.is_closed for each in extras] == [True, True]


def test_waiters_return_in_several_iterations_after_a_failover(
    simulation: Simulation, monkeypatch: pytest.MonkeyPatch
) -> None:
    def script(exchange: Exchange) -> float:
        if exchange.method == "Acquire" and exchange.node == 0:
            exchange.error = UNAVAILABLE
            return 2 - simulation.now
        return grant_at(simulation, exchange, 3)

    monkeypatch.setattr("fencepost._backoff._PAUSE_FIRST", 0)
    simulation.script = script
    simulation.run(*waiters(simulation, 300))
    # Each iteration has its own time.
    retries = Counter(each.at for each in simulation.exchanges["Acquire"] if each.node)
    assert retries.total() == 300
    assert max(retries.values()) <= _call._RETURNING_WAITERS_MAX


def test_grants_that_arrive_together_share_their_claims(simulation: Simulation) -> None:
    simulation.script = lambda exchange: grant_at(simulation, exchange, 2)
    simulation.run(*waiters(simulation, 500))
    sizes = [len(each.request.items) for each in simulation.exchanges["Renew"]]
    assert sizes == [1] * 16 + [400, 84]


@pytest.mark.parametrize("is_denied", [False, True])
def test_refused_claim_in_a_batch_fails_only_its_hold(
    simulation: Simulation, is_denied: bool
) -> None:
    def script(exchange: Exchange) -> float:
        items = exchange.request.items if exchange.method == "Renew" else []
        for index, item in enumerate(items):
            if item.resource == "r30" and is_denied:
                exchange.error = AttemptError("denied", Code.PERMISSION_DENIED, {})
            elif item.resource == "r30":
                exchange.response.outcomes[index].ended.how = pb.ENDED_HOW_REVOKED
        return grant_at(simulation, exchange, 2 + 0.0001 * (exchange.number > 16))

    async def hold_all() -> None:
        results = await asyncio.gather(*waiters(simulation, 40), return_exceptions=True)
        assert [n for n, result in enumerate(results) if result] == [30]
        assert isinstance(results[30], CallFailedError)

    simulation.script = script
    simulation.run(hold_all())
    assert max(len(each.request.items) for each in simulation.exchanges["Renew"]) == 24


@pytest.mark.parametrize("outage_at", [math.inf, 12])
def test_closing_waits_while_releases_complete(
    simulation: Simulation, caplog: pytest.LogCaptureFixture, outage_at: float
) -> None:
    def script(exchange: Exchange) -> float:
        if exchange.method != "Release":
            return 0.001
        return 0.5 if simulation.now < outage_at else NEVER

    async def close() -> None:
        await simulation.inspect()  # A quick call keeps the limit of the window low.
        jobs = add_releases(simulation, 1600)
        await simulation.services.cleanup.drain(is_patient=False)
        assert all(job.done.is_done() for job in jobs) == (outage_at == math.inf)

    simulation.script = script
    simulation.run(close())
    assert simulation.now == pytest.approx(min(25, outage_at + 10), abs=0.6)
    assert ("may still be locked" in caplog.text) == (outage_at < math.inf)


def test_thread_that_closes_outlasts_its_own_limit_while_releases_complete(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    runtime = Mock(timeout=1)
    runtime.close.return_value.is_done.return_value = False
    runtime.cleanup_answered_at.side_effect = [math.inf, math.inf, -math.inf]
    monkeypatch.setattr(client := Client(), "_runtime", runtime)
    client.close()
    assert runtime.close.return_value.wait.call_count == 3


def test_full_queue_keeps_the_releases_that_expire_last(
    simulation: Simulation, monkeypatch: pytest.MonkeyPatch
) -> None:
    def script(exchange: Exchange) -> float:
        exchange.error = UNAVAILABLE if exchange.method == "Release" else None
        return 0.001

    async def overflow() -> None:
        jobs = {ttl: add_releases(simulation, 40, ttl) for ttl in (300, 100, 400, 200)}
        await _clock.sleep(30)
        given_up = {ttl: sum(job.was_given_up for job in each) for ttl, each in jobs.items()}
        assert given_up == {100: 40, 200: 40, 300: 0, 400: 0}

    monkeypatch.setattr(_cleanup, "_FAILED_MAX", 80)
    simulation.script = script
    simulation.run(overflow())


def test_warnings_of_one_cause_are_counted_for_ten_seconds(
    simulation: Simulation, caplog: pytest.LogCaptureFixture
) -> None:
    async def warn() -> None:
        warnings = simulation.calls.lock_warnings
        for n in range(13):
            warnings.warn("%s failed: %s", str(n), f"error {n}")
        warnings.warn("%s is late", "other")
        await _clock.sleep(9)
        assert caplog.messages == ["0 failed: error 0", "other is late"]
        await _clock.sleep(2)
        warnings.warn("%s failed: %s", "counted", "error")
        await _clock.sleep(20)
        warnings.warn("%s failed: %s", "first again", "error")

    simulation.run(warn())
    assert caplog.messages[2:] == [
        "12 more locks (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, ...) failed: error 12",
        "1 more lock (counted) failed: error",
        "first again failed: error",
    ]


def test_closing_in_an_outage_logs_two_lines_for_each_cause(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_cleanup, "_CLOSE_SECONDS_MIN", 0)
    monkeypatch.setattr(_operation, "CANCELLED_SECONDS", 0)
    memory, holds = MemoryCluster.isolated(), []
    with memory.client(timeout=0.05) as client:
        for n in range(20):
            client.hold(f"running/{n}", ttl=600, timeout=PATIENCE).__enter__()
            holds.append(client.hold(f"acquired/{n}", ttl=600, timeout=PATIENCE))
            holds[-1].acquire()
        memory.set_available(False)
        for hold in holds:
            hold.cancel()  # so that `release` does not wait
            hold.release()
        monkeypatch.setattr(_client, "own_blocks", lambda **_: lambda _: False)
    for cause in ("still runs", "may stay locked"):
        _, others = [line for line in caplog.messages if cause in line]
        assert "19 more locks" in others


def test_exit_logs_the_unfinished_releases_in_two_lines() -> None:
    program = """
from fencepost.testing import MemoryCluster
memory = MemoryCluster.isolated()
client = memory.client(timeout=600)
holds = [client.hold(f"r{n}", ttl=600) for n in range(20)]
for hold in holds:
    hold.acquire()
memory.set_available(False)
for hold in holds:
    hold.cancel()
    hold.release()
    # `release` can return before the client's thread has begun the cleanup.
    hold._acquisition.finished.wait()
"""
    path = f"import sys; sys.path = {sys.path!r}; import fencepost._operation as o"
    command = [sys.executable, "-c", f"{path}; o.CANCELLED_SECONDS = 0{program}"]
    output = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE).stderr
    _, others = [line for line in output.splitlines() if "because the process exits" in line]
    assert others.startswith("19 more locks")
