"""Sends each request of a table in eight ways: by curl and httpx, over HTTP/1.1 and HTTP/2, with TLS and without.

All must get the same status and message. The manual describes the two differences:

- `plain`: a node without TLS ignores `Authorization`, and checks `Host` instead.
- `may_reset`: a node does not read all of an oversized request, and a client may report the reset instead of the response.
"""

import itertools
import json
import ssl
import subprocess
import sys
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import httpx

TOKEN = Path("billing.token").read_text().strip()
HASH = Path("billing.secret").read_text().split()[-1]
LIMITED = Path("limited.token").read_text().strip()
TLS = ssl.create_default_context(cafile="ca.pem")
FREE = '{"resource": "free"}'
INSPECTED = (200, '"free":true')


@dataclass(frozen=True)
class Row:
    name: str
    expected: tuple[int, str]
    """The status, and a part of the body."""
    path: str = "/v1/inspect"
    body: str = FREE
    """NEW stands for an unused name, and LEASE for a lease that was just granted."""
    method: str = "POST"
    headers: dict[str, str | None] = field(default_factory=dict)
    is_streamed: bool = False
    plain: tuple[int, str] | None = None
    """The response without TLS, if it differs."""
    may_reset: bool = False


def credentials(name: str, header: str | None, status: int, text: str) -> Row:
    return Row(name, (status, text), headers={"Authorization": header}, plain=INSPECTED)


TABLE = [
    Row("inspect", INSPECTED),
    Row("acquire", (200, '"token"'), "/v1/acquire", '{"resource": "NEW"}'),
    Row("a name in UTF-8", (200, "größe"), "/v1/acquire", '{"resource": "größe/NEW"}'),
    Row("renew", (200, '"valid_ms"'), "/v1/renew", "LEASE"),
    Row("admit", (200, "admitted"), "/v1/admit", "LEASE"),
    Row("release", (200, "released"), "/v1/release", "LEASE"),
    Row("a held lock", (409, '"held"'), "/v1/acquire", '{"resource": "held"}'),
    Row("a wait that ends", (409, "waited_out"), "/v1/acquire", '{"resource": "held", "wait_ms": 10}'),
    Row("an unknown lease", (409, '"unknown"'), "/v1/renew", '{"resource": "a", "holder": "b", "token": "1"}'),
    # Bodies.
    Row("no length", INSPECTED, is_streamed=True),
    Row("Expect", INSPECTED, headers={"Expect": "100-continue"}),
    Row("a byte order mark", INSPECTED, body="\ufeff" + FREE + "\r\n"),
    Row("the largest body", INSPECTED, body=FREE.ljust(4096)),
    Row("one byte more", (400, "at most 4096 bytes"), body=FREE.ljust(4097)),
    Row("a large body", (400, "at most 4096 bytes"), body=FREE.ljust(200_000)),
    Row("a large body without a length", (400, "at most 4096 bytes"), body=FREE.ljust(200_000), is_streamed=True),
    Row("a body over 1 MiB", (400, "at most 4096 bytes"), body=FREE.ljust(2_000_000), may_reset=True),
    Row("no body", (400, "JSON object"), body=""),
    Row("broken JSON", (400, "JSON object"), body='{"resource": '),
    Row("a missing field", (400, "is required"), body="{}"),
    Row("an unknown field", (400, "is not a field"), "/v1/acquire", '{"resource": "a", "ttl": 5}'),
    Row("no cluster id", INSPECTED, body='{"resource": "free", "cluster_id": null}'),
    Row("an empty cluster id", (400, '"field":"cluster_id"'), body='{"resource": "free", "cluster_id": ""}'),
    # Methods and paths.
    *(Row(method, (405, "must be POST"), method=method, body="") for method in ["GET", "OPTIONS", "DELETE"]),
    Row("PUT", (405, "must be POST"), method="PUT"),
    Row("HEAD", (405, ""), method="HEAD", body=""),
    Row("HEAD of another path", (404, ""), "/", method="HEAD", body=""),
    Row("a health check at this port", (404, "/v1/acquire"), "/readyz", method="GET", body=""),
    Row("a final slash", (404, "/v1/acquire"), "/v1/inspect/"),
    Row("a path of gRPC", (404, "/v1/acquire"), "/fencepost.v1.Issuer/Acquire"),
    Row("a query", (400, "into the body"), "/v1/inspect?resource=a"),
    # Headers.
    Row("a charset", INSPECTED, headers={"Content-Type": "Application/JSON; charset=utf-8"}),
    *(
        Row(f"the type {kind}", (400, "must be application/json"), headers={"Content-Type": kind})
        for kind in [None, "application/x-www-form-urlencoded", "application/grpc"]
    ),
    Row("a large header", INSPECTED, headers={"Cookie": "a" * 7_000}),
    Row("too large a header", (431, ""), headers={"Cookie": "a" * 9_000}, may_reset=True),
    Row("a web page", (403, "Origin"), headers={"Origin": "https://page.test"}),
    Row("another host", INSPECTED, headers={"Host": "locks.test"}, plain=(403, "Host must be localhost")),
    # Credentials.
    Row("a scheme in lower case", INSPECTED, headers={"Authorization": f"bearer  {TOKEN}"}),
    Row("no scheme", INSPECTED, headers={"Authorization": TOKEN}),
    credentials("no credentials", None, 401, "neither a client certificate nor an access token"),
    credentials("an unknown token", "Bearer other", 401, "does not contain the access token"),
    credentials("an empty header", "", 401, "is empty"),
    credentials("an empty token", "Bearer", 401, "is empty"),
    credentials("Basic", "Basic dGVhbTp0b2tlbg==", 401, "curl -u"),
    credentials("the hash", f"Bearer {HASH}", 401, "has the hash"),
    credentials("quotes", f'Bearer "{TOKEN}"', 401, "a quote"),
    credentials("a token with a byte order mark", f"Bearer \ufeff{TOKEN}", 401, "not ASCII"),
    credentials("no right", f"Bearer {LIMITED}", 403, "may not read"),
]


