import asyncio
import time
from typing import Any

import pytest
from register_rules import check_register

from fencepost import Client, InvalidArgumentError
from fencepost.guard import Fence
from fencepost.testing import MemoryCluster

FENCE = Fence(token=5, resource="r", issuer="test")


def test_cluster_in_memory_follows_the_rules_of_the_register() -> None:
    with MemoryCluster.isolated().client() as client:
        check_register(client)


@pytest.mark.parametrize(
    ("token", "once", "field"),
    [(5, False, "token"), (Fence(token=5, resource="r"), False, "issuer"), (FENCE, "no", "once")],
)
def test_invalid_argument_is_named(client: Client, token: Any, once: Any, field: str) -> None:
    with pytest.raises(InvalidArgumentError, match=f"invalid {field}:"):
        client.admit(token, once=once)


def test_cancelled_task_ends_its_call(memory, client):
    old, new = (Fence(token=memory.occupy("r"), resource="r", issuer="memory") for _ in range(2))
    memory.set_available(False)
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(client.aadmit(new), 0.05))
    memory.set_available(True)
    time.sleep(1)  # A retry would come within this time.
    client.admit(old)
