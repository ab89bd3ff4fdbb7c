"""What tracers do to a process. tests_traced has the real ones."""

import asyncio
from contextlib import suppress
from contextvars import ContextVar
from functools import wraps
from typing import Any

import grpc
import pytest
from fake_cluster import PATIENCE

from fencepost import Client, LeaseLostError, _channel, _connection

span = ContextVar("span", default="none")


class Interceptor(grpc.UnaryUnaryClientInterceptor):
    def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        raise AssertionError(details)


@pytest.mark.parametrize("name", ["insecure_channel", "secure_channel"])
def test_channels_have_no_interceptors(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    original, tls = getattr(grpc, name), {"ca": b"unused"} if name == "secure_channel" else None

    def intercepted(*arguments: Any) -> grpc.Channel:
        return grpc.intercept_channel(original(*arguments), Interceptor(), Interceptor())

    for patch in (intercepted, wraps(original)(lambda *_: object())):
        monkeypatch.setattr(grpc, name, patch)
        with _channel.open_channel("127.0.0.1:0", "node", tls) as channel:
            assert type(channel).__module__ == "grpc._channel"


def test_span_reaches_callbacks_but_no_calls(
    client: Client, clock: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, spans = _connection.GrpcConnection.send, set()

    def record(*arguments: Any, **options: Any) -> Any:
        spans.add(span.get())
        return send(*arguments, **options)

    async def main() -> None:
        span.set("request")
        lost: asyncio.Future[str] = asyncio.Future()
        with suppress(LeaseLostError):
            async with client.hold("r") as lease:
                lease.on_lost(lambda _: lost.set_result(span.get()))
                clock.advance(30)
                assert await asyncio.wait_for(lost, PATIENCE) == "request"

    monkeypatch.setattr(_connection.GrpcConnection, "send", record)
    asyncio.run(main())
    assert spans == {"none"}
