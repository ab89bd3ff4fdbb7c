"""Listens to the loads of all objects, because any of them may later meet a fenced transaction."""

from collections.abc import Collection
from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import InstanceState, Mapper, QueryContext

from ._attached import clock, note_refreshed
from ._dropped import note_reloaded
from ._filters import filtered_by, note_created, note_loaded
from ._fingerprints import forget, watch_reads


@event.listens_for(Mapper, "load", raw=True)
def _on_load(state: Any, context: Any) -> None:
    """Runs for each object that the application loads, so it usually only looks up its class."""
    try:
        sources = context.attributes[state.class_]
    except AttributeError:  # There is no query, as in `merge`.
        watch_reads(state.class_)
        return
    except KeyError:
        watch_reads(state.class_)
        sources = context.attributes[state.class_] = filtered_by(context, state.mapper)
    state.fencepost_since = next(clock)  # This is `note_current`, without the cost of a call.
    if sources:
        note_created(state, sources)


@event.listens_for(Mapper, "refresh", raw=True)
def _on_refresh(state: InstanceState[Any], context: object, names: Collection[str] | None) -> None:
    kind: Any = state.class_
    watch_reads(kind)
    if isinstance(context, QueryContext):  # A bulk UPDATE and a composite have none.
        note_loaded(state, context, names)
    note_refreshed(state, names)
    forget(state, names)
    note_reloaded(state, names)
