"""The owner of a hold: the start of its holder name, by which another process finds its lock."""

import re

from . import _validate
from ._errors import InvalidArgumentError
from ._operation import Operation, Services
from ._settings import HOLDER_START_CHARS_MAX
from ._ticket import Ticket
from .v1.issuer_pb2 import InspectRequest

# The caller's name if a node has added it, the owner, and the random end of all libraries.
_HOLDER = re.compile(r"(?:[^/]*/)?(?P<owner>[^/]+):[0-9a-f]{10}")


def parse_owner(value: object) -> str:
    owner = _validate.name("owner", value, HOLDER_START_CHARS_MAX)
    if "/" in owner:
        raise InvalidArgumentError("owner", "must not contain a slash")
    return owner


class TicketSearch(Operation[str | None]):
    def __init__(self, resource: str, owner: str) -> None:
        super().__init__()
        self._request = InspectRequest(resource=_validate.name("resource", resource))
        self._owner = parse_owner(owner)

    async def work(self, services: Services) -> None:
        state, _ = await services.calls.call(lambda: self._request)
        grant = state.grant
        match = _HOLDER.fullmatch(grant.holder)
        # Nodes accept a holder name that already begins with the caller's name.
        ticket = Ticket(grant.resource, grant.holder, grant.token.value, state.header.issuer)
        self.result.set(ticket.text() if match and match["owner"] == self._owner else None)
