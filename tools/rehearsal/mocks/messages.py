"""What the mocks receive and return."""

from dataclasses import dataclass, field
from email.message import Message

# The user name, password and token of every mock.
SECRET = "rehearsal"
# In place of a status: the server closes the connection without a response.
DROPPED = 0


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    body: bytes
    # This upload is to fail.
    fails: bool = False


@dataclass
class Response:
    status: int
    # Bytes, or a value for JSON.
    body: object = b""
    headers: dict[str, str] = field(default_factory=dict)
