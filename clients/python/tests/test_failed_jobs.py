"""Which ends of the work keep a minimum hold."""

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from unittest.mock import Mock

import pytest
from helpers import eventually, is_held

from fencepost import Client, InvalidArgumentError, LeaseLostError
from fencepost.testing import MemoryCluster


class Exit(RuntimeError):  # noqa: N818
    """As in click and typer."""

    def __init__(self, code: int) -> None:
        self.exit_code = code


class BadOutputError(Exception):
    exit_code = 0  # of another program


FAILURES = [KeyError(), TimeoutError(), SystemExit(1), SystemExit("x"), Exit(1), BadOutputError()]
INTERRUPTS = [KeyboardInterrupt(), asyncio.CancelledError(), GeneratorExit()]
SUCCESSES = [SystemExit(), SystemExit(0), Exit(0)]


def resume(client: Client, **options: Any) -> Any:
    with client.hold("r") as lease:
        return client.resume(lease.detach(keep=600), **options)


# Each kind of hold, with a resource that it locks.
KINDS: dict[str, Callable[..., tuple[Any, str]]] = {
    "hold": lambda client, **options: (client.hold("r", **options), "r"),
    "elect": lambda client, **options: (client.elect("r", **options), "r"),
    "slot": lambda client, **options: (client.hold_slot("r", 1, **options), "r/slots/0"),
    "all": lambda client, **options: (client.hold_all(["a", "b"], **options), "b"),
    "exclusive": lambda client, **options: (client.hold_exclusive("r", **options), "r/exclusive"),
    "resume": lambda client, **options: (resume(client, **options), "r"),
}


def end_of_block(hold: Any, work: Callable[[], object], is_async: bool) -> BaseException | None:
    """Returns what the caller of a block gets."""

    async def run() -> BaseException | None:
        try:
            if is_async:
                async with hold:
                    work()
            else:
                with hold:
                    work()
        except BaseException as error:
            return error
        return None

    return asyncio.run(run())


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("error", [*FAILURES, *INTERRUPTS, *SUCCESSES], ids=repr)
def test_only_a_success_keeps_the_lock(
    client: Client, error: BaseException, is_async: bool
) -> None:
    assert end_of_block(client.hold("r", at_least=600), Mock(side_effect=error), is_async) is error
    assert is_held(client) == (error in SUCCESSES)


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("error", [*FAILURES, *INTERRUPTS, *SUCCESSES], ids=repr)
def test_loss_replaces_only_a_success(error: BaseException, is_async: bool) -> None:
    def work() -> None:
        cluster.revoke("r")
        raise error

    cluster = MemoryCluster.isolated()
    with cluster.client() as client:
        end = end_of_block(client.hold("r"), work, is_async)
    assert isinstance(end, LeaseLostError) if error in SUCCESSES else end is error


@pytest.mark.parametrize("kind", KINDS)
def test_minimum_without_a_block_needs_an_option(client: Client, kind: str) -> None:
    hold, resource = KINDS[kind](client, at_least=600)
    before = client.inspect(resource)
    message = "at_least: .*`with`.*release_on_mark_failed.*keep_after_failure"
    with pytest.raises(InvalidArgumentError, match=message):
        hold.acquire()
    with pytest.raises(InvalidArgumentError, match=message):
        asyncio.run(hold.aacquire())
    assert client.inspect(resource) == before


@pytest.mark.parametrize("keeps", [False, True])
@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_of_hold_can_be_marked_as_failed(client: Client, kind: str, keeps: bool) -> None:
    options = {"keep_after_failure": keeps, "release_on_mark_failed": not keeps}
    hold, resource = KINDS[kind](client, at_least=600, **options)
    lease = hold.acquire()
    lease.mark_failed()
    lease.check()
    hold.release()
    assert is_held(client, resource) == keeps


@pytest.mark.parametrize("keeps", [False, True])
def test_retry_of_a_decorated_job_runs(client: Client, keeps: bool) -> None:
    runs = []

    @client.locked("r", at_least=600, keep_after_failure=keeps, skip_if_busy=True)
    def job() -> None:
        runs.append(None)
        if len(runs) == 1:
            raise KeyError

    with pytest.raises(KeyError):
        job()
    job()
    job()
    assert len(runs) == (1 if keeps else 2)


@pytest.mark.parametrize("keeps", [False, True])
def test_maximum_hold_is_a_failure(client: Client, keeps: bool) -> None:
    with (
        suppress(LeaseLostError),
        client.hold("r", at_least=600, keep_after_failure=keeps) as lease,
    ):
        lease.move_at_most(0)
        if not keeps:
            eventually(lambda: not is_held(client))
    assert is_held(client) == keeps


def test_block_that_closes_its_client_has_failed() -> None:
    cluster = MemoryCluster.isolated()
    with cluster.client() as client, cluster.client() as observer:
        with suppress(LeaseLostError), client.hold("r", at_least=600) as lease:
            client.close()
            lease.check()
        assert not is_held(observer)


@pytest.mark.parametrize("option", ["keep_after_failure", "release_on_mark_failed"])
def test_option_for_failures_needs_a_minimum(client: Client, option: str) -> None:
    makers: list[Callable[..., object]] = [client.hold, client.locked, client.hold_shared]
    for make in makers:
        with pytest.raises(InvalidArgumentError, match=f"{option}: needs at_least"):
            make("r", **{option: True})
        with pytest.raises(InvalidArgumentError, match=f"{option}: must be a bool"):
            make("r", **{option: 0})


@pytest.mark.parametrize("way", ["interrupt", "cancel"])
@pytest.mark.parametrize("at_least", [None, 600])
def test_stopped_job_waits_for_its_release_only_if_it_has_a_minimum(memory, client, way, at_least):
    recovery = threading.Timer(2, memory.set_available, [True])
    hold = client.hold("r", at_least=at_least)
    with suppress(KeyboardInterrupt, KeyError), hold:
        memory.set_available(False)
        recovery.start()
        if way == "interrupt":
            raise KeyboardInterrupt
        hold.cancel()
        raise KeyError
    assert recovery.finished.wait(0.5 if at_least else 0) == bool(at_least)
    recovery.join()
    eventually(lambda: not is_held(client))


def test_maximum_counts_from_the_start_of_the_block(client, observer):
    async def run():
        task = asyncio.create_task(client.hold("r", ttl=600, at_most=100).aacquire())
        await asyncio.sleep(0)
        eventually(lambda: is_held(observer))
        time.sleep(2)  # noqa: ASYNC251
        return (await task).remaining()

    assert asyncio.run(run()) > 98.5


def test_block_that_never_starts_has_no_minimum(client, observer):
    async def run():
        hold = client.hold("r", at_least=600, keep_after_failure=True)
        task = asyncio.create_task(hold.aacquire())
        await asyncio.sleep(0)
        eventually(lambda: is_held(observer))
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(run())
    eventually(lambda: not is_held(observer))
