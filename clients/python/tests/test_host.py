"""What happens inside an application: the GIL, event loops, finalizers and panics."""

import asyncio
import copy
import ctypes
import gc
import os
import pickle
import sys
import threading
import time
import types

import pytest
from helpers import PATIENCE, eventually, is_held, run_program

from fencepost import (
    CallFailedError,
    ClientClosedError,
    FencepostError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    NotAcquiredError,
)
from fencepost.guard import RowNotFoundError, StaleTokenError

# No float has this value.
TOKEN = 2**53 + 1


def test_lease_outlasts_a_call_that_keeps_the_gil(client):
    with client.hold("r", ttl=2):
        ctypes.PyDLL(None).sleep(3)


@pytest.mark.parametrize("has_busy_thread", [False, True])
def test_waiter_whose_loop_hangs_lets_the_next_one_pass(
    memory, client, observer, background, has_busy_thread
):
    def work_until(future):
        while not future.done():
            with client.hold("other"):
                time.sleep(0.05)

    async def main():
        first = asyncio.create_task(client.hold("r", wait=PATIENCE).aacquire())
        await asyncio.to_thread(eventually, lambda: client.inspect("r").waiters == 1)
        second = background((other := observer.hold("r", wait=PATIENCE)).acquire)
        if has_busy_thread:
            background(lambda: work_until(second))
        eventually(lambda: client.inspect("r").waiters == 2)
        time.sleep(0.3)  # noqa: ASYNC251
        memory.revoke("r")
        token = second.result(PATIENCE / 2).token
        other.release()
        assert (await first).token > token

    memory.occupy("r")
    asyncio.run(main())


def test_job_that_has_missed_its_turn_is_not_skipped(memory, client, observer, background):
    async def main():
        job = asyncio.create_task(client.hold("r", wait=2).aacquire())
        await asyncio.sleep(0)
        time.sleep(0.4)  # noqa: ASYNC251
        second = background((other := observer.hold("r", wait=PATIENCE)).acquire)
        memory.revoke("r")
        second.result(PATIENCE / 2)
        with pytest.raises(CallFailedError, match="was blocked") as raised:
            await job
        assert raised.value.is_temporary
        other.release()

    memory.occupy("r")
    asyncio.run(main())


def test_blocked_loop_keeps_the_lock_of_a_slow_resume(memory, client):
    async def main():
        memory.set_available(False)
        resuming = asyncio.create_task(client.resume(ticket).aacquire())
        await asyncio.sleep(0.4)
        memory.set_available(True)
        time.sleep(3.5)  # noqa: ASYNC251
        (await resuming).check()

    ticket = client.hold("r").acquire().detach(600)
    asyncio.run(main())


class LoopWithoutReaders(asyncio.SelectorEventLoop):
    """Like the default loop of Windows."""

    def add_reader(self, *_):
        raise NotImplementedError


def test_threads_and_event_loops_share_one_lock(client, background):
    holders = []

    def work():
        holders.append(None)
        assert len(holders) == 1
        holders.pop()

    def in_thread():
        for _ in range(100):
            with client.hold("r", wait=PATIENCE):
                work()

    async def in_task():
        for _ in range(100):
            async with client.hold("r", wait=PATIENCE):
                work()

    factories = [None, None, LoopWithoutReaders]
    workers = [background(asyncio.run, in_task(), loop_factory=each) for each in factories]
    for worker in [*workers, background(in_thread), background(in_thread)]:
        worker.result(PATIENCE)


def test_loop_without_readers_gets_its_callbacks(memory, client):
    async def work():
        lost = asyncio.Future()
        (await client.hold("r").aacquire()).on_lost(lost.set_result)
        memory.revoke("r")
        return await asyncio.wait_for(lost, PATIENCE)

    assert asyncio.run(work(), loop_factory=LoopWithoutReaders).cause == "revoked"


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_closed_loops_leave_no_descriptors(client):
    def use_loops(count):
        for _ in range(count):
            loops.append(loop := asyncio.new_event_loop())
            loop.run_until_complete(client.ainspect("r"))
            loop.close()
        return len(os.listdir("/proc/self/fd"))

    loops = []
    assert use_loops(1) + 10 > use_loops(50)


