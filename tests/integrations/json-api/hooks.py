"""Makes the requests of schemathesis follow the rules that proto/openapi.yaml has only as text.

Invalid requests must follow them too. Otherwise the node would refuse them for another reason than the one under test.
"""

import os
import re
from secrets import token_hex

import schemathesis

TOKEN_MAX = 2**63 - 1
CLUSTER_ID = os.environ["CLUSTER_ID"]


@schemathesis.hook
def before_call(context, case, kwargs):
    if case.meta is None or not isinstance(case.body, dict):
        return
    is_valid = case.meta.generation.mode.is_positive
    body = dict(case.body)
    # Each id is new and not zero, but keeps its form.
    if isinstance(request_id := body.get("request_id"), str):
        body["request_id"] = re.sub("[0-9a-f]", lambda _: token_hex(1)[0], request_id)
    issuer = body.get("issuer")
    if case.path != "/v1/admit" and isinstance(issuer, str) and (is_valid or re.fullmatch("[0-9A-Za-z]{1,80}", issuer)):
        body["issuer"] = "dev"
    if isinstance(cluster_id := body.get("cluster_id"), str) and re.fullmatch("[0-9a-fA-F]{32}", cluster_id):
        body["cluster_id"] = CLUSTER_ID if cluster_id.islower() else CLUSTER_ID.upper()
    # Only the node can make a page token.
    if isinstance(body.get("page_token"), str):
        body["page_token"] = ""
    # At a new resource, a scenario always gets its lease, and no request waits. The wait itself stays, to test its limits.
    starts_scenario = case.path == "/v1/acquire" and case.meta.phase.name.value == "stateful"
    if is_valid and (starts_scenario or (body.get("wait_ms") or 0) > 20):
        body["resource"] = token_hex(16)
    if is_valid and "token" in body:
        token = body["token"]
        # JSON Schema counts 1.0 as an integer, and the pattern of a string limits only its length.
        if isinstance(token, float) or int(token) > TOKEN_MAX:
            body["token"] = min(int(token), TOKEN_MAX)
    case.body = body
