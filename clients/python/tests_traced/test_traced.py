"""A holder, a waiter and a watch at a real node, under the tracer that `tracers` has started."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from fencepost import Client, Event
from tests.helpers import PATIENCE, eventually
from tests_traced.tracers import start_span


@pytest.mark.parametrize("is_async", [False, True])
def test_waiter_and_watch_delay_no_renewal(endpoint: str, is_async: bool) -> None:
    async def wait_in_task() -> int:
        async with client.hold("r", wait=PATIENCE) as lease:
            await client.aadmit(lease)
            return (await anext(holders)).token

    def wait() -> int:
        with start_span():
            if is_async:
                return asyncio.run(wait_in_task())
            with client.hold("r", wait=PATIENCE) as lease:
                client.admit(lease)
                return next(holders).token

    events: list[Event] = []
    client = Client(endpoint, timeout=PATIENCE, listener=events.append)
    with ThreadPoolExecutor() as pool, client, client.holders("r") as holders:
        with client.hold("r", ttl=4) as first:
            assert next(holders).token == first.token
            waiter = pool.submit(wait)
            eventually(lambda: first.check() or sum(e.kind == "renewed" for e in events) >= 4)
            assert client.inspect("r").waiters == 1
        assert waiter.result(PATIENCE) > first.token
