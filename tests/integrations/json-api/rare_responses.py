"""`rare_responses.py FILE` causes each outcome and each status, and checks the responses against the file."""

import os
import sys
from pathlib import Path
from uuid import uuid4

import schemathesis
from schemathesis.specs.openapi import checks

SECURED, WITHOUT_QUORUM = "https://localhost:7100", "http://127.0.0.1:7101"
PIN, OTHER_PIN = {"cluster_id": os.environ["CLUSTER_ID"]}, {"cluster_id": "1" * 32}
CHECKS = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]
schema = schemathesis.openapi.from_path(sys.argv[1])


def expect(status, outcome, name, body, caller="billing", url=SECURED, headers=None):
    """Returns the body, whose `outcome` or `reason` must be the given one."""
    token = {"Authorization": f"Bearer {Path(f'{caller}.token').read_text().strip()}"} if caller else {}
    case = schema[f"/v1/{name}"]["POST"].Case(body=body, media_type="application/json", headers=token | (headers or {}))
    response = case.call_and_validate(base_url=url, checks=CHECKS, verify="ca.pem", timeout=30)
    answer = response.json() if response.content else {}
    assert (response.status_code, answer.get("outcome", answer.get("reason"))) == (status, outcome), (name, response.text)
    return answer


request = {"resource": "a", "ttl_ms": 600_000, "request_id": str(uuid4())}
lease = expect(200, None, "acquire", request)
expect(200, None, "renew", lease)
expect(200, "admitted", "admit", lease)
assert expect(200, None, "inspect", {"resource": "a"})["grant"]["token"] == lease["token"]
assert expect(200, None, "list", {"prefix": "a"})["grants"][0]["token"] == lease["token"]
expect(409, "held", "acquire", {"resource": "a"})
expect(409, "left", "acquire", {"resource": "a", "wait_ms": 1})
expect(409, "stale", "admit", lease | {"token": "1"})
expect(409, "foreign", "admit", lease | {"issuer": "other"})
expect(409, "ahead", "admit", lease | {"token": str(2**63 - 1)})
expect(400, "REQUEST_ID_REUSED", "acquire", request | {"ttl_ms": 1_000})
expect(400, "INVALID_FIELD", "renew", lease | {"issuer": "other"})
expect(200, "released", "release", lease)
expect(409, "ended", "acquire", request)
expect(409, "ended", "renew", lease)
expect(409, "unknown", "release", lease | {"token": "1"})
ticket = expect(200, None, "acquire", {"resource": "b"})
assert "cluster_id" not in expect(200, None, "resume", ticket | PIN)
expect(409, "ended", "resume", ticket)
expect(429, "LIMIT", "acquire", {"resource": "limited/a"}, caller="limited")
expect(503, "NO_LEADER", "acquire", request, caller=None, url=WITHOUT_QUORUM)
with_lease = dict.fromkeys(["renew", "release", "resume", "admit"], lease)
for name, body in (with_lease | {"acquire": request, "inspect": {"resource": "a"}, "list": {"prefix": "a"}}).items():
    expect(401, "UNAUTHENTICATED", name, body, caller=None)
    expect(403, "PERMISSION_DENIED", name, body, caller="limited")
    refusal = expect(400, "INVALID_FIELD", name, body | OTHER_PIN)
    assert (refusal["field"], refusal["effect"]) == ("cluster_id", "none"), refusal
    assert expect(503, "NO_LEADER", name, body | PIN, caller=None, url=WITHOUT_QUORUM)["effect"] == "none"
    expect(431, None, name, body, headers={"Padding": "x" * 9_000})
