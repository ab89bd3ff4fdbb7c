"""Fenced transactions and middleware for Django. As an installed app, it creates their table."""

from ._middleware import FencingMiddleware
from ._transaction import fenced, raise_mark

__all__ = ["FencingMiddleware", "fenced", "raise_mark"]
