"""A lease, its loss, and the callbacks of its holder."""

import asyncio
import copy
import gc
import json
import pickle
import threading
import time
from contextvars import ContextVar
from queue import Queue

import pytest
from helpers import PATIENCE, eventually, is_held

from fencepost import Client, LeaseLostError, NotAcquiredError


def losses_of(lease):
    losses = Queue()
    lease.on_lost(losses.put)
    return losses


def cause_of(function):
    with pytest.raises(LeaseLostError) as caught:
        function()
    loss = caught.value
    for same in (pickle.loads(pickle.dumps(loss)), copy.copy(loss)):
        assert (str(same), vars(same)) == (str(loss), vars(loss))
    # Celery makes an error again from its `args`.
    assert loss.args == (loss.resource, loss.reason)
    assert str(loss).endswith(f" is lost: {loss.reason}")
    assert LeaseLostError(*loss.args).is_temporary == loss.is_temporary
    assert loss.is_temporary == (loss.cause != "closed")
    return loss.cause


def test_error_that_is_made_from_a_text_has_an_unknown_cause() -> None:
    loss = LeaseLostError(resource="r", reason="it broke")
    assert (loss.cause, loss.reason) == ("unknown", "it broke")
    assert str(loss) == "the lease of r is lost: it broke"


def test_loss_has_the_cause_of_the_client(memory, client):
    with client.hold("released") as released, client.hold("detached") as detached:
        detached.detach(keep=60)
    assert cause_of(released.check) == cause_of(detached.check) == "released"

    short, limited, kept = (client.hold(f"r{ttl}", ttl=ttl).acquire() for ttl in (1, 600, 900))
    limited.move_at_most(0)
    assert cause_of(limited.check) == "maximum_hold"
    memory.set_available(False)
    assert losses_of(short).get(timeout=PATIENCE).cause == cause_of(short.check) == "not_renewed"
    memory.set_available(True)
    assert cause_of(pickle.loads(pickle.dumps(kept)).check) == "failed"
    client.close()
    assert cause_of(kept.check) == "closed"


@pytest.mark.parametrize("reason", ["superseded", "released", "revoked"])
def test_loss_has_the_cause_of_the_cluster(memory, client, observer, reason):
    hold = client.hold("r", owner="job", ttl=6)
    losses = losses_of(lease := hold.acquire())
    ticket = observer.ticket_of("r", "job")
    if reason == "superseded":
        observer.resume(ticket).acquire()
    elif reason == "released":
        observer.release_ticket(ticket)
    else:
        memory.revoke("r")
    assert losses.get(timeout=PATIENCE).cause == reason
    assert cause_of(lease.check) == cause_of(hold.release) == reason
    hold.release()  # Only the first release reports it.
    assert losses_of(lease).get(timeout=PATIENCE).cause == reason


def test_loss_that_only_the_release_finds_replaces_a_success(client, observer):
    def job():
        with client.hold("r", owner="job", ttl=600):
            observer.resume(observer.ticket_of("r", "job")).acquire()
            raise SystemExit(0)

    assert cause_of(job) == "superseded"


def test_failed_release_is_no_error_and_continues(memory, client):
    with client.hold("r", ttl=600, timeout=0.1) as lease:
        memory.set_available(False)
    assert cause_of(lease.check) == "released"
    memory.set_available(True)
    eventually(lambda: not is_held(client))


def test_any_thread_releases_once(client, background):
    hold = client.hold("r")
    hold.release()  # It has no lock yet.
    hold.acquire()
    for release in [background(hold.release) for _ in range(8)]:
        release.result(PATIENCE)
    assert not is_held(client)


def test_blocked_callback_delays_no_other(memory, client):
    unblock = threading.Event()
    lease = client.hold("r").acquire()
    lease.on_lost(lambda _: unblock.wait())
    losses = losses_of(lease)
    memory.revoke("r")
    losses.get(timeout=PATIENCE)
    unblock.set()


def test_callback_runs_even_if_no_thread_can_start(memory, client, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    losses = losses_of(client.hold("r").acquire())
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        memory.revoke("r")
        assert isinstance(losses.get(timeout=PATIENCE), LeaseLostError)


def test_async_block_learns_of_a_loss_in_its_loop_and_context(memory, client):
    span = ContextVar("span")

    async def work():
        span.set("request")
        lost = asyncio.Future()
        async with client.hold("released") as lease:
            lease.on_lost(lost.set_result)
        async with client.hold("r") as lease:
            lease.on_lost(lambda _: lost.set_result((threading.current_thread(), span.get())))
            memory.revoke("r")
            seen.append(await asyncio.wait_for(lost, PATIENCE))

    seen = []
    with pytest.raises(LeaseLostError):
        asyncio.run(work())
    assert seen == [(threading.current_thread(), "request")]


def test_lost_group_notifies_once_and_keeps_its_other_leases(memory, client):
    async def hold():
        async with client.hold_all(["🔒", "\uff5e", "a"] * 30) as group:
            assert list(group) == ["a", "\uff5e", "🔒"]
            group.on_lost(losses.append)
            group["a"].on_lost(losses.append)
            memory.revoke("🔒")
            memory.revoke("\uff5e")
            await asyncio.to_thread(eventually, lambda: losses)
            assert cause_of(group.check) == "revoked"
            assert group.remaining() == 0 < group["a"].remaining()

    losses = []
    with pytest.raises(LeaseLostError):
        asyncio.run(hold())
    assert len(losses) == 1
    assert not is_held(client, "a")


def test_group_that_loses_a_lock_while_it_waits_is_not_acquired(memory, client, background):
    memory.occupy("b")
    waiting = background(client.hold_all(["a", "b"], wait=PATIENCE).acquire)
    eventually(lambda: client.inspect("b").waiters == 1)
    memory.revoke("a")
    assert isinstance(error := waiting.exception(PATIENCE), NotAcquiredError)
    assert error.resource == "a"


def test_lock_outlasts_its_unreachable_client_until_its_maximum(memory, observer):
    token = memory.client().hold("r", ttl=1, at_most=3).acquire().token
    gc.collect()
    time.sleep(1.5)
    assert observer.inspect("r").token == token
    eventually(lambda: not is_held(observer))


def test_client_forgets_locks_that_were_lost_and_never_released(client):
    for n in range(2000):
        client.hold(f"r{n}").acquire().move_at_most(0)
    assert len(client._runtime.started()[1]._open) < 600


def test_leases_can_be_copied_and_logged(client):
    with client.hold_all(["a"]) as group:
        lease = group["a"]
        assert copy.copy(lease) is copy.deepcopy(group)["a"] is lease
        assert json.dumps([lease, group], default=str).count(str(lease.token)) == 2
        sent = pickle.loads(pickle.dumps(group))
        assert (sent["a"].headers(), sent["a"].holder) == (lease.headers(), lease.holder)
        with pytest.raises(LeaseLostError, match="copy"):
            sent.check()
    with pytest.raises(TypeError, match="cannot be pickled"):
        pickle.dumps(Client())
