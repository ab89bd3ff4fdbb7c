"""A process that is stalled keeps its leases if it can, and otherwise names the cause."""

import asyncio
import math
import re
import subprocess
import sys
import threading
from collections.abc import Iterator
from queue import Queue
from typing import Any
from unittest.mock import Mock

import pytest
from conftest import Clock
from fake_cluster import PATIENCE, FakeCluster, eventually, fail, hang
from simulation import NEVER, Simulation

from fencepost import Client, Lease, LeaseLostError, _clock, _connection, _fork, _renewer, _threads
from fencepost._attempt_error import AttemptError, Code
from fencepost._channel import open_channel
from fencepost._lease import Grant
from fencepost._loss import RenewalFailure
from fencepost._notice import Notice
from fencepost._renewal import apply_failure
from fencepost._stall_renewer import StallRenewer
from fencepost._stalls import Stalls
from fencepost.guard import Fence

# The default TTL beside calls of 4 s, on a quarter of the scale. It has room for one more call,
# because a busy machine shares the GIL less fairly. `usleep` keeps the GIL without using CPU time.
BUSY_JOB = """
import ctypes, sys
sys.path[:0] = sys.argv[2:]
import fencepost._connection, fencepost._renewer
fencepost._connection._LATE_SECONDS /= 4
fencepost._renewer.ATTEMPT_SECONDS /= 4
with fencepost.Client(sys.argv[1], timeout=60) as client, client.hold("r", ttl=8.6) as lease:
    for _ in range(26):
        ctypes.PyDLL(None).usleep(1_000_000)
        lease.check()
"""


@pytest.fixture(autouse=True)
def _no_stalls() -> None:
    """Replaces the fixture that hides stalls."""


