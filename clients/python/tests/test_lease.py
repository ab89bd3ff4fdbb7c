import asyncio
import pickle
import threading
import time
from queue import Queue

import pytest
from fake_cluster import PATIENCE, eventually, fail, hang

from fencepost import LeaseLostError, _clock
from fencepost._lease import Grant
from fencepost.guard import Fence


def losses_of(lease):
    losses = Queue()
    lease.on_lost(losses.put)
    return losses


def assert_deadline(lease, clock, seconds):
    clock.seconds = seconds - 0.01
    lease.check()
    clock.seconds = seconds + 0.01
    with pytest.raises(LeaseLostError):
        lease.check()


def test_lease_counts_from_the_first_attempt(cluster, client, clock):
    cluster.script("Acquire", lambda call: clock.advance(5) or fail("UNAVAILABLE")(call))
    cluster.script("Renew", hang)
    assert_deadline(client.hold("r").acquire(), clock, 29.9)


def test_renewal_retries_every_error_and_counts_from_its_request(cluster, client, clock):
    cluster.script("Renew", fail("PERMISSION_DENIED"), lambda _: clock.advance(10), hang)
    lease = client.hold("r").acquire()
    clock.advance(10)
    cluster.await_calls("Renew", 3)
    assert_deadline(lease, clock, 39.9)
    assert {request.items[0].ttl_ms for request in cluster.requests("Renew")} == {0}


def test_suspend_is_noticed_while_a_renewal_hangs(cluster, client, clock):
    cluster.script("Renew", hang)
    losses = losses_of(client.hold("r", ttl=3000).acquire())
    clock.advance(1000)
    cluster.await_calls("Renew")
    clock.advance(2000)
    assert losses.get(timeout=PATIENCE).cause == "not_renewed"


def test_late_renewal_does_not_revive_a_lease(clock):
    grant = Grant(Fence(token=1, resource="r"), "me", _clock.now(), 30_000)
    clock.advance(29)
    sent = _clock.now()
    clock.advance(2)
    grant.extend(sent, 30_000)
    assert grant.loss()


@pytest.mark.parametrize(("step", "least"), [(3600, 3600), (-3600, 0)])
def test_without_boottime_the_faster_clock_counts(monkeypatch, step, least):
    monkeypatch.setattr(_clock, "_BOOTTIME", None)
    monkeypatch.setattr(_clock, "is_wall_clock_faked", lambda: False)
    monkeypatch.setattr(time, "time", lambda: 10_000)
    start = _clock.now()
    monkeypatch.setattr(time, "time", lambda: 10_000 + step)
    assert _clock.now().since(start) >= least


@pytest.mark.parametrize("outcome", ["ended", "unknown"])
def test_loss_is_reported_and_the_lock_is_still_released(cluster, client, clock, outcome):
    cluster.script("Renew", {"outcomes": [{outcome: {}}]})
    hold = client.hold("r")
    lease = hold.__enter__()
    losses = losses_of(lease)
    clock.advance(10)
    loss = losses.get(timeout=PATIENCE)
    assert str(pickle.loads(pickle.dumps(loss))) == str(loss)
    assert losses_of(lease).get(timeout=PATIENCE).cause == loss.cause
    with pytest.raises(LeaseLostError):
        hold.__exit__(None, None, None)
    assert cluster.calls["Release"]


def test_denied_resource_does_not_cost_the_other_leases(cluster, client, clock):
    denied, *others = [client.hold(name).acquire() for name in "abc"]
    cluster.denied.add("a")
    clock.advance(10)
    eventually(lambda: all(lease._grant.sent == _clock.now() for lease in others))
    clock.advance(20)
    for lease in others:
        lease.check()
    with pytest.raises(LeaseLostError, match="PERMISSION_DENIED"):
        denied.check()


def test_unexpected_error_does_not_strand_a_batch(client, clock, monkeypatch, caplog):
    leases = [client.hold(name).acquire() for name in "abc"]
    extend = Grant.extend

    def fail_once(*_):
        monkeypatch.setattr(Grant, "extend", extend)
        raise KeyError

    monkeypatch.setattr(Grant, "extend", fail_once)
    clock.advance(10)
    eventually(lambda: all(lease._grant.sent == _clock.now() for lease in leases))
    eventually(lambda: "KeyError" in caplog.text)


@pytest.mark.filterwarnings("ignore:.*get_event_loop_policy:DeprecationWarning")
def test_client_does_not_use_the_loop_of_the_application_policy(client, monkeypatch):
    monkeypatch.setattr(asyncio.get_event_loop_policy(), "new_event_loop", lambda: None)
    with client.hold("r") as lease:
        lease.check()


def test_signal_handler_can_close_the_client_during_a_check(client, monkeypatch):
    lease, now = client.hold("r").acquire(), _clock.now

    def interrupted():
        if threading.current_thread() is threading.main_thread():
            client.close()
        return now()

    monkeypatch.setattr(_clock, "now", interrupted)
    with pytest.raises(LeaseLostError, match="closed"):
        lease.check()


def test_loss_does_not_hide_an_error_of_the_block(client, clock):
    def work():
        clock.advance(60)
        raise KeyError

    with pytest.raises(KeyError), client.hold("r"):
        work()


def test_failed_release_is_no_error_and_ends_the_lease(cluster, client):
    cluster.script("Release", fail("PERMISSION_DENIED"))
    with client.hold("r") as lease:
        pass
    with pytest.raises(LeaseLostError, match="released"):
        lease.check()


def test_blocked_callback_delays_neither_renewals_nor_other_callbacks(cluster, client, clock):
    unblock = threading.Event()
    short = client.hold("short", ttl=1).acquire()
    short.on_lost(lambda _: unblock.wait())
    losses = losses_of(short)
    with client.hold("long"):
        clock.advance(10)
        losses.get(timeout=PATIENCE)
        cluster.await_calls("Renew")
    unblock.set()


def test_callback_runs_even_if_no_thread_can_start(client, clock, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    losses = losses_of(client.hold("r", ttl=1).acquire())
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        clock.advance(10)
        assert isinstance(losses.get(timeout=PATIENCE), LeaseLostError)


def test_many_leases_are_renewed_in_batches(cluster, client, clock):
    for n in range(401):
        client.hold(f"r{n}").acquire()
    clock.advance(10)
    eventually(lambda: sorted(len(r.items) for r in cluster.requests("Renew")) == [1, 400])
    assert threading.active_count() < 200


def test_async_block_learns_of_a_loss_in_its_loop(client, clock):
    async def work():
        lost = asyncio.Future()
        async with client.hold("released") as lease:
            lease.on_lost(lost.set_result)
        async with client.hold("r") as lease:
            lease.on_lost(lambda _: lost.set_result(threading.current_thread()))
            clock.advance(60)
            assert await asyncio.wait_for(lost, PATIENCE) is threading.current_thread()

    with pytest.raises(LeaseLostError):
        asyncio.run(work())
