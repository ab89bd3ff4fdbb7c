"""Middleware that observes. Django's is in tests_stacks."""

import asyncio

import pytest
import test_guard_asgi as asgi
import test_guard_wsgi as wsgi
from fastapi import Response

from fencepost import InvalidArgumentError
from fencepost.guard import FencingMiddleware, StaleTokenError, fence_of, has_fence

VALID = asgi.headers_for("r")


@pytest.fixture(params=["asgi", "wsgi"])
def send(request):
    def send(headers, handler=has_fence, method="PUT", target="r", **options):
        async def app(scope, *channels):
            await Response(str(handler(scope)))(scope, *channels)

        options |= {"issuer": "prod", "resource_of": lambda _: target}
        if request.param == "asgi":
            return asgi.send(FencingMiddleware(app, **options), "r", headers, method)
        body = wsgi.returning(lambda environ: [str(handler(environ)).encode()])
        return wsgi.send(body, headers, method, **options)

    return send


@pytest.mark.parametrize(
    ("headers", "target", "result"),
    [
        ({}, "r", "missing"),
        (VALID | {"x-fencing-token": "x"}, "r", "invalid"),
        ({"x-fencing-token": "5", "x-resource-id": "r"}, "r", "invalid"),
        (VALID, None, "invalid"),
        (VALID, "other", "foreign"),
        (VALID | {"x-fencing-issuer": "test"}, "r", "foreign"),
    ],
)
def test_refusal_is_reported_and_the_request_has_no_fence(send, headers, target, result):
    seen = []
    assert send(headers, target=target, observe=lambda *report: seen.append(report)).text == "False"
    ((reported, request, message),) = seen
    assert (reported, message) == (result, send(headers, target=target).json()["error"])
    assert not has_fence(request)


def test_acceptable_requests_are_not_reported(send):
    assert send(VALID, observe=lambda *report: pytest.fail(str(report))).text == "True"
    assert send({}, method="GET", observe=lambda *report: pytest.fail(str(report))).text == "False"


def test_guards_still_refuse(send):
    def stale(_):
        raise StaleTokenError(5, 6)

    assert send(VALID, stale, observe=print).status_code == 409
    assert send({}, fence_of, observe=print).status_code == 400


def test_failing_callback_is_logged(send, caplog):
    assert send({}, observe=lambda *_: 1 / 0).status_code == 200
    assert "ZeroDivisionError" in caplog.text


def test_async_callback_is_refused(send, caplog):
    with pytest.raises(InvalidArgumentError, match="observe: must not be async"):
        send({}, observe=asyncio.sleep)
    assert send({}, observe=lambda *_: asyncio.sleep(0)).status_code == 200
    assert "observe: must not be async" in caplog.text


def test_missing_middleware_does_not_look_like_a_missing_token():
    with pytest.raises(RuntimeError, match="not installed"):
        has_fence({})
