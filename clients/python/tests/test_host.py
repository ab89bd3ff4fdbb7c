"""What happens inside an application: finalizers, log handlers, bursts and lack of memory."""

import asyncio
import copy
import json
import logging
import pickle
import subprocess
import sys
import threading
import time
import types
from contextlib import closing
from queue import Queue
from unittest.mock import AsyncMock

import grpc
import pytest
from fake_cluster import PATIENCE, TOKEN, eventually, fail, hang

from fencepost import (
    CallFailedError,
    Client,
    ClientClosedError,
    FencepostError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
    _budget,
    _clock,
    _connection,
    _fork,
    _loop,
    _runtime,
    _threads,
    _window,
)
from fencepost._lease import Grant
from fencepost.guard import Fence, RowNotFoundError, StaleTokenError
from fencepost.v1.issuer_pb2 import InspectRequest
from fencepost.v1.issuer_pb2_grpc import IssuerStub


def once(monkeypatch, owner, name, action):
    """Runs `action` at the next call of a method in a thread of the client or of gRPC."""
    original, turn = getattr(owner, name), threading.Lock()

    def method(*arguments):
        thread = threading.current_thread()
        is_other = thread is not threading.main_thread() and "Executor" not in thread.name
        if is_other and turn.acquire(False):
            action()
        return original(*arguments)

    monkeypatch.setattr(owner, name, method)


def run_out_of_memory(*_):
    raise MemoryError


@pytest.mark.parametrize(
    "place",
    [(_loop.Loop, "select"), (_fork.gate, "_remove"), (threading.Thread, "run")],
    ids=["client", "gRPC", "start of gRPC's thread"],
)
def test_finalizer_in_a_thread_of_the_client_ends_a_hold(cluster, client, monkeypatch, place):
    monkeypatch.setattr(_connection, "_IDLE_SECONDS", 0)
    hold, results = client.hold("r"), Queue()
    hold.__enter__()

    def finalize():
        hold.__exit__(None, None, None)
        try:
            client.inspect("r")
        except FencepostError as error:
            results.put(error)

    cluster.script("Inspect", lambda _: time.sleep(0.1))
    once(monkeypatch, *place, finalize)
    # An earlier thread of gRPC may serve the first calls.
    eventually(lambda: client.inspect("r") and not results.empty())
    assert "finalizer" in str(results.get(timeout=PATIENCE / 4))
    cluster.await_calls("Release")


def test_callback_of_another_grpc_channel_can_use_the_client(cluster, client):
    results, proceed = Queue(), threading.Event()
    cluster.script("Inspect", lambda _: proceed.wait(PATIENCE) and None)
    with grpc.insecure_channel(cluster.endpoints[0]) as channel:
        call = IssuerStub(channel).Inspect.future(InspectRequest())
        call.add_done_callback(lambda _: results.put(client.inspect("r")))
        proceed.set()
        assert results.get(timeout=PATIENCE).token is None


def test_request_stream_of_another_grpc_channel_can_use_the_client(cluster, client):
    results = Queue()

    def requests():
        try:
            with client.hold("r") as lease:
                results.put(lease.token)
        except FencepostError as error:
            results.put(error)
        yield b""

    # The server must keep the stream open until gRPC has asked for the first request.
    proceed = threading.Event()
    cluster.script("Inspect", lambda _: proceed.wait(PATIENCE) and None)
    with grpc.insecure_channel(cluster.endpoints[0]) as channel:
        call = channel.stream_unary("/fencepost.v1.Issuer/Inspect").future(requests())
        result = results.get(timeout=PATIENCE)
        proceed.set()
        call.cancel()
    assert result == TOKEN


def test_thread_cannot_wait_while_another_waits_for_its_start():
    results = []
    thread = threading.Thread(target=lambda: results.append(_threads.can_wait()))
    report = thread._started.set
    thread._started.set = lambda: results.append(_threads.can_wait()) or report()
    thread.start()
    thread.join(PATIENCE)
    assert results == [False, True]


