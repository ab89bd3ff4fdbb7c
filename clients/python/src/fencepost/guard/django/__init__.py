"""Fenced transactions and middleware for Django. As an installed app, it creates their table."""

from . import _commits, _instances, _loads, _lost_writes, _snapshots
from ._middleware import FencingMiddleware
from ._transaction import fenced, raise_mark

__all__ = ["FencingMiddleware", "fenced", "raise_mark"]

# A project may use the guard without installing the app.
_commits.install()
_lost_writes.install()
_snapshots.install()
_loads.install()
_instances.install()