def test_finalizers_end_holds_in_the_middle_of_other_calls(client):
    class Job:
        def __init__(self, name):
            self.cycle, self.hold = self, client.hold(name)
            self.hold.acquire()

        def __del__(self):
            self.hold.release()

    before = gc.get_threshold()
    gc.set_threshold(7, 1, 1)
    try:
        for n in range(200):
            Job(f"r{n}")
    finally:
        gc.set_threshold(*before)
    gc.collect()
    eventually(lambda: not list(client.list("")))


def test_tasks_of_a_closed_loop_end_their_holds(memory, client):
    async def job(resource):
        async with client.hold(resource, wait=PATIENCE) as lease:
            lease.on_lost(print)
            started.set()
            await asyncio.Future()

    memory.occupy("busy")
    loop, started = asyncio.new_event_loop(), asyncio.Event()
    loop.set_exception_handler(lambda *_: None)
    for resource in ["busy", "r"]:
        loop.create_task(job(resource))
    loop.run_until_complete(started.wait())
    loop.close()
    gc.collect()
    eventually(lambda: not is_held(client) and client.inspect("busy").waiters == 0)


def test_panic_becomes_an_exception_and_loses_the_leases():
    errors = run_program("""
        from fencepost._waiting import result

        memory.occupy("busy")
        losses, errors = [], []
        hold = client.hold("r")
        (lease := hold.acquire()).on_lost(losses.append)
        elect = client.elect("busy").acquire
        wait = lambda: errors.append(raises(fencepost.CallFailedError, elect))
        threading.Thread(target=wait).start()
        eventually(lambda: client.inspect("busy").waiters == 1)

        raises(fencepost.CallFailedError, result, client._runtime.core().panic())
        eventually(lambda: losses and errors)
        assert raises(fencepost.LeaseLostError, lease.check).cause == losses[0].cause == "failed"
        assert lease.remaining() == 0
        raises(fencepost.LeaseLostError, hold.release)
        assert not raises(fencepost.CallFailedError, client.inspect, "r").is_temporary
        with memory.client() as new, new.hold("other"):
            pass
    """)
    assert "a test has asked for this panic" in errors
    assert "Traceback" not in errors


def test_client_starts_once_threads_can(client, monkeypatch, heard):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        with pytest.raises(CallFailedError, match="cannot start"):
            client.inspect("r")
    with client, client.hold("r"):
        pass
    assert len(heard) == 2


def test_eventlet_is_refused(client, monkeypatch):
    patcher = types.SimpleNamespace(is_monkey_patched=lambda name: name == "thread")
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "eventlet.patcher", patcher)
        with pytest.raises(FencepostError, match=r"eventlet.*JSON API"), client.hold("r"):
            pass


def test_package_can_be_imported_again():
    printed = run_program("""
        def readers():
            return sum(it.name == "fencepost-log" for it in threading.enumerate())

        assert not is_held(client) and readers() == 1
        for name in [it for it in sys.modules if it.startswith("fencepost")]:
            del sys.modules[name]
        from fencepost.testing import MemoryCluster
        with MemoryCluster.isolated().client() as again, again.hold("r"):
            eventually(lambda: readers() == 1)
    """)
    assert printed == ""


def test_stubs_name_their_extra():
    code = """
        sys.path = [it for it in sys.path if "site-packages" not in it]
        import fencepost.v1
    """
    printed = run_program(code, "-S", exit_code=1)
    assert "needs the extra `grpc`" in printed


def test_client_loads_no_grpc_and_keeps_the_gil_as_it_is():
    code = """
        with client.hold("r"):
            assert not {"grpc", "google.protobuf"} & {*sys.modules}
            assert sys._is_gil_enabled() == had_gil
    """
    run_program(code, first="import sys; had_gil = sys._is_gil_enabled()")


def test_help_describes_each_public_name():
    run_program("""
        import pydoc

        text = pydoc.render_doc(fencepost, renderer=pydoc.plaintext)
        for name in fencepost.__all__:
            assert f"class {name}(" in text or f"    {name}(" in text, name
        assert "Holds a lock during a `with`" in text
    """)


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
