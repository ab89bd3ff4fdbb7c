"""Tests the guard in frameworks and adapters. .ci/hosts-http runs this file."""

import asyncio
import base64
import dataclasses
from contextlib import asynccontextmanager, closing
from urllib.parse import quote

import celery
import django.http
import django.urls
import httpx
import pytest
from django.conf import settings
from django.core.asgi import get_asgi_application
from fastapi import FastAPI, Request, WebSocket
from mangum import Mangum
from starlette.middleware.gzip import GZipMiddleware
from starlette.testclient import TestClient

from fencepost.guard import Fence, FencingMiddleware, StaleTokenError, fence_of

MARK = 2**53 + 1
RESOURCE = "é, a+b;c"
PATH = "/" + quote(RESOURCE)
VALID = Fence(token=MARK, resource=RESOURCE).headers()
STALE = {**VALID, "x-fencing-token": "7"}


def resource_of(scope):
    return scope["path"].removeprefix(scope.get("root_path", ""))[1:]


def write(fence):
    if fence.token < MARK:
        raise StaleTokenError(fence.token, MARK)
    return fence.resource


def application(**options):
    app = FastAPI(**options)

    @app.put("/{name}")
    def put(request: Request):
        return write(fence_of(request))

    return app


def fenced(app):
    app.add_middleware(FencingMiddleware, resource_of=resource_of)
    return app


def with_other_middleware(app):
    app.middleware("http")(lambda request, call_next: call_next(request))
    app.add_middleware(GZipMiddleware, minimum_size=1)
    return app


def mounted(app, prefix):
    outer = FastAPI(debug=True)
    outer.mount(prefix, app)
    return outer


APPS = {
    "debug page": FencingMiddleware(application(debug=True), resource_of=resource_of),
    "inside other middleware": with_other_middleware(fenced(application(debug=True))),
    "around a mount": fenced(with_other_middleware(mounted(application(debug=True), ""))),
}


def keeps_the_contract(send):
    """`send` takes headers, and returns an httpx response."""
    assert send(VALID).json() == RESOURCE
    assert send({}).status_code == 400
    assert send({**VALID, "x-resource-id": VALID["x-resource-id"] + ",other"}).status_code == 403
    assert send({**VALID, "x-resource-id": "other"}).status_code == 403
    stale = send({**STALE, "accept": "text/html", "accept-encoding": "gzip"})
    assert (stale.status_code, stale.headers["x-required-token"]) == (409, str(MARK))
    assert stale.json()["presented"] == 7


def put(app, path, headers, root_path=""):
    async def put():
        transport = httpx.ASGITransport(app, root_path=root_path)
        async with httpx.AsyncClient(transport=transport, base_url="http://test") as client:
            return await client.put(root_path + path, headers=headers)

    return asyncio.run(put())


@pytest.mark.parametrize("name", APPS)
def test_starlette_test_client(name):
    keeps_the_contract(lambda headers: TestClient(APPS[name]).put(PATH, headers=headers))


@pytest.mark.parametrize("root_path", ["", "/proxy"])
def test_mount_and_root_path(root_path):
    app = mounted(fenced(application()), "/v1")
    keeps_the_contract(lambda headers: put(app, "/v1" + PATH, headers, root_path))


@pytest.mark.parametrize("name", APPS)
def test_mangum(name):
    def send(headers):
        context = {"http": {"method": "PUT", "path": PATH, "sourceIp": "127.0.0.1"}}
        event = {"version": "2.0", "headers": headers, "requestContext": context}
        # Mangum needs a current event loop.
        with closing(asyncio.new_event_loop()) as loop:
            asyncio.set_event_loop(loop)
            result = Mangum(APPS[name])(event, {})
        body = base64.b64decode(result["body"]) if result["isBase64Encoded"] else result["body"]
        return httpx.Response(result["statusCode"], headers=result["headers"], content=body)

    keeps_the_contract(send)


def test_lifespan_and_websockets_pass_without_a_fence():
    @asynccontextmanager
    async def lifespan(_):
        yield {"greeting": "hello"}

    app = fenced(application(lifespan=lifespan))

    @app.websocket("/socket")
    async def socket(websocket: WebSocket):
        with pytest.raises(RuntimeError, match="ignores this request"):
            fence_of(websocket)
        await websocket.accept()
        await websocket.send_text(websocket.state.greeting)

    with TestClient(app) as client, client.websocket_connect("/socket") as websocket:
        assert websocket.receive_text() == "hello"


def django_view(request, name):
    return django.http.HttpResponse(write(fence_of(request.scope)))


urlpatterns = [django.urls.path("<name>", django_view)]


def test_django_gets_the_fence_and_fails_a_stale_write():
    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["test"])
    app = FencingMiddleware(get_asgi_application(), resource_of=resource_of)
    assert put(app, PATH, VALID).text == RESOURCE
    assert put(app, PATH, {}).status_code == 400
    assert put(app, PATH, STALE).status_code == 500


@pytest.mark.parametrize("serializer", ["json", "pickle"])
def test_celery_results_keep_exact_tokens(serializer):
    app = celery.Celery(backend="cache+memory://")
    app.conf.update(result_serializer=serializer, result_accept_content=[serializer])
    fence = Fence(token=MARK, resource=RESOURCE)
    done, failed = celery.uuid(), celery.uuid()
    app.backend.mark_as_done(done, dataclasses.asdict(fence))
    app.backend.mark_as_failure(failed, StaleTokenError(7, MARK))
    assert Fence(**app.AsyncResult(done).result) == fence
    error = app.AsyncResult(failed).result
    assert (type(error), error.presented, error.required) == (StaleTokenError, 7, MARK)
