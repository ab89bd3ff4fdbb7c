"""`cut_responses.py PORT NODE_PORT` forwards each request to a node, prints the response, and returns only half of its body."""

import sys
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = self.rfile.read(int(self.headers["Content-Length"]))
        node = HTTPConnection("127.0.0.1", int(sys.argv[2]), timeout=30)
        node.request("POST", self.path, request, {"Content-Type": "application/json"})
        response = node.getresponse()
        body = response.read()
        node.close()
        self.send_response(response.status)
        print(body.decode().strip(), flush=True)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2])


server = HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
print("listening", flush=True)
server.serve_forever()
