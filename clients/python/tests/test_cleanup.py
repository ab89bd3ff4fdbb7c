"""Withdrawals, releases and last renewals, and the limits of a hold."""

import asyncio
import gc
import threading
import time
from contextlib import ExitStack, suppress

import pytest
from fake_cluster import PATIENCE, TOKEN, eventually, fail, granted, hang

from fencepost import (
    CallFailedError,
    Client,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _cleanup,
    _loss,
    _operation,
)


class Outage:
    """Fails the calls of a method until it ends."""

    def __init__(self, cluster, method):
        self.answered = []
        self.has_ended = False
        cluster.script(method, *[self._step] * 100_000)

    def _step(self, context):
        if not self.has_ended:
            fail("UNAVAILABLE")(context)
        self.answered.append(time.monotonic())


@pytest.fixture
def impatient(client, cluster, monkeypatch):
    """The client, whose callers wait only briefly for a cleanup."""
    monkeypatch.setattr(client._runtime, "timeout", 0.01)
    yield client
    cluster.steps.clear()


def test_one_release_is_retried_for_all_until_the_outage_ends(cluster, impatient):
    outage = Outage(cluster, "Release")
    for n in range(20):
        with impatient.hold(f"r{n}"):
            pass
    eventually(lambda: len(set(cluster.resources("Release"))) == 20)
    first = len(cluster.calls["Release"]) + 1
    cluster.await_calls("Release", first + 4)
    retries = cluster.calls["Release"][first:]
    assert retries[3].time - retries[0].time >= 0.06
    outage.has_ended = True
    eventually(lambda: len(outage.answered) == 20)


def test_full_queue_gives_up_what_expires_first(cluster, impatient, monkeypatch, caplog):
    monkeypatch.setattr(_cleanup, "_FAILED_MAX", 2)
    Outage(cluster, "Release")
    for resource, ttl in [("long", 900), ("short", 300), ("longer", 999)]:
        with impatient.hold(resource, ttl=ttl):
            pass
    eventually(lambda: "short may stay locked" in caplog.text)
    assert "long" not in caplog.text


def test_cleanup_warns_and_ends_with_the_ttl(cluster, monkeypatch, caplog):
    monkeypatch.setattr(_cleanup, "_SWEEP_INTERVAL", 0.01)
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        with client.hold("job", ttl=1):
            (worker,) = client._runtime._workers.values()
            worker.services.calls.timeout = 0.05
            Outage(cluster, "Release")
        eventually(lambda: "job may stay locked" in caplog.text)
    assert "job may still be locked" in caplog.text


def test_unreachable_client_finishes_its_cleanup(cluster, monkeypatch):
    monkeypatch.setattr(_cleanup, "_CLOSE_SECONDS_MIN", 0)
    outage = Outage(cluster, "Release")
    client = Client(cluster.endpoints, timeout=PATIENCE)
    with client.hold("r", ttl=600):
        (worker,) = client._runtime._workers.values()
        client._runtime.timeout = worker.services.calls.timeout = 0.01
    del client
    gc.collect()
    eventually(worker.closing.is_done)
    cluster.await_calls("Release", len(cluster.calls["Release"]) + 3)
    outage.has_ended = True
    eventually(worker.finished.is_done)
    assert outage.answered


def test_failed_hold_that_knows_its_token_waits_for_the_release(cluster, client):
    released = threading.Event()
    cluster.script("Acquire", granted(replayed=True))
    cluster.script("Renew", fail("PERMISSION_DENIED", effect="none"))
    cluster.script("Release", lambda _: time.sleep(0.1) or released.set())
    with pytest.raises(CallFailedError) as raised, client.hold("r"):
        pass
    assert released.is_set()
    assert raised.value.can_have_had_effect


