import asyncio
import logging
import threading
import time
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest
from helpers import PATIENCE, eventually

from fencepost import (
    CallFailedError,
    ClientClosedError,
    HoldCancelledError,
    InvalidArgumentError,
    LeaseLostError,
    TicketRefusedError,
)


def summary(events):
    return [f"{event.kind} {event.resource}" for event in events]


def test_life_of_a_lease(memory, client, heard):
    with client, client.hold("r", ttl=6) as lease:
        memory.set_available(False)
        eventually(lambda: len(heard) > 1)
        memory.set_available(True)
        eventually(lambda: heard[-1].kind == "renewed")
    kinds = list(dict.fromkeys(event.kind for event in heard))
    assert kinds == ["acquired", "renewal_failed", "renewed", "released"]
    assert isinstance(heard[1].error, CallFailedError)
    assert heard[1].error.code == 14
    assert heard[-1].duration > 1
    assert {(event.resource, event.token, event.ttl) for event in heard} == {("r", lease.token, 6)}


@pytest.mark.parametrize("cause", ["revoked", "maximum_hold", "closed"])
def test_loss_is_the_only_end(memory, client, heard, cause):
    with client, suppress(LeaseLostError), client.elect("r") as lease:
        actions = {
            "revoked": partial(memory.revoke, "r"),
            "maximum_hold": partial(lease.move_at_most, 0),
            "closed": client.close,
        }
        actions[cause]()
        eventually(lambda: len(heard) == 2)
    assert summary(heard) == ["acquired r", "lost r"]
    assert isinstance(heard[1].error, LeaseLostError)
    assert heard[1].error.cause == cause


def test_hold_without_its_lock_has_a_reason_and_an_error(memory, client, heard, background):
    ticket = client.hold("r").acquire().detach(600)
    memory.occupy("r")
    cancelled = client.hold("r")
    cancelled.cancel()
    for hold in client.hold("r"), client.resume(ticket), cancelled:
        with suppress(Exception):
            hold.acquire()
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(client.elect("r").aacquire(), 0.2))
    eventually(lambda: len(heard) == 6)
    background(client.elect("r").acquire)
    eventually(lambda: client.inspect("r").waiters == 1)
    client.close()
    assert summary(heard[2:]) == ["not_acquired r"] * 5
    assert Counter((event.reason, type(event.error)) for event in heard[2:]) == {
        ("busy", type(None)): 1,
        ("other", TicketRefusedError): 1,
        ("other", HoldCancelledError): 2,
        ("other", ClientClosedError): 1,
    }


def test_bad_listener_delays_neither_renewals_nor_closing(memory, caplog):
    heard, proceed = [], threading.Event()

    def listener(event):
        heard.append(event)
        proceed.wait()
        raise SystemExit

    with memory.client(listener=listener) as client, client.hold("r", ttl=2):
        for _ in range(300):
            with client.hold("other"):
                pass
        time.sleep(2.5)
    assert len(heard) == 1
    proceed.set()
    eventually(lambda: summary(heard[-1:]) == ["released r"])
    assert summary(heard).count("released other") == 300
    assert caplog.messages.count("the listener has failed") == 1


def test_log_handler_can_block_and_use_the_client(client):
    entered, proceed = threading.Event(), threading.Event()

    class Handler(logging.Handler):
        def emit(self, record):
            with client.hold("log"):
                assert record.levelname == "WARNING"
                assert "ends with a slash" in record.getMessage()
                entered.set()
            proceed.wait(PATIENCE)

    logging.getLogger("fencepost").addHandler(handler := Handler())
    try:
        with client.hold_shared("100%s/", ttl=2):
            assert entered.wait(PATIENCE)
            time.sleep(2.5)
    finally:
        proceed.set()
        logging.getLogger("fencepost").removeHandler(handler)


def test_listener_can_use_and_close_the_client(memory):
    seen = []

    def listener(event):
        if event.kind == "acquired":
            seen.append(client.inspect("r").token)
            client.close()
        seen.append(event.kind)

    client = memory.client(timeout=2 * PATIENCE, listener=listener)
    with pytest.raises(LeaseLostError, match="closed"), client.hold("r") as lease:
        eventually(lambda: lease.remaining() == 0)
    eventually(lambda: seen == [lease.token, "acquired", "lost"])


class AsyncListener:
    async def __call__(self, event):
        raise AssertionError(event)


@pytest.mark.parametrize("listener", [AsyncListener(), partial(asyncio.sleep), asyncio.sleep, 1])
def test_unusable_listener_is_refused(memory, listener):
    with pytest.raises(InvalidArgumentError, match="invalid listener"):
        memory.client(listener=listener)


def test_listener_that_returns_a_coroutine_is_logged(memory, caplog):
    with memory.client(listener=lambda event: AsyncListener()(event)) as client, client.hold("r"):
        eventually(lambda: "invalid listener: must not be async" in caplog.text)
