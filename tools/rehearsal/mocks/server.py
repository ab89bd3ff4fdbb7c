"""Mocks of the registries whose servers cannot be installed, written after their documentation.

    server.py PORT RELEASE_DIRECTORY

Each has a prefix: /crates, /central, /github and /npm. `POST /fail?match=TEXT&after=N` lets N
uploads with this text in their path pass, and answers the next one with an error.
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from central import Central
from crates import Crates
from github import GitHub
from messages import DROPPED, Request, Response
from npm import Npm


class Server(HTTPServer):
    def __init__(self, port: int, release: Path) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.crates = Crates(f"{self.url}/crates", release)
        self.central = Central()
        self.github = GitHub(f"{self.url}/github", release)
        self.npm = Npm(f"{self.url}/npm")
        self.failures: dict[str, int] = {}
        self.requests: list[str] = []

    def handle_one(self, request: Request) -> Response:
        prefix, _, path = request.path[1:].partition("/")
        if prefix == "fail":
            self.failures[request.query["match"]] = int(request.query["after"])
            return Response(200)
        self.requests.append(f"{request.method} {request.path}")
        for match in self.failures:
            if request.body and match in request.path:
                request.fails |= self.failures[match] == 0
                self.failures[match] -= 1
        request.path = path
        mocks = {
            "crates": self.crates.handle,
            "central": self.central.handle,
            "github": self.github.handle,
            "npm": self.npm.handle,
        }
        return mocks[prefix](request) if prefix in mocks else Response(404)


class Handler(BaseHTTPRequestHandler):
    server: Server

    def respond(self) -> None:
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        query = dict(parse_qsl(url.query))
        response = self.server.handle_one(Request(self.command, url.path, query, self.headers, body))
        if response.status == DROPPED:
            return
        content = response.body
        if not isinstance(content, bytes):
            content = json.dumps(content).encode()
        self.send_response(response.status)
        for name, value in {**response.headers, "Content-Length": str(len(content))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = respond  # noqa: N815

    def log_message(self, format: str, *args: object) -> None:
        """Tests read `Server.requests` instead."""


if __name__ == "__main__":
    Server(int(sys.argv[1]), Path(sys.argv[2])).serve_forever()
