"""Cancellation, Ctrl-C, shutdown and fork."""

import asyncio
import gc
import os
import signal
import subprocess
import sys
import textwrap
import threading

import pytest
from fake_cluster import PATIENCE, TOKEN, eventually, fail, granted, granted_from_queue, hang

from fencepost import Client, ClientClosedError, HoldCancelledError, LeaseLostError


@pytest.fixture
def program(cluster):
    """Starts a process in which `client` is a client of the fake cluster."""
    started = []

    def start(code, *flags):
        prelude = "import os, signal, sys, threading, fencepost\nclient = fencepost.Client()\n"
        variables = {
            "FENCEPOST_ENDPOINTS": ",".join(cluster.endpoints),
            "FENCEPOST_TIMEOUT": f"{PATIENCE}s",
            "PYTHONPATH": os.pathsep.join(sys.path),
        }
        command = [sys.executable, *flags, "-c", prelude + textwrap.dedent(code)]
        started.append(subprocess.Popen(command, env=os.environ | variables, stdin=subprocess.PIPE))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


def test_cancel_withdraws_and_releases_a_grant_that_came_first(cluster, client, background):
    cluster.script("Acquire", hang)
    cluster.script("Withdraw", granted())
    hold = client.elect("r")
    entered = background(hold.__enter__)
    cluster.await_calls("Acquire")
    hold.cancel()
    assert isinstance(entered.exception(PATIENCE), HoldCancelledError)
    assert cluster.requests("Withdraw")[0].request_id == cluster.requests("Acquire")[0].request_id
    assert cluster.requests("Release")[0].token == TOKEN


def test_cancel_before_the_block_sends_nothing(cluster, client):
    hold = client.hold("r")
    hold.cancel()
    with pytest.raises(HoldCancelledError), hold:
        pass
    assert not cluster.calls


def test_open_block_survives_cancel_and_a_second_entry(client):
    hold = client.hold("r")
    with hold as lease:
        hold.cancel()
        with pytest.raises(RuntimeError, match="only once"), hold:
            pass
        client.inspect("r")  # The client's thread has now seen the cancellation.
        lease.check()


@pytest.mark.parametrize(("during", "cleanup"), [("Acquire", "Withdraw"), ("Renew", "Release")])
@pytest.mark.parametrize("repeatedly", [False, True])
def test_task_cancellation_cleans_up(cluster, client, during, cleanup, repeatedly):
    cluster.script(during, hang)
    cluster.script("Acquire", granted_from_queue())

    async def cancel():
        task = asyncio.create_task(client.elect("r").__aenter__())
        await asyncio.to_thread(cluster.await_calls, during)
        task.cancel()
        if repeatedly:
            await asyncio.sleep(0)
            task.cancel()
        await task

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(cancel())
    if repeatedly:
        cluster.await_calls(cleanup)
    assert len(cluster.calls[cleanup]) == 1


def test_keyboard_interrupt_withdraws(cluster, program):
    cluster.script("Acquire", *[hang] * 100)
    process = program("""
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with client.elect("r"):
            pass
    """)
    cluster.await_calls("Acquire")
    process.send_signal(signal.SIGINT)
    assert process.wait(PATIENCE) == -signal.SIGINT
    assert cluster.calls["Withdraw"]


def test_signal_that_does_not_wake_the_main_thread_ends_its_wait(cluster, program):
    cluster.script("Acquire", *[hang] * 100)
    process = program("""
        def interrupt():
            input()
            signal.raise_signal(signal.SIGINT)  # Only this thread gets it.

        signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Thread(target=interrupt).start()
        with client.elect("r"):
            pass
    """)
    cluster.await_calls("Acquire")
    process.communicate(b"\n", PATIENCE)
    assert process.returncode == -signal.SIGINT
    assert cluster.calls["Withdraw"]


def test_signal_also_ends_the_limited_wait_for_a_release(cluster, program):
    cluster.script("Release", *[hang] * 100)
    process = program("""
        def interrupt():
            input()
            signal.raise_signal(signal.SIGTERM)  # Only this thread gets it.

        signal.signal(signal.SIGTERM, lambda *_: os._exit(7))
        threading.Thread(target=interrupt).start()
        with client.hold("r", ttl=3600, timeout=3600):
            pass
    """)
    cluster.await_calls("Release")
    process.communicate(b"\n", PATIENCE)
    assert process.returncode == 7


def test_close_withdraws_waiters_and_leaves_the_release_to_its_caller(cluster, client, background):
    cluster.script("Acquire", None, hang)
    hold = client.hold("held")
    hold.acquire()
    waiting = background(client.elect("wanted").__enter__)
    cluster.await_calls("Acquire", 2)
    client.close()
    assert not cluster.calls["Release"]
    assert [request.resource for request in cluster.requests("Withdraw")] == ["wanted"]
    assert isinstance(waiting.exception(PATIENCE), ClientClosedError)
    with pytest.raises(LeaseLostError, match="closed"):
        hold.release()
    assert cluster.resources("Release") == ["held"]
    with pytest.raises(ClientClosedError), client.hold("later"):
        pass


def test_exit_names_the_lock_that_a_closed_client_leaves_behind(cluster, program, capfd):
    process = program("""
        with client:
            client.hold("r").acquire()
    """)
    assert process.wait(PATIENCE / 2) == 0
    assert "the work under r still runs" in capfd.readouterr().err
    assert not cluster.calls["Release"]


def test_errors_of_nodes_survive_lazy_imports(cluster, program):
    cluster.script("Acquire", fail("UNAVAILABLE"), fail("PERMISSION_DENIED"))
    process = program(
        """
        try:
            client.hold("r").acquire()
        except fencepost.CallFailedError as error:
            sys.exit(error.code)
        """,
        "-Xlazy_imports=all",
    )
    assert process.wait(PATIENCE) == 7


def test_unreachable_client_ends_its_thread_after_its_blocks(cluster):
    with Client(cluster.endpoints).hold("r") as lease:
        gc.collect()
        lease.check()
    gc.collect()
    eventually(lambda: all(thread.name != "fencepost" for thread in threading.enumerate()))


def test_forked_child_leaves_the_lease_of_its_parent_alone(cluster, program):
    process = program("""
        with client, client.hold("r", ttl=600) as lease:
            if os.fork() == 0:
                try:
                    lease.check()
                except fencepost.LeaseLostError:
                    sys.exit(0)
                sys.exit("the check has passed")
            assert os.wait()[1] == 0
            lease.check()
            client.inspect("r")
            os._exit(0)
    """)
    assert process.wait(PATIENCE) == 0
    assert not cluster.calls["Release"]


def test_fork_interrupts_a_waiting_call_and_the_child_can_use_any_client(cluster, program):
    cluster.script("Acquire", *[hang] * 100)
    process = program("""
        threading.Thread(target=client.elect("r").__enter__, daemon=True).start()
        unused = fencepost.Client()
        input()
        if os.fork() == 0:
            with client:
                client.inspect("r")
            os._exit(unused.inspect("r").waiters)
        assert os.wait()[1] == 0
        input()
        client.close()
    """)
    cluster.await_calls("Acquire")
    os.write(process.stdin.fileno(), b"\n")
    cluster.await_calls("Acquire", 2)
    os.write(process.stdin.fileno(), b"\n")
    assert process.wait(PATIENCE) == 0
    first, second, *_ = cluster.requests("Acquire")
    assert second.request_id == first.request_id
    assert second.attempt != first.attempt