@pytest.mark.parametrize("first", ["none", "unknown"])
def test_only_a_request_that_can_have_had_an_effect_is_withdrawn(cluster, client, first):
    steps = fail("UNAVAILABLE", effect=first), fail("PERMISSION_DENIED", effect="none")
    cluster.script("Acquire", *steps)
    with pytest.raises(CallFailedError) as raised, client.hold("r"):
        pass
    client.close()
    assert raised.value.can_have_had_effect == bool(cluster.calls["Withdraw"]) == (first != "none")


@pytest.mark.parametrize("method", ["Acquire", "Release"])
def test_cancelled_task_does_not_wait_for_a_silent_node(cluster, client, monkeypatch, method):
    monkeypatch.setattr(_operation, "CANCELLED_SECONDS", 0.05)
    proceed = threading.Event()
    cluster.script("Acquire", hang if method == "Acquire" else None)
    for cleanup in ("Withdraw", "Release"):
        cluster.script(cleanup, lambda _: proceed.wait(PATIENCE) and None)

    async def work(inside):
        async with client.hold("r"):
            inside.set()
            await asyncio.Future()

    async def cancel():
        task = asyncio.create_task(work(inside := asyncio.Event()))
        await asyncio.to_thread(cluster.await_calls, "Acquire")
        if method == "Release":
            await inside.wait()
        task.cancel()
        assert (await asyncio.wait([task], timeout=PATIENCE / 4))[0]

    asyncio.run(cancel())
    proceed.set()


@pytest.mark.parametrize("end", ["interrupt", "loss", "close"])
def test_kept_minimum_outlasts_every_end(cluster, client, clock, end):
    hold = client.hold("r", ttl=1, at_least=600, keep_after_failure=True)
    with suppress(KeyboardInterrupt, LeaseLostError), hold as lease:
        clock.advance(100)
        if end == "interrupt":
            raise KeyboardInterrupt
        client.close() if end == "close" else lease._grant.end(_loss.SUPERSEDED)
    assert cluster.requests("Acquire")[0].ttl_ms == 600_000
    assert [(r.items[0].token, r.items[0].ttl_ms) for r in cluster.requests("Renew")] == [
        (TOKEN, 500_000)
    ]
    assert not cluster.calls["Release"]


def test_each_attempt_computes_the_rest_of_the_minimum(cluster, client, clock):
    def fail_after(seconds):
        return lambda call: clock.advance(seconds) or fail("UNAVAILABLE")(call)

    cluster.script("Renew", fail_after(599.95), fail_after(1))
    with client.hold("r", at_least=600):
        pass
    assert [request.items[0].ttl_ms for request in cluster.requests("Renew")] == [600_000, 100]
    assert cluster.calls["Release"]


def test_hold_that_fails_has_no_minimum(cluster, client):
    cluster.script("Acquire", None, {"held": {"holder": "x"}})
    with pytest.raises(NotAcquiredError), client.hold_all(["a", "b"], at_least=600):
        pass
    assert cluster.resources("Release") == ["a"]


def test_maximum_notifies_and_then_releases_running_work(cluster, client, clock):
    notified = []
    with ExitStack() as stack:
        stack.enter_context(pytest.raises(LeaseLostError, match="maximum of 5 s"))
        group = stack.enter_context(client.hold_all(["a", "b"], at_most=5))
        group["a"]._grant.listen(lambda _: notified.append(time.monotonic()))
        clock.advance(5)
        cluster.await_calls("Release", 2)
    assert cluster.calls["Release"][0].time - notified[0] >= 0.09


@pytest.mark.parametrize(
    ("field", "limits"),
    [
        *[("at_least", {"at_least": value}) for value in (0, 86_401, "1")],
        ("at_most", {"at_most": 0}),
        ("at_most", {"at_least": 2, "at_most": 1}),
    ],
)
def test_invalid_limit_names_its_field(field, limits):
    for make in (Client().hold, Client().elect, Client().locked):
        with pytest.raises(InvalidArgumentError) as raised:
            make("r", **limits)
        assert raised.value.field == field
