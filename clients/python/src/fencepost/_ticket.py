"""The text that moves a lock to another process. It is the same in all languages."""

import json
import re
from typing import NamedTuple

from . import _validate
from ._errors import InvalidArgumentError

_BYTES_MAX = 4096
_BYTE_ORDER_MARK = "\ufeff"
_ADVICE = "pass the text that `detach` has returned"


class Ticket(NamedTuple):
    resource: str
    holder: str
    token: int
    issuer: str

    def text(self) -> str:
        fields = self._asdict() | {"token": str(self.token)}
        return json.dumps(fields, ensure_ascii=False, separators=(",", ":"))

    @staticmethod
    def parse(text: object) -> Ticket:
        fields = _fields(text)
        try:
            digits = fields.get("token")
            if not isinstance(digits, str) or not re.fullmatch("[0-9]+", digits):
                raise InvalidArgumentError("token", "must be a string of digits")
            return Ticket(
                _validate.name("resource", fields["resource"]),
                _validate.name("holder", fields["holder"], _validate.NAME_CHARS_MAX),
                _validate.token("token", int(digits)),
                _validate.name("issuer", fields["issuer"], _validate.NAME_CHARS_MAX),
            )
        except KeyError as error:
            raise _invalid(f"it has no {error.args[0]}") from None
        except InvalidArgumentError as error:
            raise _invalid(f"its {error.field} {error.reason}") from None

    def require_issuer(self, issuer: str) -> None:
        if self.issuer != issuer:
            reason = (
                f"its issuer is {self.issuer!r}, but that of this cluster is {issuer!r};"
                " send the ticket to the cluster that it is from"
            )
            raise InvalidArgumentError("ticket", reason)


def _fields(text: object) -> dict[str, object]:
    if not isinstance(text, str):
        raise _invalid(f"must be a str, not {type(text).__name__}")
    text = text.strip().removeprefix(_BYTE_ORDER_MARK).strip()
    if (size := len(text.encode(errors="replace"))) > _BYTES_MAX:
        raise _invalid(f"must have at most {_BYTES_MAX} bytes, not {size}")
    try:
        fields = json.loads(text)
    except ValueError, RecursionError:
        fields = None
    if not isinstance(fields, dict):
        raise _invalid("it is not a JSON object")
    return fields


def _invalid(problem: str) -> InvalidArgumentError:
    return InvalidArgumentError("ticket", f"{problem}; {_ADVICE}")
