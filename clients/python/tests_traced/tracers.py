"""A plugin of pytest that starts the tracer $TRACER, and runs each test in one of its spans.

`.ci/clients/python traced` loads it. The tracers export only to a server in this process.
"""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

# Starts a span.
Tracer = Callable[[], AbstractContextManager[object]]


class Discard(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b"{}")

    do_GET = do_PUT = do_POST  # noqa: N815


def start_collector() -> str:
    server = HTTPServer(("127.0.0.1", 0), Discard)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"


def sentry() -> Tracer:
    import sentry_sdk

    dsn = f"http://test@{start_collector()}/1"
    sentry_sdk.init(dsn=dsn, http_proxy="", traces_sample_rate=1.0)
    return lambda: sentry_sdk.start_span(name="test")


def opentelemetry() -> Tracer:
    from opentelemetry import trace
    from opentelemetry.instrumentation.asyncio import AsyncioInstrumentor
    from opentelemetry.instrumentation.threading import ThreadingInstrumentor
    from opentelemetry.sdk.trace import TracerProvider

    trace.set_tracer_provider(TracerProvider())
    for instrumentor in (AsyncioInstrumentor, ThreadingInstrumentor):
        instrumentor().instrument()
    return lambda: trace.get_tracer("tests").start_as_current_span("test")


def datadog() -> Tracer:
    collector = start_collector()
    os.environ.update(
        DD_TRACE_AGENT_URL=f"http://{collector}",
        DD_DOGSTATSD_URL=f"udp://{collector}",
        DD_INSTRUMENTATION_TELEMETRY_ENABLED="false",
        DD_REMOTE_CONFIGURATION_ENABLED="false",
        DD_CRASHTRACKING_ENABLED="false",
    )
    import ddtrace
    from ddtrace.trace import tracer

    ddtrace.patch(asyncio=True, fastapi=True, futures=True, logging=True, sqlite3=True)
    return lambda: tracer.trace("test")


start_span = {start.__name__: start for start in (sentry, opentelemetry, datadog)}[
    os.environ["TRACER"]
]()


@pytest.fixture(autouse=True)
def _span() -> Iterator[None]:
    with start_span():
        yield
