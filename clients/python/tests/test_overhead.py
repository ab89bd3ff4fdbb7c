"""Work that the client does once, and not for each hold."""

import asyncio
import gc
import getpass
import inspect
import os
import threading
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing
from importlib import import_module
from typing import Any
from unittest.mock import Mock

import pytest
from fake_cluster import PATIENCE, FakeCluster, eventually, hang

from fencepost import (
    Client,
    HoldCancelledError,
    _acceptance,
    _connection,
    _fork,
    _loop,
    _settings,
    _threads,
    _window,
)

Background = Callable[..., Future[Any]]


def spy(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> Mock:
    mock = Mock(wraps=getattr(owner, name))
    monkeypatch.setattr(owner, name, mock)
    return mock


def await_callback(_: object) -> None:
    """Delays a response until the client has attached its callback to the call."""
    with _fork.gate._changed:
        pass


def test_consecutive_calls_share_the_thread_of_grpc_which_ends_with_the_client(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_connection, "_IDLE_SECONDS", 2 * PATIENCE)
    grpc_channel, threads = import_module("grpc._channel"), set()
    handle_event = grpc_channel._handle_event

    def record(*arguments: object) -> object:
        threads.add(threading.current_thread())
        return handle_event(*arguments)

    cluster.script("Inspect", *[await_callback] * 3)
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        client.inspect("r")
        monkeypatch.setattr(grpc_channel, "_handle_event", record)
        client.inspect("r")
        client.inspect("r")
    (thread,) = threads
    eventually(lambda: not thread.is_alive())


def test_idle_thread_of_grpc_delays_no_open_call(
    cluster: FakeCluster, client: Client, background: Background, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_connection, "_IDLE_SECONDS", 2 * PATIENCE)
    proceed = threading.Event()
    cluster.script("Inspect", lambda _: proceed.wait(PATIENCE) and None, await_callback)
    slow = background(client.inspect, "slow")
    cluster.await_calls("Inspect")
    client.inspect("fast")
    proceed.set()
    assert slow.result(PATIENCE / 2).token is None


def test_fork_waits_until_the_thread_of_grpc_is_no_longer_kept(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_connection, "_IDLE_SECONDS", 2 * PATIENCE)
    monkeypatch.setattr(_connection, "gate", gate := _fork.ForkGate())
    monkeypatch.setattr(_fork, "gate", gate)
    monkeypatch.setattr(_fork, "_FINISH_SECONDS", 2 * PATIENCE)
    cluster.script("Inspect", await_callback)
    fork = threading.Thread(target=gate.close, daemon=True)
    with Client(cluster.endpoints[:1], timeout=PATIENCE) as client:
        client.inspect("r")
        fork.start()
        eventually(lambda: gate._forking_threads)
        fork.join(0.05)
        assert fork.is_alive()
    fork.join(PATIENCE)
    assert not fork.is_alive()


@pytest.mark.parametrize("is_answered", [True, False])
def test_waiting_hold_leaves_the_calls_in_progress_once(
    cluster: FakeCluster, background: Background, monkeypatch: pytest.MonkeyPatch, is_answered: bool
) -> None:
    monkeypatch.setattr(_window, "NEAR_LIMIT", 1)
    monkeypatch.setattr(_acceptance, "_ACCEPT_SECONDS_MAX", 2 * PATIENCE if is_answered else 0)
    cluster.script("Acquire", None if is_answered else hang)
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        entered = background((hold := client.elect("r")).acquire)
        cluster.await_calls("Acquire")
        background(client.inspect, "r").result(PATIENCE / 2)
        if is_answered:
            entered.result(PATIENCE)
            hold.release()
        (worker,) = client._runtime._workers.values()
    assert not any(worker.services.calls.window._permits)


def test_timer_passes_the_starts_of_a_large_batch() -> None:
    started: list[None] = []
    with closing(_loop.Loop()) as loop:
        for _ in range(1000):
            loop.call_paced(lambda: started.append(None))
        loop.call_paced(loop.stop, goes_first=True)
        loop.run_forever()
        assert not started
        loop.call_later(0, loop.stop)
        loop.run_forever()
        assert 0 < len(started) < 100
        loop.call_paced(loop.stop)
        loop.run_forever()
    assert len(started) == 1000


def test_scheduled_job_and_cancellation_pass_the_starts_of_a_batch(
    client: Client, background: Background, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start_only_jobs(loop: _loop.Loop, callback: Callable[[], object], goes_first: bool) -> None:
        if goes_first:
            loop.call_soon_threadsafe(callback)
        else:
            held_back.append(callback)

    async def give_up() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.hold("r").aacquire(), 0.01)

    held_back: list[object] = []
    monkeypatch.setattr(_loop.Loop, "call_paced", start_only_jobs)
    hold = client.hold("r")
    cancelled = background(hold.acquire)
    eventually(lambda: held_back)
    hold.cancel()
    assert isinstance(cancelled.exception(PATIENCE), HoldCancelledError)
    background(asyncio.run, give_up()).result(PATIENCE)
    background(client.hold("job", at_least=30, keep_after_failure=True).acquire).result(PATIENCE)
    assert len(held_back) == 2


def wake_in_one_iteration(loop: _loop.Loop, futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        loop.call_soon(_loop.wake, future)
    loop.call_soon(loop.stop)
    loop.run_forever()


@pytest.mark.parametrize("then", [lambda loop: loop.select(0), _loop.Loop.close])
def test_one_iteration_wakes_each_loop_once(
    monkeypatch: pytest.MonkeyPatch, then: Callable[[_loop.Loop], object]
) -> None:
    with (
        closing(_loop.Loop()) as own,
        closing(asyncio.new_event_loop()) as first,
        closing(asyncio.new_event_loop()) as second,
    ):
        wakeups = spy(monkeypatch, first, "call_soon_threadsafe")
        cancelled, *futures = [loop.create_future() for loop in (first, second, first, first)]
        cancelled.cancel()
        wake_in_one_iteration(own, [cancelled, *futures])
        then(own)
        for future in futures:
            future.get_loop().run_until_complete(asyncio.wait_for(future, PATIENCE))
    assert wakeups.call_count == 1


@pytest.mark.parametrize("error", [RuntimeError, OSError])
def test_closed_or_broken_loop_does_not_affect_the_others(
    monkeypatch: pytest.MonkeyPatch, error: type[Exception]
) -> None:
    with (
        closing(_loop.Loop()) as own,
        closing(asyncio.new_event_loop()) as broken,
        closing(asyncio.new_event_loop()) as other,
    ):
        spy(monkeypatch, broken, "call_soon_threadsafe").side_effect = error
        wake_in_one_iteration(own, [broken.create_future(), future := other.create_future()])
        own.select(0)
        other.run_until_complete(asyncio.wait_for(future, PATIENCE))


def test_task_is_woken_after_a_memory_error(
    cluster: FakeCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits = threading.Event()
    cluster.script("Inspect", lambda _: waits.wait(PATIENCE) and None)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        task = asyncio.create_task(client.ainspect("r"))
        wakeups = spy(monkeypatch, loop, "call_soon_threadsafe")

        def fail_once(*_: object) -> None:
            wakeups.side_effect = None
            raise MemoryError

        wakeups.side_effect = fail_once
        loop.call_soon(waits.set)
        await asyncio.wait_for(task, PATIENCE)
        assert wakeups.call_count == 2

    asyncio.run(main())


def test_stack_of_a_thread_is_inspected_once(
    background: Background, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspections = spy(monkeypatch, inspect, "currentframe")
    assert _threads.can_wait()
    assert background(lambda: _threads.can_wait() and _threads.can_wait()).result(PATIENCE)
    assert inspections.call_count == 1


def test_user_is_looked_up_once_in_each_process(monkeypatch: pytest.MonkeyPatch) -> None:
    lookups = spy(monkeypatch, getpass, "getuser")
    _settings._process_name.cache_clear()
    assert _settings.unique_holder(None) != _settings.unique_holder(None)
    assert lookups.call_count == 1
    monkeypatch.setattr(os, "getpid", lambda: 7)
    assert _settings.unique_holder(None).split(":")[-2] == "7"


def test_healthy_hold_frees_its_attempts_without_the_garbage_collector(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    start, attempts = _connection.GrpcConnection._start, []

    def record(*arguments: Any) -> Any:
        attempts.append(weakref.ref(arguments[-1]))
        return start(*arguments)

    client.inspect("r")
    monkeypatch.setattr(_connection.GrpcConnection, "_start", record)
    gc.disable()
    try:
        with client.hold("r", wait=PATIENCE):
            pass
        assert len(attempts) >= 2
        eventually(lambda: not any(attempt() for attempt in attempts))
    finally:
        gc.enable()


@pytest.fixture
def loop() -> Iterator[_loop.Loop]:
    with closing(_loop.Loop()) as loop:
        loop.call_later(PATIENCE, loop.stop)
        yield loop


@pytest.mark.parametrize("ended", [0, 1])
def test_wait_for_either_future_leaves_the_other_as_it_was(loop: _loop.Loop, ended: int) -> None:
    futures = [loop.create_future(), loop.create_future()]
    waiting = loop.create_task(_loop.await_either(*futures))
    loop.call_soon(futures.pop(ended).set_result, None)
    loop.run_until_complete(waiting)
    assert not futures[0].done()
    assert not futures[0]._callbacks
