"""The token's way through HTTP, gRPC and messages, and the way back of a refusal."""

import email
import pickle
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import httpx
import pytest
from helpers import PATIENCE
from starlette.datastructures import Headers

from fencepost import InvalidArgumentError
from fencepost.guard import Fence, ForeignTokenError, stale_from_response
from fencepost.v1.issuer_pb2 import InspectRequest, InspectResponse
from fencepost.v1.issuer_pb2_grpc import IssuerServicer, IssuerStub, add_IssuerServicer_to_server

Pairs = list[tuple[str, str]]

FENCE = Fence(token=2**63 - 1, resource="nächtlich, 100 %", issuer="prod")
PAIRS = list(FENCE.headers().items())
FORMS: dict[str, Callable[[Pairs], object]] = {
    "iterator": iter,
    "httpx": httpx.Headers,
    "joined": lambda pairs: dict(httpx.Headers(pairs)),
    "lists": lambda pairs: {name: [v for n, v in pairs if n == name] for name, _ in pairs},
    "starlette": lambda pairs: Headers(raw=[(n.encode(), v.encode()) for n, v in pairs]),
    "http.server": lambda pairs: email.message_from_string("\n".join(map(": ".join, pairs))),
    "grpc.aio": lambda pairs: grpc.aio.Metadata(*pairs),
    "kafka": lambda pairs: [("a", None), *((n.upper(), v.encode()) for n, v in pairs)],
}


@pytest.mark.parametrize("form", FORMS)
def test_each_form_is_read_unless_a_header_is_repeated(form: str) -> None:
    assert Fence.from_headers(FORMS[form](PAIRS), issuer="prod", resource=FENCE.resource) == FENCE
    for pair in PAIRS:
        with pytest.raises(InvalidArgumentError, match=f"{pair[0]}: the header is repeated"):
            Fence.from_headers(FORMS[form]([*PAIRS, pair]))


def test_other_headers_may_have_any_type() -> None:
    assert Fence.from_headers(dict([*PAIRS, ("x-death", [{"count": 1}]), (1, 2)])) == FENCE


def test_fence_crosses_a_grpc_call() -> None:
    seen: list[object] = []

    class Service(IssuerServicer):
        def Inspect(self, _: object, call: grpc.ServicerContext) -> InspectResponse:  # noqa: N802
            seen.append(call.invocation_metadata())
            return InspectResponse()

    server = grpc.server(ThreadPoolExecutor(1))
    add_IssuerServicer_to_server(Service(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        IssuerStub(channel).Inspect(InspectRequest(), PATIENCE, tuple(FENCE.headers().items()))
    server.stop(None)
    assert Fence.from_headers(seen[0]) == FENCE


@pytest.mark.parametrize("value", [None, 5, "", "%ff", b"\xff", "\u0665", "5\xa0", []])
@pytest.mark.parametrize("name", FENCE.headers())
def test_malformed_or_missing_header_is_named(name: str, value: object) -> None:
    with pytest.raises(InvalidArgumentError, match=name):
        Fence.from_headers({**FENCE.headers(), name: value}, issuer="prod")


@pytest.mark.parametrize(
    ("headers", "options", "field"),
    [
        (None, {}, "x-fencing-token"),
        ("text", {}, "headers"),
        (object(), {}, "headers"),
        (PAIRS, {"issuer": ""}, "issuer"),
        (PAIRS, {"resource": ""}, "resource"),
    ],
)
def test_invalid_argument_is_named(headers: object, options: Any, field: str) -> None:
    with pytest.raises(InvalidArgumentError, match=f"invalid {field}:"):
        Fence.from_headers(headers, **options)


@pytest.mark.parametrize("option", ["issuer", "resource"])
def test_unexpected_name_is_foreign(option: str) -> None:
    with pytest.raises(ForeignTokenError, match=f"{getattr(FENCE, option)}.*other") as caught:
        Fence.from_headers(PAIRS, **{option: "other"})
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def response(status: int, *required: str) -> httpx.Response:
    return httpx.Response(status, headers=[("X-Required-Token", value) for value in required])


def test_conflict_with_a_required_token_is_stale() -> None:
    for token, presented in [(5, 5), (FENCE, FENCE.token)]:
        assert isinstance(token, int | Fence)
        stale = stale_from_response(response(409, str(FENCE.token)), token)
        assert stale
        assert (stale.presented, stale.required) == (presented, FENCE.token)


def test_other_responses_are_not_stale() -> None:
    assert stale_from_response(response(200, "6"), 5) is None
    for required in [(), ("4",), ("+6",), ("6", "6"), ("6, 6",), (str(2**63),)]:
        assert stale_from_response(response(409, *required), 5) is None
    with pytest.raises(InvalidArgumentError, match="invalid response"):
        stale_from_response(409, 5)
