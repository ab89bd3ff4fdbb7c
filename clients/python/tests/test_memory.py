"""`MemoryCluster`, and with it the decorator and `holders`."""

import asyncio
import contextlib
import inspect
import socket
import time

import pytest
from helpers import PATIENCE, eventually, run_program

from fencepost import (
    CallFailedError,
    Client,
    ClientClosedError,
    CurrentHolder,
    FencepostError,
    InvalidArgumentError,
    LeaseLostError,
    LiveGrant,
    NotAcquiredError,
    current_lease,
)
from fencepost.testing import MemoryCluster


def test_client_needs_neither_sockets_nor_variables(memory, monkeypatch):
    def refuse(*_, **__):
        raise PermissionError  # The threads of a tracer and its collector survive an OSError.

    monkeypatch.setenv("FENCEPOST_CA", "missing")
    monkeypatch.setenv("FENCEPOST_CLUSTER_ID", "a" * 32)
    monkeypatch.setattr(socket, "socket", refuse)
    with memory.client() as client, client.hold("r") as lease:
        assert lease.token < MemoryCluster.isolated().occupy("r")


def test_issuer_and_tokens_differ_from_those_of_a_real_cluster(client: Client) -> None:
    with client.hold("r") as lease:
        assert lease.issuer == "memory"
        assert time.time() * 1e6 - lease.token == pytest.approx(1.7e15, rel=1e-5)


def test_occupy_takes_a_lock_and_revoke_passes_it_to_the_waiter(memory, client, background):
    lease = client.hold("r").acquire()
    token = memory.occupy("r")
    with pytest.raises(LeaseLostError, match="revoked"):
        lease.check()
    waiting = background(client.elect("r").acquire)
    eventually(lambda: client.inspect("r").waiters == 1)
    memory.revoke("r")
    assert waiting.result(PATIENCE).token > token > lease.token


def test_waiter_gets_the_lock_when_a_minimum_hold_expires(client):
    with client.hold("r", at_least=0.2) as first:
        pass
    with client.hold("r", wait=PATIENCE) as second:
        assert second.token > first.token


def test_holders_yields_the_current_holder_and_each_change(memory, client):
    with client.holders("r") as holders:
        assert next(holders) is None
        token = memory.occupy("r", holder="a")
        assert next(holders) == CurrentHolder(holder="a", token=token)
        memory.revoke("r")
        assert asyncio.run(asyncio.wait_for(anext(holders), PATIENCE)) is None
    assert list(holders) == []


def test_holders_ends_when_the_client_closes(client, background):
    next(holders := client.holders("r"))
    waiting = background(next, holders)
    client.close()
    assert isinstance(waiting.exception(PATIENCE), ClientClosedError)


def test_name_of_a_holder_carries_its_address(memory):
    with memory.client(holder="10.0.0.7:8080") as client, client.elect("leader"):
        assert next(client.holders("leader")).holder.rpartition(":")[0] == "10.0.0.7:8080"


@pytest.fixture(params=["sync", "async"])
def decorated(request):
    """Applies a decorator to a function or to its async form, and returns a plain function."""

    def apply(decorator, function):
        async def coroutine(*args, **kwargs):
            return function(*args, **kwargs)

        if request.param == "sync":
            return decorator(function)
        wrapper = decorator(coroutine)
        assert inspect.iscoroutinefunction(wrapper)
        return lambda *args, **kwargs: asyncio.run(wrapper(*args, **kwargs))

    return apply


def test_each_call_has_a_new_hold(client, decorated):
    job = decorated(client.locked(lambda n: f"jobs/{n}"), lambda n: current_lease())
    first, second = job(1), job(n=1)
    assert (first.resource, second.token > first.token) == ("jobs/1", True)
    with pytest.raises(FencepostError, match="no current lease"):
        current_lease()


def test_annotations_may_name_types_that_are_not_defined(client):
    source = """
class Account:
    @client.locked("r")
    def merge(self, other: Account, fee: Decimal = 0) -> Account:
        return other
"""
    names = {"client": client}
    exec(source, names)
    merge = names["Account"].merge
    assert merge(None, "other") == "other"
    assert inspect.getfullargspec(merge).args == ["self", "other", "fee"]


def test_only_the_own_busy_lock_skips_a_call(memory, client, decorated):
    def nest(resource):
        with client.hold(resource):
            return "ran"

    job = decorated(client.locked("job", skip_if_busy=True), nest)
    assert job("free") == "ran"
    with pytest.raises(NotAcquiredError, match="job is held"):
        job("job")
    memory.occupy("job")
    assert job("free") is None
    with pytest.raises(NotAcquiredError):
        decorated(client.locked("job"), nest)("free")


def test_loss_during_a_call_is_raised(memory, client, decorated):
    with pytest.raises(LeaseLostError):
        decorated(client.locked("job", skip_if_busy=True), lambda: memory.revoke("job"))()


