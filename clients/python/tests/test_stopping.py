"""Cancellation, Ctrl-C, forks and the exit of the interpreter."""

import asyncio
import random
import signal

import pytest
from helpers import PATIENCE, eventually, run_program

from fencepost import HoldCancelledError

# Threads and event loops that take locks for ever.
LOAD = """
    def work(n):
        while True:
            with client.hold(f"r{n % 2}", wait=PATIENCE) as lease:
                lease.on_lost(print)

    async def work_in_tasks():
        async def work(n):
            while True:
                async with client.hold(f"t{n % 2}", wait=PATIENCE):
                    pass

        await asyncio.gather(*map(work, range(4)))

    heard = []
    client = memory.client(timeout=PATIENCE, listener=heard.append)
    for n in range(4):
        threading.Thread(target=work, args=[n], daemon=True).start()
    threading.Thread(target=asyncio.run, args=[work_in_tasks()], daemon=True).start()
    eventually(lambda: len(heard) > 100)
"""


def test_cancel_withdraws_the_request(memory, client, background):
    memory.occupy("r")
    hold = client.elect("r")
    entered = background(hold.__enter__)
    eventually(lambda: client.inspect("r").waiters == 1)
    hold.cancel()
    assert isinstance(entered.exception(PATIENCE), HoldCancelledError)
    eventually(lambda: client.inspect("r").waiters == 0)


def test_cancel_before_the_block_takes_no_lock(client, heard):
    hold = client.hold("r")
    hold.cancel()
    with pytest.raises(HoldCancelledError) as raised, hold:
        pass
    assert not raised.value.can_have_had_effect
    client.close()
    assert [event.kind for event in heard] == ["not_acquired"]


def test_open_block_survives_cancel_and_a_second_entry(client):
    hold = client.hold("r")
    with hold as lease:
        hold.cancel()
        with pytest.raises(RuntimeError, match="only once"), hold:
            pass
        client.inspect("r")  # The client's thread has now seen the cancellation.
        lease.check()


def test_cancellations_at_any_moment_leave_no_lock_and_no_waiter(client):
    kinds = [
        lambda: client.hold("r", ttl=600, wait=PATIENCE),
        lambda: client.hold_all(["r", "s"], ttl=600, wait=PATIENCE),
        lambda: client.hold_slot("t", 2, ttl=600, wait=PATIENCE),
        lambda: client.hold_exclusive("u", ttl=600, wait=PATIENCE),
    ]

    async def hold(n):
        async with kinds[n % len(kinds)]():
            await asyncio.sleep(0)

    async def cancel(seed):
        rng = random.Random(seed)
        for n in range(100):
            task = asyncio.create_task(hold(n))
            for _ in range(rng.randint(1, 2)):
                await asyncio.sleep(rng.choice([0, rng.random() / 500]))
                task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.result() is None

    async def main():
        await asyncio.gather(*map(cancel, range(10)))

    asyncio.run(main())
    eventually(lambda: not list(client.list("")))
    assert not client._runtime.started()[1]._open


@pytest.mark.parametrize(
    ("wait", "target"),
    [
        ("hold.acquire()", "os.kill(os.getpid(), SIGINT)"),
        ("hold.acquire()", "signal.raise_signal(SIGINT)"),  # Only the other thread gets it.
        ("asyncio.run(hold.aacquire())", "os.kill(os.getpid(), SIGINT)"),
    ],
)
def test_keyboard_interrupt_withdraws(wait, target):
    code = f"""
        from signal import SIGINT

        def interrupt():
            eventually(lambda: client.inspect("r").waiters == 1)
            {target}

        signal.signal(SIGINT, signal.default_int_handler)
        memory.occupy("r")
        threading.Thread(target=interrupt).start()
        hold = client.elect("r")
        try:
            {wait}
        finally:
            eventually(lambda: client.inspect("r").waiters == 0)
    """
    run_program(code, exit_code=-signal.SIGINT)


def test_signal_ends_the_wait_for_a_release():
    code = """
        signal.signal(signal.SIGALRM, lambda *_: os._exit(7))
        with client.hold("r", ttl=3600, timeout=3600):
            memory.set_available(False)
            signal.setitimer(signal.ITIMER_REAL, 0.2)
    """
    run_program(code, exit_code=7)


def test_errors_survive_lazy_imports():
    code = """
        memory.occupy("r")
        raises(fencepost.NotAcquiredError, client.hold("r").acquire)
    """
    run_program(code, "-Xlazy_imports=all")


def test_forked_child_leaves_the_lease_of_its_parent_alone():
    run_program("""
        with client, client.hold("r", ttl=2) as lease:
            if os.fork() == 0:
                assert raises(fencepost.LeaseLostError, lease.check).cause == "failed"
                assert lease.remaining() == 0
                raises(fencepost.LeaseLostError, lease.detach, 60)
                losses = []
                lease.on_lost(losses.append)
                eventually(lambda: losses)
                sys.exit(0)
            assert os.wait()[1] == 0
            time.sleep(2.5)
            assert client.inspect("r").token == lease.token
    """)


def test_forks_under_load_get_working_clients():
    run_program(f"""{LOAD}
    for n in range(40):
        if os.fork() == 0:
            async def hold():
                async with client.hold("child"):
                    pass

            count = len(heard)
            with client, client.hold("r0"):
                asyncio.run(hold())
            os._exit(len(heard) != count + 4)
        assert os.wait()[1] == 0
    count = len(heard)
    eventually(lambda: len(heard) > count + 100)
    """)


@pytest.mark.parametrize("attempt", range(5))
def test_interpreter_exits_under_load(attempt):
    errors = run_program(f"{LOAD}\n    time.sleep({attempt} / 100)")
    assert "Fatal" not in errors
    assert "panicked" not in errors


def test_block_can_end_while_the_interpreter_finalizes():
    errors = run_program("""
        def job():
            with client.hold("r"):
                yield

        next(unfinished := job())
    """)
    assert not errors
