"""HTTP requests to the registries."""

from email.message import Message
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from .release import PublishError

# For each read or write, not for a whole upload.
TIMEOUT_SECONDS = 300


class NetworkError(PublishError):
    """There is no response, but the request may have had its effect."""


class StatusError(PublishError):
    def __init__(self, method: str, url: str, error: HTTPError) -> None:
        body = error.read(2000).decode(errors="replace")
        super().__init__(f"{method} {url} returned {error.code}: {body}")
        self.status = error.code
        self.headers: Message = error.headers


def request(
    method: str,
    url: str,
    body: bytes | None = None,
    *,
    content_type: str = "application/json",
    accept: str = "application/json, */*",
    authorization: str | None = None,
) -> bytes:
    headers = {"User-Agent": "fencepost-publish", "Accept": accept, "Cache-Control": "no-cache"}
    if body is not None:
        headers["Content-Type"] = content_type
    try:
        message = Request(url, body, headers, method=method)
        if authorization:
            # A redirect may lead to another host.
            message.add_unredirected_header("Authorization", authorization.strip())
        with urlopen(message, timeout=TIMEOUT_SECONDS) as response:
            return bytes(response.read())
    except HTTPError as error:
        raise StatusError(method, url, error) from error
    except (OSError, HTTPException) as error:
        raise NetworkError(f"{method} {url} failed: {error}") from error
    except ValueError as error:
        raise PublishError(f"{method} {url} failed: {error}") from error


def is_temporary(error: PublishError) -> bool:
    """Whether the same request may succeed later."""
    if isinstance(error, StatusError):
        return error.status == 429 or error.status >= 500
    return isinstance(error, NetworkError)


def find(url: str, accept: str = "application/json, */*") -> bytes | None:
    """Returns None only if the server says that there is no such thing."""
    try:
        return request("GET", url, accept=accept)
    except StatusError as error:
        if error.status == 404:
            return None
        raise
