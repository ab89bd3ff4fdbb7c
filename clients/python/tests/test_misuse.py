"""Holds that are never entered, or that wait for themselves."""

import asyncio
import gc
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest
from helpers import eventually

from fencepost import Client, InvalidArgumentError, NotAcquiredError

HOLDS: dict[str, Callable[..., Any]] = {
    "hold": lambda client, **options: client.hold("r", **options),
    "slot": lambda client, **options: client.hold_slot("r", 1, **options),
    "all": lambda client, **options: client.hold_all(["r"], **options),
}


@pytest.mark.parametrize("make", [*HOLDS.values(), lambda c: c.elect("r"), lambda c: c.locked("r")])
def test_dropped_hold_warns_at_its_line(client: Client, make: Callable[[Client], object]) -> None:
    with pytest.warns(RuntimeWarning, match="hold of r was never entered") as warnings:
        assert make(client)
    assert [warning.filename for warning in warnings] == [__file__]
    with pytest.warns(RuntimeWarning, match="never entered"):
        make(client)


def test_hold_as_a_condition_warns_before_it_is_dropped(client: Client) -> None:
    hold = client.hold("r")
    with pytest.warns(RuntimeWarning, match="never entered"):
        assert hold


def test_other_uses_do_not_warn(client: Client, recwarn: pytest.WarningsRecorder) -> None:
    with (hold := client.hold("r")):
        assert hold
    client.hold("r").cancel()
    asyncio.run(client.locked("r")(asyncio.sleep)(0))
    with pytest.raises(InvalidArgumentError):
        client.hold_slot("r", 0)
    gc.collect()
    assert not [warning for warning in recwarn if warning.category is RuntimeWarning]


@pytest.mark.parametrize("wait", [0, 0.01])
@pytest.mark.parametrize("kind", HOLDS)
def test_nested_hold_says_so(client: Client, kind: str, wait: float) -> None:
    with HOLDS[kind](client):
        message = "this client already holds r(/slots/0)?; holds are not reentrant"
        with pytest.raises(NotAcquiredError, match=message), HOLDS[kind](client, wait=wait):
            pass
        with pytest.raises(NotAcquiredError, match=message) as caught:
            asyncio.run(HOLDS[kind](client, wait=wait).__aenter__())
    assert caught.value.resource == "r"


@pytest.mark.parametrize("kind", HOLDS)
def test_competing_hold_is_not_called_nested(client: Client, kind: str) -> None:
    async def compete() -> None:
        with pytest.raises(NotAcquiredError, match=r"; another hold of this client has r\S*$"):
            await HOLDS[kind](client).aacquire()

    async def main() -> None:
        async with HOLDS[kind](client):
            await asyncio.create_task(compete())
        with HOLDS[kind](client):
            await asyncio.to_thread(asyncio.run, compete())
        # Without a block, the lock may have been passed on.
        await HOLDS[kind](client).aacquire()
        await compete()

    asyncio.run(main())


def test_lock_whose_block_has_ended_is_only_busy(client: Client) -> None:
    with client.hold("r", at_least=600):
        pass
    with pytest.raises(NotAcquiredError) as caught, client.hold("r"):
        pass
    assert "reentrant" not in str(caught.value)


def test_nested_election_is_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    async def nest() -> None:
        with suppress(asyncio.CancelledError):
            async with client.elect("r"), client.elect("r"):
                pass

    async def main() -> None:
        task = asyncio.create_task(nest())
        await asyncio.to_thread(eventually, lambda: "holds are not reentrant" in caplog.text)
        task.cancel()

    asyncio.run(main())
