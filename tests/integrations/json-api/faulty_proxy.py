"""`faulty_proxy.py PORT NODE_PORT FAULT` forwards requests to a node, and prints their ids, their pins and the node's responses.

The faults:
  none          only forwards
  cut           returns only half of each response's body
  cut-once      does so for the first response
  wrong         answers with each of WRONG_RESPONSES before it forwards a call
  lose-release  answers each release with status 502, after it has forwarded it
  foreign-CALL  replaces `cluster_id` in this call, as if it reached a node of another cluster
"""

import json
import sys
from collections import Counter
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT, NODE_PORT, FAULT = sys.argv[1:]
BAD_GATEWAY = (502, b"<html>Bad Gateway</html>")
WRONG_RESPONSES = [
    (200, b""),
    (200, b"<html>It works</html>"),
    (200, b"true"),
    (200, b"[1]"),
    (200, b'{"status": "ok"}'),
    (200, b'{"token": "0", "outcome": true}'),
    (200, b'{"token": "1a", "outcome": "ok"}'),
    BAD_GATEWAY,
]
calls_by_path: Counter[str] = Counter()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = self.rfile.read(int(self.headers["Content-Length"]))
        fields = json.loads(request)
        print("id", fields.get("request_id"), flush=True)
        print("pin", fields.get("cluster_id"), flush=True)
        is_cut = FAULT == "cut" or (FAULT == "cut-once" and not calls_by_path)
        attempt = calls_by_path[self.path] % (len(WRONG_RESPONSES) + 1)
        calls_by_path[self.path] += 1
        if FAULT == "wrong" and attempt < len(WRONG_RESPONSES):
            status, body = WRONG_RESPONSES[attempt]
        elif self.path.replace("/v1/", "foreign-") == FAULT:
            status, body = self.forward(json.dumps(fields | {"cluster_id": "1" * 32}).encode())
        else:
            status, body = self.forward(request)
        if FAULT == "lose-release" and self.path == "/v1/release":
            status, body = BAD_GATEWAY
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if is_cut else body)

    def forward(self, request: bytes) -> tuple[int, bytes]:
        node = HTTPConnection("127.0.0.1", int(NODE_PORT), timeout=30)
        node.request("POST", self.path, request, {"Content-Type": "application/json"})
        response = node.getresponse()
        body = response.read()
        node.close()
        print(body.decode().strip(), flush=True)
        return response.status, body


server = ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler)
print("listening", flush=True)
server.serve_forever()
