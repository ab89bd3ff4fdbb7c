"""Guards refuse writes with stale fencing tokens, from fencepost or any other lock service."""

from ._asgi import FencingMiddleware, fence_of
from ._fence import Fence, StaleTokenError
from ._sql import GuardedTable, RowNotFoundError

__all__ = [
    "Fence",
    "FencingMiddleware",
    "GuardedTable",
    "RowNotFoundError",
    "StaleTokenError",
    "fence_of",
]
