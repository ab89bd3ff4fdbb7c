"""Reads the pages of `Client.list`."""

from collections.abc import Iterator
from dataclasses import dataclass

from . import _validate
from ._operation import Operation, Services
from .v1 import issuer_pb2 as pb

# A node counts a List against its limits by the size that it asks for, and most lists are short.
_FIRST_PAGE_SIZE = 100
_PAGE_SIZE = 1000


@dataclass(frozen=True, kw_only=True)
class LiveGrant:
    """A lock that was held when `Client.list` read it."""

    resource: str
    holder: str
    token: int


class PageRead(Operation[list[LiveGrant]]):
    def __init__(self, request: pb.ListRequest) -> None:
        super().__init__()
        self._request = request
        self.next_page_token = ""

    async def work(self, services: Services) -> None:
        page, _ = await services.calls.call(lambda: self._request)
        self.next_page_token = page.next_page_token
        self.result.set([_live_grant(grant) for grant in page.grants])


def page_reads(prefix: str) -> Iterator[PageRead]:
    """Checks the prefix at once. The caller must run each read before it takes the next."""

    def reads(request: pb.ListRequest) -> Iterator[PageRead]:
        yield (read := PageRead(request))
        while token := read.next_page_token:
            request = pb.ListRequest(prefix=prefix, page_size=_PAGE_SIZE, page_token=token)
            yield (read := PageRead(request))

    return reads(pb.ListRequest(prefix=_validate.prefix(prefix), page_size=_FIRST_PAGE_SIZE))


def _live_grant(grant: pb.Grant) -> LiveGrant:
    return LiveGrant(resource=grant.resource, holder=grant.holder, token=grant.token.value)
