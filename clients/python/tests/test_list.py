"""`Client.list` and `Client.alist`."""

from typing import Any

import pytest
from fake_cluster import PATIENCE, TOKEN, FakeCluster, fail

from fencepost import CallFailedError, Client, InvalidArgumentError, LiveGrant
from fencepost._memory import _MemoryConnection
from fencepost.testing import MemoryCluster


def page(*resources: str, next_page_token: str = "") -> dict[str, Any]:
    grants = [{"resource": each, "holder": "h", "token": {"value": TOKEN}} for each in resources]
    return {"grants": grants, "next_page_token": next_page_token}


def test_page_is_read_only_when_it_is_needed(cluster: FakeCluster, client: Client) -> None:
    cluster.script("List", page("a", next_page_token="1"), fail("PERMISSION_DENIED"))
    grants = client.list("")
    assert not cluster.calls["List"]
    assert next(grants).resource == "a"
    assert len(cluster.calls["List"]) == 1
    with pytest.raises(CallFailedError, match="PERMISSION_DENIED"):
        next(grants)


@pytest.mark.parametrize("prefix", ["x" * 161, "\ud800", b"x", None])
def test_invalid_prefix_is_refused_before_the_iteration(prefix: Any) -> None:
    for method in (Client().list, Client().alist):
        with pytest.raises(InvalidArgumentError) as raised:
            method(prefix)
        assert raised.value.field == "prefix"


def test_cluster_in_memory_has_pages_in_byte_order(monkeypatch: pytest.MonkeyPatch) -> None:
    memory, sizes, read_page = MemoryCluster.isolated(), [], _MemoryConnection._list

    def count(*arguments: Any) -> Any:
        response = read_page(*arguments)
        sizes.append(len(response.grants))
        return response

    monkeypatch.setattr(_MemoryConnection, "_list", count)
    names = [f"p/{n}" for n in range(1200)] + ["p/\U0001f600", "p/\uffee"]
    tokens = {name: memory.occupy(name, holder="h") for name in [*names, "p/-free", "q"]}
    memory.revoke("p/-free")
    with memory.client(timeout=PATIENCE) as client:
        assert list(client.list("p/")) == [
            LiveGrant(resource=name, holder="h", token=tokens[name])
            for name in sorted(names, key=str.encode)
        ]
        assert sizes == [100, 1000, 102]
        assert not list(client.list("\U0001f600" * 160))