@pytest.fixture
def busy_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stands for ordinary renewals that wait for the GIL."""
    monkeypatch.setattr(_renewer.Renewer, "_start", lambda *_: None)


@pytest.fixture
def renewer(client: Client) -> Iterator[StallRenewer]:
    client.inspect("r")
    (worker,) = client._runtime._workers.values()
    renewer = worker.services.renewer._stall_renewer
    yield renewer
    client.close()
    eventually(lambda: not renewer._running)


def message_of(lease: Lease) -> str:
    with pytest.raises(LeaseLostError) as caught:
        lease.check()
    assert caught.value.cause == "not_renewed"
    return str(caught.value)


def at(seconds: float) -> _clock.Instant:
    return _clock.Instant(seconds, seconds)


def test_stalls_add_up_from_a_given_time() -> None:
    stalls = Stalls(interval=0.1)
    stalls.restart(at(0))
    ticks = [stalls.record_tick(at(seconds)) for seconds in (2.1, 2.4, 2.5, 5.6)]
    assert ticks == [True, False, False, True]
    assert stalls.since(at(0), at(5.7)) == pytest.approx(5)
    assert stalls.since(at(2.2), at(5.7)) == pytest.approx(3)
    assert stalls.since(at(5.6), at(9.7)) == pytest.approx(4)  # The timer has not run yet.
    stalls.restart(at(100))
    assert stalls.since(at(0), at(100.1)) == pytest.approx(5)


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (AttemptError("", Code.UNAVAILABLE), "failed: check node-1"),
        (AttemptError("", Code.DEADLINE_EXCEEDED, {"effect": "unknown"}), "failed: check node-1"),
        (AttemptError("", Code.DEADLINE_EXCEEDED), "timed out, because of the stall or an outage"),
    ],
)
def test_loss_after_a_stall_names_the_last_failure_first(
    client: Client, clock: Clock, error: AttemptError, outcome: str
) -> None:
    lease = client.hold("r").acquire()
    apply_failure([lease._grant], error, "check node-1", _clock.now())
    clock.advance(42.1)
    message = message_of(lease)
    before, _, after = message.partition("this process was stalled for 42.0 s")
    assert f"in time: the last renewal {outcome}; " in before
    assert after.endswith("GIL; use a longer TTL")


def test_loss_names_no_failure_that_is_outdated_or_after_the_deadline(
    client: Client, clock: Clock
) -> None:
    lease = client.hold("r").acquire()
    lease._grant.record_failure(RenewalFailure("before the renewal"), _clock.now())
    lease._grant.extend(_clock.now(), 30_000)
    lease._grant.record_failure(RenewalFailure("overtaken by the renewal"), at(-5))
    clock.advance(42)
    lease._grant.record_failure(RenewalFailure("after the deadline"), _clock.now())
    assert message_of(lease).endswith("use a longer TTL")
    assert lease._grant.failing_since == math.inf


@pytest.mark.usefixtures("busy_loop")
def test_renewals_after_a_stall_report_their_failures(
    cluster: FakeCluster,
    clock: Clock,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("fencepost._call._WARNING_DELAY", 0)
    cluster.script("Renew", *[fail("UNAVAILABLE")] * 100)
    events: list[Any] = []
    with Client(cluster.endpoints, timeout=PATIENCE, listener=events.append) as client:
        lease = client.hold("r").acquire()
        clock.advance(4)
        eventually(lambda: events and events[-1].kind == "renewal_failed")
        assert events[-1].error.code == Code.UNAVAILABLE.value[0]
        eventually(lambda: "the cluster is unavailable; retrying: " in caplog.text)
        assert {record.threadName for record in caplog.records} == {"fencepost-log"}
        clock.advance(30)
        assert re.search("renewal failed: .*scripted failure.* stalled for", message_of(lease))


def test_loss_in_an_outage_names_no_earlier_or_short_stall(
    cluster: FakeCluster, client: Client, clock: Clock, renewer: StallRenewer
) -> None:
    cluster.script("Renew", *[fail("UNAVAILABLE")] * 10_000)

    def advance(seconds: float) -> None:
        clock.advance(seconds)
        eventually(lambda: renewer._stalls._last[0] == _clock.now())

    client.hold("other", ttl=3000).acquire()
    advance(100)
    lease = client.hold("r", ttl=1.5).acquire()
    for seconds in (0.5, 0.3, 0.3):
        advance(seconds)
    eventually(lambda: lease._grant.failure)
    clock.advance(0.33)
    message = message_of(lease)
    assert "UNAVAILABLE" in message
    assert "stalled" not in message


def test_time_without_leases_is_no_stall(
    client: Client, clock: Clock, renewer: StallRenewer
) -> None:
    clock.advance(100)
    with client.hold("r"):
        assert renewer._stalls.since(_clock.Instant(0, 0), _clock.now()) == 0


def test_lease_outlasts_calls_that_keep_the_gil(cluster: FakeCluster) -> None:
    renewed = {"outcomes": [{"renewed": {"lease_ms": 8_600}}]}
    cluster.script("Renew", *[renewed] * 1000)
    command = [sys.executable, "-c", BUSY_JOB, ",".join(cluster.endpoints), *sys.path]
    subprocess.run(command, check=True, timeout=2 * PATIENCE)


@pytest.mark.parametrize("is_busy", [True, False])
def test_timer_leaves_the_gil_to_busy_renewals_after_a_stall(
    simulation: Simulation, monkeypatch: pytest.MonkeyPatch, is_busy: bool
) -> None:
    renewer = simulation.services.renewer
    monkeypatch.setattr(StallRenewer, "on_stall", lambda _: True)
    monkeypatch.setattr(renewer._stalls, "record_tick", ticks := Mock(return_value=True))

    async def stall() -> None:
        renewer.add(Grant(Fence(token=1, resource="r"), "holder", _clock.now(), 30_000))
        threads = renewer._stall_renewer
        threads.is_busy, threads._loop = is_busy, asyncio.get_running_loop()
        await simulation.stall(after=0, seconds=1)
        await _clock.sleep(2.05)
        assert ticks.call_count == (1 if is_busy else 21)
        ticks.reset_mock()
        threads._pause()
        await _clock.sleep(1.01)
        assert ticks.call_count == 10

    simulation.run(stall())


async def rest_after_stall(simulation: Simulation, seconds: float) -> Grant:
    """Stalls beside threads that have just renewed, and whose next calls hang."""
    renewer = simulation.services.renewer
    threads = renewer._stall_renewer
    threads.is_busy, threads._loop, threads._running = True, asyncio.get_running_loop(), {0, 1}
    renewer.add(grant := Grant(Fence(token=1, resource="r"), "holder", _clock.now(), 30_000))
    await simulation.stall(after=0, seconds=seconds)
    await _clock.sleep(0.01)
    return grant


@pytest.mark.parametrize(("stall", "latest"), [(16, 20.1), (24, 24.2)])
def test_rest_leaves_time_for_a_failover(
    simulation: Simulation, stall: float, latest: float
) -> None:
    async def hold() -> None:
        grant = await rest_after_stall(simulation, stall)
        await _clock.sleep(31 - stall)
        assert not grant.loss()
        assert simulation.exchanges["Renew"][0].at < latest

    simulation.run(hold())


def test_rest_is_no_stall_for_the_message_of_a_loss(simulation: Simulation) -> None:
    async def hold() -> None:
        grant = await rest_after_stall(simulation, 1)
        for seconds in (14, 1.05):  # during the rest, and after it
            await _clock.sleep(seconds)
            assert grant.stalled_for(_clock.now()) == pytest.approx(0.9)

    simulation.run(hold())


def test_rest_delays_no_notice(simulation: Simulation) -> None:
    async def hold() -> None:
        lease = Lease(await rest_after_stall(simulation, 10), asyncio.get_running_loop())
        lease.running_out(18, notify := Mock())
        await _clock.sleep(1.8)
        notify.assert_not_called()
        await _clock.sleep(0.2)
        notify.assert_called_once()

    simulation.script = lambda _: NEVER
    simulation.run(hold())


def test_rest_delays_no_notice_of_a_moved_maximum(simulation: Simulation) -> None:
    async def hold() -> None:
        grant = await rest_after_stall(simulation, 1)
        grant.notices[Notice([grant], 2, notify := Mock())] = None
        Lease(grant, None).move_at_most(3)
        await _clock.sleep(1.01)
        notify.assert_called_once()

    simulation.run(hold())


def test_stall_does_not_discard_a_response_that_has_arrived(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.inspect("r")
    start, monotonic, proceed = (
        _connection.GrpcConnection._start,
        _clock.monotonic,
        threading.Event(),
    )
    monkeypatch.setattr(_connection, "_LATE_SECONDS", PATIENCE)

    async def start_and_stall(*arguments: Any) -> Any:
        call = await start(*arguments)
        monkeypatch.setattr(_clock, "monotonic", lambda: monotonic() + 10 * PATIENCE)
        # gRPC's thread gets its turn only after the loop has run its timers.
        asyncio.get_running_loop().call_later(0.05, proceed.set)
        return call

    cluster.script("Inspect", lambda _: proceed.wait(PATIENCE) and None)
    monkeypatch.setattr(_connection.GrpcConnection, "_start", start_and_stall)
    client.inspect("r")
    assert len(cluster.calls["Inspect"]) == 2


@pytest.mark.usefixtures("busy_loop", "renewer")
def test_renewal_after_a_stall_counts_from_its_request(
    cluster: FakeCluster, client: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fencepost._stall_renewer._THREADS", 1)
    cluster.script("Renew", lambda _: clock.advance(2))
    lease = client.hold("r").acquire()
    clock.advance(4)
    eventually(lambda: lease.remaining() == pytest.approx(27.9))


def test_ordinary_renewal_takes_over_when_the_stalls_have_ended(
    cluster: FakeCluster, client: Client, clock: Clock, renewer: StallRenewer
) -> None:
    cluster.script("Renew", hang, hang)
    lease = client.hold("r", ttl=3000).acquire()
    clock.advance(400)
    cluster.await_calls("Renew", 2)
    clock.advance(600)
    cluster.await_calls("Renew", 3)
    eventually(lambda: lease.remaining() == pytest.approx(29.9))
    _fork.gate.close()  # This ends the calls that hang.
    _fork.gate.open()


def test_older_response_does_not_shorten_a_lease(client: Client) -> None:
    with client.hold("r") as lease:
        lease._grant.extend(_clock.Instant(-5, -5), 30_000)
        assert lease.remaining() == pytest.approx(29.9)


@pytest.mark.usefixtures("busy_loop")
@pytest.mark.parametrize("problem", ["foreign", "down"])
def test_renewal_after_a_stall_accepts_only_a_node_of_the_cluster(
    cluster: FakeCluster, client: Client, clock: Clock, renewer: StallRenewer, problem: str
) -> None:
    lease = client.hold("r").acquire()
    first = cluster.calls["Acquire"][0].node
    if problem == "foreign":
        first.cluster_id = "b" * 32
    else:
        first.server.stop(None).wait()
    clock.advance(4)
    eventually(lambda: lease.remaining() == pytest.approx(29.9))
    assert any(call.node is not first for call in cluster.calls["Renew"])
    if problem == "foreign":
        first.cluster_id = "a" * 32


@pytest.mark.usefixtures("busy_loop", "renewer")
def test_fork_cancels_a_renewal_after_a_stall(
    cluster: FakeCluster, client: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_fork, "_CANCEL_SECONDS", PATIENCE)
    failures: list[object] = []
    monkeypatch.setattr(StallRenewer, "_report", lambda *report: failures.append(report))
    cluster.script("Renew", hang, hang)
    lease = client.hold("r", ttl=3000).acquire()
    clock.advance(400)
    cluster.await_calls("Renew", 2)
    assert _fork.gate._calls
    _fork.gate.close()
    try:
        assert lease.remaining() == pytest.approx(2599.9)
        assert len(cluster.calls["Renew"]) == 2
    finally:
        _fork.gate.open()
    eventually(lambda: lease.remaining() == pytest.approx(29.9))
    assert not failures


def test_series_of_forks_does_not_starve_a_blocking_call(monkeypatch: pytest.MonkeyPatch) -> None:
    gate, is_waiting, has_run = _fork.ForkGate(), threading.Event(), threading.Event()
    monkeypatch.setattr(_fork, "_FINISH_SECONDS", PATIENCE)
    monkeypatch.setattr(_fork, "_POLL_SECONDS", 0.2)
    monkeypatch.setattr(_fork, "Signal", lambda: is_waiting.set() or _threads.Signal())

    def call() -> None:
        with gate.blocking_call(cancel=lambda: None):
            has_run.set()

    gate.close()
    threading.Thread(target=call, daemon=True).start()
    assert is_waiting.wait(PATIENCE)
    gate.open()
    gate.close()
    try:
        assert has_run.is_set()
    finally:
        gate.open()


@pytest.mark.usefixtures("busy_loop")
def test_no_channel_opens_during_a_fork(
    client: Client, clock: Clock, renewer: StallRenewer, monkeypatch: pytest.MonkeyPatch
) -> None:
    lease = client.hold("r").acquire()
    opened_in_fork, is_waiting = [], threading.Event()

    def open_and_record(*arguments: Any) -> Any:
        opened_in_fork.append(bool(_fork.gate._forking_threads))
        return open_channel(*arguments)

    monkeypatch.setattr("fencepost._stall_renewer.open_channel", open_and_record)
    monkeypatch.setattr(_fork, "Signal", lambda: is_waiting.set() or _threads.Signal())
    _fork.gate.close()
    try:
        clock.advance(4)
        assert is_waiting.wait(PATIENCE)
        assert not opened_in_fork
    finally:
        _fork.gate.open()
    eventually(lambda: lease.remaining() == pytest.approx(29.9))


@pytest.mark.usefixtures("busy_loop")
def test_conflict_of_clusters_stops_the_renewals_after_a_stall(
    cluster: FakeCluster,
    client: Client,
    clock: Clock,
    renewer: StallRenewer,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("fencepost._stall_renewer._THREADS", 1)
    lease = client.hold("r").acquire()
    clock.advance(4)
    eventually(lambda: lease.remaining() == pytest.approx(29.9))
    renewer._calls.cluster.verified = False
    clock.advance(4)
    eventually(lambda: not renewer._running or len(cluster.calls["Renew"]) > 1)
    assert len(cluster.calls["Renew"]) == 1


@pytest.mark.usefixtures("busy_loop", "renewer")
def test_renewal_of_a_long_lease_leaves_a_frozen_node_in_time_for_a_short_one(
    cluster: FakeCluster, client: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fencepost._stall_renewer._THREADS", 1)
    timeouts: Queue[float] = Queue()
    cluster.script("Renew", lambda context: timeouts.put(context.time_remaining()))
    client.hold("long", ttl=3000).acquire()
    monkeypatch.setattr("fencepost._stall_renewer._STALL_SHARE", 1)
    clock.advance(400)
    client.hold("short", ttl=400).acquire()
    monkeypatch.setattr("fencepost._stall_renewer._STALL_SHARE", 0.1)
    clock.advance(1)
    assert timeouts.get(timeout=PATIENCE) < 200
    assert [item.resource for item in cluster.calls["Renew"][0].request.items] == ["long"]


@pytest.mark.usefixtures("busy_loop", "renewer")
def test_callback_without_a_thread_delays_no_renewal_after_a_stall(
    cluster: FakeCluster, client: Client, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr("fencepost._lease.require_real_threads", refuse)
    monkeypatch.setattr("fencepost._stall_renewer._THREADS", 1)
    cluster.script("Renew", {"outcomes": [{"unknown": {}}]})
    threads: Queue[str] = Queue()
    client.hold("r").acquire().on_lost(lambda _: threads.put(threading.current_thread().name))
    clock.advance(4)
    assert threads.get(timeout=PATIENCE) == "fencepost-log"