def test_function_that_would_run_after_its_hold_is_refused(client):
    def generator():
        yield

    async def async_generator():
        yield

    for function in (generator, async_generator, contextlib.contextmanager(generator), None):
        with pytest.raises(InvalidArgumentError, match="invalid function"):
            client.locked("r")(function)
    with pytest.raises(InvalidArgumentError, match="coroutine"):
        client.locked("r")(lambda: asyncio.sleep(0))()


@pytest.mark.parametrize("arguments", [(), (1,), (1, 2)])
def test_decorator_without_a_resource_says_so(client, arguments):
    @client.locked
    def job(*_):
        pass

    with pytest.raises(InvalidArgumentError, match=r'invalid resource: write @client\.locked\("'):
        job(*arguments)


@pytest.mark.parametrize("issuer", ["prod", "fencepost"])
def test_isolated_cluster_has_low_tokens_with_any_issuer(issuer):
    with MemoryCluster.isolated(issuer).client() as client, client.hold("r") as lease:
        assert lease.issuer == issuer
        assert lease.token < MemoryCluster.isolated().occupy("r")
    with pytest.raises(ValueError, match="invalid issuer"):
        MemoryCluster.isolated("")


def test_outage_gives_no_advice_on_addresses(memory):
    memory.set_available(False)
    with memory.client(timeout=0.2) as client, pytest.raises(CallFailedError) as raised:
        client.inspect("r")
    assert "FENCEPOST_" not in str(raised.value)


@pytest.mark.parametrize("side", ["hold_shared", "hold_exclusive"])
def test_plain_request_is_refused_beside_a_shared_lock(side: str) -> None:
    with MemoryCluster.isolated().client() as client, getattr(client, side)("s"):
        for call in (client.elect("s").acquire, client.locked("s", skip_if_busy=True)(print)):
            with pytest.raises(CallFailedError, match="is in use as a shared lock") as caught:
                call()
            assert not caught.value.is_temporary
            assert not caught.value.can_have_had_effect


@pytest.mark.parametrize("side", ["hold_shared", "hold_exclusive"])
def test_shared_lock_is_refused_until_the_plain_job_has_finished(client: Client, side: str) -> None:
    with client.hold("s", at_least=600):
        with pytest.raises(CallFailedError, match="is in use as a plain lock") as caught:
            getattr(client, side)("s", wait=0.2, timeout=1).acquire()
        assert caught.value.is_temporary
        assert not caught.value.can_have_had_effect
    with getattr(client, side)("s"):
        assert client.inspect("s").token


@pytest.mark.parametrize(
    ("held", "requested"),
    [
        *[(f"s/{end}", "s") for end in ("shared/x", "shared/01", "shared/256", "exclusive/x")],
        ("s/exclusive/exclusive", "s/exclusive"),
    ],
)
def test_similar_names_are_no_shared_lock(held: str, requested: str) -> None:
    cluster = MemoryCluster.isolated()
    cluster.occupy(held)
    with cluster.client() as client, client.hold(requested) as lease:
        lease.check()


def test_slow_reader_of_holders_gets_only_the_last_change(memory, client):
    with client.holders("r") as holders, client.holders("r") as prompt:
        assert next(holders) is next(prompt) is None
        for _ in range(20):
            token = memory.occupy("r")
            while (current := next(prompt)) is None or current.token != token:
                pass
        changes = list(iter(holders.__next__, current))
    assert len(changes) <= 2


def test_close_and_a_cancellation_end_a_wait_for_holders(memory, client, background):
    holders = client.holders("r")
    assert next(holders) is None
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(anext(holders), 0.01))
    token = memory.occupy("r")
    assert next(holders).token == token
    rest = background(list, holders)
    holders.close()
    assert rest.result(PATIENCE) == []


def test_list_reads_pages_in_byte_order_when_it_needs_them(memory):
    async def read():
        return [grant async for grant in client.alist("p/")]

    names = [f"p/{n}" for n in range(1200)] + ["p/\U0001f600", "p/\uffee"]
    tokens = {name: memory.occupy(name, holder="h") for name in [*names, "q"]}
    expected = [
        LiveGrant(resource=name, holder="h", token=tokens[name])
        for name in sorted(names, key=str.encode)
    ]
    with memory.client(timeout=PATIENCE) as client:
        assert list(client.list("p/")) == asyncio.run(read()) == expected
        grants = client.list("p/")
        assert next(grants) == expected[0]
    with pytest.raises(ClientClosedError):
        list(grants)


def test_forked_child_has_an_empty_cluster():
    run_program("""
        memory.occupy("r")
        assert is_held(client)
        if os.fork() == 0:
            os._exit(is_held(client))
        assert os.wait()[1] == 0
    """)