def test_block_that_ends_with_the_interpreter_does_not_wait(cluster, client, monkeypatch):
    proceed = threading.Event()
    cluster.script("Release", lambda _: proceed.wait(PATIENCE) and None)
    started = time.monotonic()
    with monkeypatch.context() as patch, client.hold("r"):
        patch.setattr(sys, "is_finalizing", lambda: True)
    proceed.set()
    assert time.monotonic() - started < PATIENCE / 2


def test_log_handler_can_block_and_use_the_client(cluster, client, clock):
    entered, proceed = threading.Event(), threading.Event()

    class Handler(logging.Handler):
        def emit(self, record):
            with client.hold("log"):
                entered.set()
            proceed.wait(PATIENCE)

    logging.getLogger("fencepost").addHandler(handler := Handler())
    try:
        with client.hold("kept"):
            cluster.script("Release", fail("PERMISSION_DENIED"))
            with client.hold("r"):
                pass
            assert entered.wait(PATIENCE / 2)
            clock.advance(10)
            cluster.await_calls("Renew")
    finally:
        proceed.set()
        logging.getLogger("fencepost").removeHandler(handler)


@pytest.mark.parametrize(
    "place",
    [(_loop.Loop, "select"), (_loop.Loop, "call_at"), (Grant, "remaining")],
    ids=lambda place: place[1],
)
def test_renewals_survive_a_memory_error(client, clock, monkeypatch, place):
    with client.hold("r") as lease:
        once(monkeypatch, *place, run_out_of_memory)
        clock.advance(10)
        eventually(lambda: lease._grant.sent == _clock.now())


def test_thread_that_cannot_continue_reports_its_leases(client, monkeypatch):
    monkeypatch.setattr(_runtime, "_FAILURE_PAUSE", 0)
    losses = Queue()
    client.hold("r").acquire().on_lost(losses.put)
    monkeypatch.setattr(_loop.Loop, "select", run_out_of_memory)
    assert losses.get(timeout=PATIENCE).cause == "failed"
    with pytest.raises(CallFailedError, match="has failed"):
        client.inspect("r")


def test_call_survives_the_death_of_the_thread_of_grpc(cluster, monkeypatch):
    monkeypatch.undo()  # Attempts have their real timeouts.
    monkeypatch.setattr(_connection, "_LATE_SECONDS", 0)
    monkeypatch.setattr(threading, "excepthook", lambda _: None)
    monkeypatch.setattr(_connection, "gate", _fork.ForkGate())
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        client.inspect("r")
        once(monkeypatch, sys.modules["grpc._channel"], "_handle_event", run_out_of_memory)
        client.inspect("r")
    assert len(cluster.calls["Inspect"]) >= 3


