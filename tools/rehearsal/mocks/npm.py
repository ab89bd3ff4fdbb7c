"""A mock of npm for an account with a second factor, which the rehearsal's Verdaccio cannot have."""

import json
from typing import Any

from messages import SECRET, Request, Response

ONE_TIME_PASSWORD = "123456"


class Npm:
    def __init__(self, url: str) -> None:
        self.url = url
        self.packages: dict[str, Any] = {}

    def handle(self, request: Request) -> Response:
        is_known = request.headers["Authorization"] == f"Bearer {SECRET}"
        match request.method, request.path:
            case "POST", "-/v1/login":
                return Response(200, {"loginUrl": f"{self.url}/login", "doneUrl": f"{self.url}/done"})
            case "GET", "done":
                return Response(200, {"token": SECRET})
            case "GET", "-/whoami":
                return Response(200, {"username": SECRET}) if is_known else Response(401)
            case "GET", name if name in self.packages:
                return Response(200, self.packages[name])
            case "PUT", name if is_known:
                if request.headers["npm-otp"] != ONE_TIME_PASSWORD:
                    return Response(401, {}, {"WWW-Authenticate": "OTP"})
                self.packages[name] = json.loads(request.body)
                return Response(200, {})
        return Response(404)
