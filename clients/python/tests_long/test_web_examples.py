"""Runs the web services of examples/ and the manual, and calls them with the usual HTTP clients."""

import asyncio
import socket
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import aiohttp
import httpx
import pytest
import requests
import urllib3
from conftest import PATIENCE
from fastapi import Depends, FastAPI
from fastapi.testclient import TestClient
from pages import DOCS, python_block

from fencepost import Lease
from fencepost.guard import Fence, stale_from_response
from fencepost.testing import MemoryCluster

Start = Callable[..., object]


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("no_proxy", "127.0.0.1")


def serve(start: Start, framework: str, observe: bool) -> str:
    """Starts a service, and returns the URL of its accounts."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        if framework == "fastapi":
            server = f"import uvicorn; uvicorn.run(app, fd={fd})"
        else:
            server = f"import waitress; waitress.serve(app, sockets=[socket.socket(fileno={fd})])"
        code = f"import socket; from accounts_{framework} import app; {server}"
        start("-c", code, pass_fds=[fd], OBSERVE=str(int(observe)))
        return f"http://127.0.0.1:{listener.getsockname()[1]}/accounts"


def headers(token: int, resource: str = "accounts/1", issuer: str = "prod") -> dict[str, str]:
    return Fence(token=token, resource=resource, issuer=issuer).headers()


@pytest.mark.parametrize("observe", [False, True])
@pytest.mark.parametrize("framework", ["django", "flask", "fastapi"])
def test_service_refuses_or_observes(
    start: Start, tmp_path: Path, capfd: pytest.CaptureFixture[str], framework: str, observe: bool
) -> None:
    url = serve(start, framework, observe)
    cases = [
        ("1", headers(5), 200, None),
        ("1", headers(4), 409, None),
        ("01", headers(4), 409, None),
        ("01", headers(4, "accounts/01"), 403, "foreign"),
        ("1", headers(6, issuer="test"), 403, "foreign"),
        ("1", {"x-fencing-token": "x"}, 400, "invalid"),
        ("1", {}, 400, "missing"),
    ]
    for balance, (key, sent, status, result) in enumerate(cases):
        response = httpx.put(f"{url}/{key}?balance={balance}", headers=sent, timeout=PATIENCE)
        is_observed = observe and result is not None
        assert response.status_code == (200 if is_observed else status)
        assert (f"{result} token for /accounts/{key}:" in capfd.readouterr().err) == is_observed
        with closing(sqlite3.connect(tmp_path / "accounts.db")) as db:
            (stored,) = db.execute("SELECT balance FROM accounts").fetchone()
        assert (stored == balance) == response.is_success


def test_django_ignores_other_views(start: Start) -> None:
    url = serve(start, "django", observe=False).replace("accounts", "ping")
    assert httpx.post(url, timeout=PATIENCE).text == "pong"


def test_fastapi_request_fails_if_its_dependency_has_lost_the_lock() -> None:
    cluster, app = MemoryCluster.isolated(), FastAPI()

    def place_order(lease: Lease) -> None:
        if lease.resource == "carts/2":
            cluster.revoke(lease.resource)

    with cluster.client() as client, TestClient(app, raise_server_exceptions=False) as web:
        names = {"app": app, "client": client, "Depends": Depends, "place_order": place_order}
        exec(python_block(DOCS / "reference/clients.md", "Depends("), names)
        assert [web.post(f"/carts/{cart}/checkout").status_code for cart in (1, 2)] == [200, 500]


def test_each_http_client_gives_the_stale_error(start: Start) -> None:
    url = f"{serve(start, 'flask', observe=False)}/1?balance=7"

    async def with_aiohttp(sent: dict[str, str]) -> object:
        async with aiohttp.request("PUT", url, headers=sent) as response:
            return response

    def with_urllib(sent: dict[str, str]) -> object:
        try:
            response = urlopen(Request(url, headers=sent, method="PUT"), timeout=PATIENCE)
        except HTTPError as error:
            response = error
        with response:
            return response

    for put in [
        lambda sent: requests.put(url, headers=sent, timeout=PATIENCE),
        lambda sent: httpx.put(url, headers=sent, timeout=PATIENCE),
        lambda sent: urllib3.request("PUT", url, headers=sent, timeout=PATIENCE),
        lambda sent: asyncio.run(with_aiohttp(sent)),
        with_urllib,
    ]:
        assert stale_from_response(put(headers(5)), 5) is None
        stale = stale_from_response(put(headers(4)), 4)
        assert stale
        assert (stale.presented, stale.required) == (4, 5)