def test_client_starts_once_threads_can(client, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        with pytest.raises(CallFailedError, match="cannot start"):
            client.inspect("r")
    client.inspect("r")


def test_loop_wakes_up_after_the_shortest_timeouts(background):
    def spin():
        with closing(_loop.Loop()) as loop:
            for n in range(5000):
                loop._write_to_self()
                for _ in range(2):
                    loop.select(n % 2 * 1e-6)

    background(spin).result(PATIENCE)


@pytest.mark.parametrize("wake", [lambda _: None, asyncio.BaseEventLoop._write_to_self])
def test_asyncio_that_does_not_wake_the_loop_is_refused(client, monkeypatch, wake):
    monkeypatch.setattr(_loop.Loop, "_write_to_self", wake)
    with pytest.raises(CallFailedError, match="version of asyncio"):
        client._runtime._start_worker()


def test_green_threads_are_refused(client, monkeypatch):
    monkey = types.SimpleNamespace(is_module_patched=lambda name: name == "threading")
    monkeypatch.setitem(sys.modules, "gevent.monkey", monkey)
    with pytest.raises(FencepostError, match=r"gevent_hold\.py.*JSON API"), client.hold("r"):
        pass


def test_timeouts_work_while_time_is_frozen(cluster, client, monkeypatch):
    cluster.script("Inspect", fail("UNAVAILABLE"))
    monkeypatch.setattr(time, "time", lambda: 0.0)
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    client.inspect("r")


def test_mock_of_sleep_does_not_reach_the_client(cluster, client, monkeypatch):
    monkeypatch.setattr(asyncio, "sleep", sleep := AsyncMock(side_effect=AssertionError))
    cluster.script("Acquire", fail("UNAVAILABLE"))
    with client.hold("r", at_most=600):
        client.inspect("r")
    sleep.assert_not_called()


def test_renewal_passes_a_burst(cluster, clock, monkeypatch):
    monkeypatch.setattr(_window, "NEAR_LIMIT", 2)
    monkeypatch.setattr(_window, "_PERSIST_SECONDS", PATIENCE)
    proceed = threading.Event()
    cluster.script("Inspect", *[lambda _: proceed.wait(PATIENCE) and None] * 20)

    async def burst(client):
        calls = asyncio.gather(*(client.ainspect("r") for _ in range(20)))
        await asyncio.to_thread(cluster.await_calls, "Inspect", 2)
        clock.advance(10)
        await asyncio.to_thread(cluster.await_calls, "Renew")
        assert len(cluster.calls["Inspect"]) == 2
        proceed.set()
        await calls

    with Client(cluster.endpoints, timeout=PATIENCE) as client, client.hold("r"):
        asyncio.run(burst(client))


@pytest.mark.parametrize("is_answered", [True, False])
def test_time_in_the_queue_counts_only_without_answers(monkeypatch, is_answered):
    monkeypatch.setattr(_window, "NEAR_LIMIT", 1)
    now = [0]
    monkeypatch.setattr(_clock, "monotonic", lambda: now[0])

    async def queue():
        window, lane = _window.Window(), _window.Lane.NEW
        first = await window.enter(lane, _budget.Budget(10))
        second = asyncio.create_task(window.enter(lane, _budget.Budget(10)))
        await asyncio.sleep(0)
        now[0] = 11
        if is_answered:
            first.complete(11, is_congested=False)
        first.free()
        return await second is not None

    assert asyncio.run(queue()) == is_answered


def test_silent_connection_is_replaced(cluster, monkeypatch):
    monkeypatch.undo()
    peers = []
    cluster.script("Inspect", lambda call: peers.append(call.peer()) or hang(call))
    cluster.script("Inspect", lambda call: peers.append(call.peer()))
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        client.inspect("r")
    assert peers[0] != peers[1]


@pytest.mark.parametrize(
    "error",
    [
        CallFailedError("down", 14, False),
        ClientClosedError("closed"),
        HoldCancelledError("cancelled"),
        InvalidArgumentError("ttl", "too short"),
        LeaseLostError("r", "it expired"),
        LeaseLostError("r", "it expired", cause="expired"),
        NotAcquiredError("r", None, message="r has no free slot"),
        RowNotFoundError("no row"),
        StaleTokenError(TOKEN, TOKEN + 2),
    ],
    ids=repr,
)
def test_error_can_be_copied(error):
    for same in (pickle.loads(pickle.dumps(error)), copy.copy(error), copy.deepcopy(error)):
        assert (type(same), str(same), vars(same)) == (type(error), str(error), vars(error))


def test_failed_call_has_only_its_message_in_args():
    assert CallFailedError("down", 14, False).args == ("down",)


def test_leases_can_be_copied_and_logged(client):
    with client.hold_all(["a"]) as group:
        lease = group["a"]
        assert copy.copy(lease) is copy.deepcopy(group)["a"] is lease
        assert json.dumps([lease, group], default=str).count(str(TOKEN)) == 2
        sent = pickle.loads(pickle.dumps(group))
        assert (sent["a"].headers(), sent["a"].holder) == (lease.headers(), lease.holder)
        with pytest.raises(LeaseLostError, match="copy"):
            sent.check()
        assert pickle.loads(pickle.dumps(lease._grant.fence)) == Fence(
            token=TOKEN, resource="a", issuer="test"
        )
    with pytest.raises(TypeError, match="cannot be pickled"):
        pickle.dumps(Client())


def test_unusable_protobuf_names_the_remedy():
    code = (
        f"import sys; sys.path = {sys.path};"
        " sys.modules['google.protobuf.internal.builder'] = None; from fencepost import Client"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, timeout=PATIENCE)
    assert b"run `pip check`" in result.stderr.splitlines()[-1]