def all_headers(row: Row) -> dict[str, str | None]:
    return {"Content-Type": "application/json", "Authorization": f"Bearer {TOKEN}", **row.headers}


def by_curl(node: str, version: str, row: Row, body: bytes) -> tuple[int, str]:
    command = ["curl", "-sS", "--max-time", "20", "--expect100-timeout", "0.1", "--cacert", "ca.pem", node + row.path]
    command += ["--write-out", "\n%{http_version}\n%{http_code}", "--http2-prior-knowledge" if version == "2" else "--http1.1"]
    command += ["--head", "--output", "/dev/null"] if row.method == "HEAD" else ["--request", row.method]
    if body:
        command += ["--upload-file", "-"] if row.is_streamed else ["--data-binary", "@-"]
    for name, value in all_headers(row).items():
        command += ["--header", {None: f"{name}:", "": f"{name};"}.get(value, f"{name}: {value}")]
    run = subprocess.run(command, input=body, capture_output=True, check=False)
    if run.returncode != 0:
        return 0, run.stderr.decode()
    text, used, status = run.stdout.decode().rsplit("\n", 2)
    assert used == version, used
    return int(status), text


def by_httpx(node: str, version: str, row: Row, body: bytes) -> tuple[int, str]:
    headers = [(name.encode(), value.encode()) for name, value in all_headers(row).items() if value is not None]
    content = iter([body[:5], body[5:]]) if row.is_streamed else body
    try:
        with httpx.Client(http1=version != "2", http2=version == "2", verify=TLS, timeout=20, trust_env=False) as client:
            response = client.request(row.method, node + row.path, headers=headers, content=content)
    except httpx.TransportError as error:
        return 0, repr(error)
    assert response.http_version == f"HTTP/{version}", response.http_version
    return response.status_code, response.text


def acquire(node: str, resource: str) -> str:
    body = json.dumps({"resource": resource, "ttl_ms": 600_000}).encode()
    status, lease = by_httpx(node, "1.1", Row("acquire", (200, ""), "/v1/acquire"), body)
    assert status == 200, lease
    return lease


def find_faults(row: Row, nodes: list[str]) -> list[str]:
    faults = []
    messages: dict[int, str | None] = {}
    clients: list[Callable[[str, str, Row, bytes], tuple[int, str]]] = [by_curl, by_httpx]
    for send, node, version in itertools.product(clients, nodes, ["1.1", "2"]):
        if (send, version) == (by_httpx, "2") and len(row.body) > 1 << 20:
            # httpx ignores the response and the reset while it waits for flow control, and never returns.
            continue
        name = uuid.uuid4().hex
        body = acquire(node, name) if row.body == "LEASE" else row.body.replace("NEW", name)
        status, text = send(node, version, row, body.encode())
        if status == 0 and row.may_reset:
            continue
        expected, part = row.plain if row.plain and node.startswith("http:") else row.expected
        message = json.loads(text).get("message") if status and text else None
        if status != expected or part not in text or TOKEN in text or messages.setdefault(status, message) != message:
            faults.append(f"{row.name}, {send.__name__}, HTTP/{version}, {node}: {status} {text.strip()}")
    return faults if messages else [f"{row.name}: no client got a response"]


def main(nodes: list[str]) -> None:
    for node in nodes:
        acquire(node, "held")
    faults = [fault for row in TABLE for fault in find_faults(row, nodes)]
    if faults:
        sys.exit("\n".join(faults))
    print(f"{len(TABLE)} requests")


if __name__ == "__main__":
    main(sys.argv[1:])
