"""The workers of test_gevent.py. Each runs in its own patched process; the arguments are a function and a resource."""

import gevent.monkey

if __name__ == "__main__":
    gevent.monkey.patch_all()

import json
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import click
import fencepost
import gevent
import gevent_hold
import pytest
from gevent_hold import hold
from leader_harness import PATIENCE, wait_until

# Longer than any test waits, so that no expiry can pass for a release.
LONG = 10 * PATIENCE

# The functions that need no help from the test.
CASES: list[str] = []


def case(function: Callable[[str], None]) -> Callable[[str], None]:
    CASES.append(function.__name__)
    return function


def take(resource: str, wait: float = 0) -> int:
    with hold(resource, wait=wait, ttl=LONG, at_most=LONG) as lease:
        return lease.token


def child_pid() -> int:
    assert gevent_hold._child
    return gevent_hold._child._pid


def await_waiters(resource: str, count: int) -> None:
    command = [os.environ.get("FENCEPOST_BINARY", "fencepost"), "inspect", resource, "--output=json"]
    wait_until(lambda: json.loads(subprocess.check_output(command))["queue"] == count, f"{count} waiters")


def state_of(pid: int) -> str | None:
    """Returns "T" for a stopped process, "Z" for a zombie, and None if there is no such process."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:
        return None


def await_reaped(pid: int) -> None:
    wait_until(lambda: state_of(pid) is None, "the end of the child")


@contextmanager
def lost(cause: str, reason: str = "lost") -> Iterator[None]:
    with pytest.raises(fencepost.LeaseLostError, match=reason) as caught:
        yield
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (copy.cause, copy.is_temporary) == (cause, True)


@contextmanager
def frozen_child() -> Iterator[None]:
    os.kill(child_pid(), signal.SIGSTOP)
    wait_until(lambda: state_of(child_pid()) == "T", "the stop of the child")
    try:
        yield
    finally:
        os.kill(child_pid(), signal.SIGCONT)


@case
def failure_ends_the_minimum_hold(resource: str) -> None:
    interrupts = (gevent.Timeout(), gevent.GreenletExit(), KeyboardInterrupt())
    for error in (KeyError(), SystemExit(1), click.exceptions.Exit(1), *interrupts):
        with pytest.raises(type(error)), hold(resource, at_least=LONG, at_most=LONG):
            raise error
        take(resource)
    with hold(resource, at_least=LONG, at_most=LONG) as lease:
        lease.mark_failed()
    take(resource)


@case
def minimum_hold_outlasts_other_ends(resource: str) -> None:
    ends = [(SystemExit(0), False), (click.exceptions.Exit(0), False), (gevent.GreenletExit(), True), (KeyError(), True)]
    for n, (error, keeps) in enumerate(ends):
        with pytest.raises(type(error)), hold(f"{resource}/{n}", at_least=LONG, at_most=LONG, keep_after_failure=keeps):
            raise error
        with pytest.raises(fencepost.NotAcquiredError):
            take(f"{resource}/{n}")


@case
def loss_replaces_a_successful_exit(resource: str) -> None:
    for success in (SystemExit(0), click.exceptions.Exit(0)):
        with lost("maximum_hold"), hold(resource, at_most=0.1):
            take(resource, PATIENCE)
            raise success


@case
def fork_can_exit_through_the_block_of_its_parent(resource: str) -> None:
    with hold(resource, at_most=LONG):
        if (fork := os.fork()) == 0:
            sys.exit(0)
        assert os.waitpid(fork, 0) == (fork, 0)


@case
def errors_keep_their_types_and_fields(resource: str) -> None:
    with hold(resource, at_most=LONG, owner="first") as lease:
        with pytest.raises(fencepost.NotAcquiredError, match="another hold of this client") as busy:
            take(resource)
        assert busy.value.resource == resource
        assert "first" in str(busy.value.holder)
        with pytest.raises(fencepost.InvalidArgumentError, match="invalid resource"):
            take("larger than the buffer of a socket" * 50_000)
        with pytest.raises(TypeError, match="wiat"), hold(resource, at_most=1, wiat=1):
            pass
        with pytest.raises(fencepost.InvalidArgumentError, match="at_most"), hold(resource, at_most=None):  # type: ignore[arg-type]
            pass
        assert lease.headers()["x-fencing-token"] == str(lease.token)
    with lost("released"):
        lease.check()


@case
def wrong_setting_is_reported_to_the_caller(resource: str) -> None:
    os.environ["FENCEPOST_TIMEOUT"] = "soon"
    with pytest.raises(fencepost.InvalidArgumentError, match=r"(?i)timeout"):
        take(resource)


@case
def error_of_the_block_releases_the_lock_and_outranks_a_loss(resource: str) -> None:
    with pytest.raises(KeyError), hold(resource, at_most=LONG):
        raise KeyError
    block = ExitStack()
    block.enter_context(hold(resource, at_most=LONG)).move_at_most(0.1)
    take(resource, PATIENCE)
    with pytest.raises(KeyError), block:
        raise KeyError


@case
def first_holds_share_one_child(resource: str) -> None:
    def work(index: int) -> int:
        with hold(f"{resource}/{index}", at_most=LONG) as lease:
            gevent.joinall([gevent.spawn(lease.check) for _ in range(5)], raise_error=True)
            assert lease.resource == f"{resource}/{index}"
            return lease._child._pid

    greenlets = [gevent.spawn(work, index) for index in range(100)]
    assert {greenlet.get() for greenlet in greenlets} == {child_pid()}


@case
def thread_pool_gets_an_error_that_names_it(resource: str) -> None:
    take(resource)
    with pytest.raises(fencepost.FencepostError, match="thread pool"):
        gevent.get_hub().threadpool.apply(take, (resource,))
    take(resource)


@case
def dead_child_loses_its_locks_and_is_replaced(resource: str) -> None:
    with lost("failed", "has ended"), hold(resource, ttl=6, at_most=LONG) as lease:
        gevent.spawn(os.kill, dead := child_pid(), signal.SIGKILL)
        with pytest.raises(fencepost.CallFailedError, match="has ended") as failed, hold(resource, wait=LONG, at_most=6):
            pass
        assert pickle.loads(pickle.dumps(failed.value)).is_temporary
        assert take(resource, PATIENCE) > lease.token
        with lost("failed", "has ended"):
            lease.check()
    await_reaped(dead)


@case
def silent_child_is_killed_and_replaced(resource: str) -> None:
    with pytest.MonkeyPatch.context() as patch, lost("failed", "silent"), hold(resource, at_most=LONG) as lease:
        patch.setattr(gevent_hold, "SILENCE_SECONDS", 2)
        os.kill(child_pid(), signal.SIGSTOP)
        while True:
            lease.check()
    await_reaped(child_pid())
    take(f"{resource}/next")


@case
def idle_child_sends_heartbeats(resource: str) -> None:
    with hold(resource, at_most=LONG) as lease:
        for _ in range(2):
            lease._child._silent_seconds = 5
            wait_until(lambda: lease._child._silent_seconds < 5, "a heartbeat")


@case
def child_outlasts_the_signals_of_a_shutdown(resource: str) -> None:
    with hold(resource, at_most=LONG) as lease:
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
            os.kill(child_pid(), number)
            lease.check()


@case
def fork_starts_its_own_child(resource: str) -> None:
    take(resource)
    first = child_pid()
    if (fork := os.fork()) == 0:
        take(resource)
        assert child_pid() != first
        return
    assert os.waitpid(fork, 0) == (fork, 0)
    take(resource)
    assert child_pid() == first


@case
def fork_inside_a_hold_leaves_the_locks_and_waits_to_the_parent(resource: str) -> None:
    with ExitStack() as block:
        lease = block.enter_context(hold(resource, at_most=LONG))
        waiter = gevent.spawn(take, resource, LONG)
        await_waiters(resource, 1)
        if (fork := os.fork()) == 0:
            for action in (lease.check, block.close):
                with lost("failed", "parent process"):
                    action()
            with pytest.raises(fencepost.CallFailedError, match="parent process"):
                waiter.get()
            with pytest.raises(fencepost.NotAcquiredError):
                take(resource)
            return
        assert os.waitpid(fork, 0) == (fork, 0)
    assert waiter.get() > lease.token


@case
def interrupted_waiter_leaves_the_queue(resource: str) -> None:
    with hold(resource, at_most=LONG):
        for interruption in (gevent.GreenletExit(), gevent.Timeout()):
            waiter = gevent.spawn(take, resource, LONG)
            await_waiters(resource, 1)
            waiter.kill(interruption)
            assert interruption in (waiter.value, waiter.exception)
            await_waiters(resource, 0)


@case
def timeout_at_any_moment_leaves_no_lock(resource: str) -> None:
    for step in range(40):  # The first timeout comes while the child starts.
        with gevent.Timeout(step**2 / 20_000, False):
            take(resource)
        take(resource, PATIENCE)


@case
def interrupted_check_does_not_answer_the_next_one(resource: str) -> None:
    with lost("maximum_hold"), hold(resource, at_most=LONG) as lease:
        with frozen_child():
            other = gevent.spawn(lease.check)
            with pytest.raises(gevent.Timeout), gevent.Timeout(0.1):
                lease.check()
            other.kill()
        lease.move_at_most(0.1)
        take(resource, PATIENCE)
        with lost("maximum_hold"):
            lease.check()


@case
def check_does_not_trust_an_answer_that_arrives_after_the_maximum(resource: str) -> None:
    with pytest.MonkeyPatch.context() as patch, lost("maximum_hold"), hold(resource, at_most=2) as lease:
        deliver = lease._child._deliver

        def deliver_late(number: int, response: object) -> None:
            if number != gevent_hold._HEARTBEAT:
                patch.undo()
                gevent.sleep(2)
            deliver(number, response)

        patch.setattr(lease._child, "_deliver", deliver_late)
        lease.check()
        pytest.fail("the check has passed without the lock")


@case
def holder_that_is_killed_in_a_check_releases_its_lock(resource: str) -> None:
    checks: list[int] = []

    def work() -> None:
        with hold(resource, ttl=LONG, at_most=LONG) as lease:
            while True:
                checks.append(lease.token)
                lease.check()

    holder = gevent.spawn(work)
    wait_until(lambda: checks, "a check")
    holder.kill()
    take(resource, PATIENCE)


def freeze_as_holder(resource: str) -> None:
    with hold(f"{resource}/other", at_most=LONG), lost("maximum_hold"), hold(resource, at_most=5):
        os.kill(os.getpid(), signal.SIGSTOP)


def freeze_as_waiter(resource: str) -> None:
    def freeze() -> None:
        await_waiters(resource, 1)
        os.kill(os.getpid(), signal.SIGSTOP)

    gevent.spawn(freeze)
    with lost("maximum_hold"), hold(resource, wait=LONG, ttl=LONG, at_most=1):
        pytest.fail("the block runs without its lock")


def die(resource: str, has_fork: bool = False) -> None:
    with hold(resource, at_least=LONG, at_most=LONG):
        gevent.spawn(take, resource, LONG)
        await_waiters(resource, 1)
        print(child_pid(), flush=True)
        if has_fork and os.fork() == 0:
            signal.pause()  # Its event loop never runs, so gevent does not close the socket.
        os.kill(os.getpid(), signal.SIGKILL)


def die_beside_a_fork(resource: str) -> None:
    die(resource, has_fork=True)


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
