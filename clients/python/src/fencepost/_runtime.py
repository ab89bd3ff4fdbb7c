"""Starts the Rust client at the first call of each process, and ends it."""

import atexit
import os
from collections.abc import Callable
from contextlib import suppress
from weakref import WeakSet

from . import _failures, _readers, _settings
from ._core import Call, Core, Settings
from ._errors import FencepostError
from ._events import Listener
from ._holding import Holdings
from ._log import logger
from ._waiting import refuse_eventlet, wait

# How many resources a warning names.
_NAMES_MAX = 10


class Runtime:
    """What a `Client` shares with its holds. The Rust client ends when this is unreachable."""

    def __init__(
        self, settings: Callable[[], Settings], holder: str | None, listener: Listener | None
    ) -> None:
        self._settings = settings
        self._holder = holder
        self._listener = listener
        # By process id, because a forked child cannot use its parent's.
        self._started: dict[int, tuple[Core, Holdings]] = {}
        self._is_closed = False

    def core(self) -> Core:
        return self.started()[0]

    def started(self) -> tuple[Core, Holdings]:
        refuse_eventlet()
        if self._is_closed:
            raise _failures.closed(has_effect=False)
        return self._started.get(os.getpid()) or self._start()

    def _start(self) -> tuple[Core, Holdings]:
        holder = self._holder or _settings.process_name()
        core = Core(self._settings(), holder, self._listener is not None)
        _runtimes.add(self)
        started = self._started.setdefault(os.getpid(), (core, Holdings()))
        if started[0] is core:
            try:
                self._start_readers(core)
            except BaseException:
                del self._started[os.getpid()]
                raise
        if self._is_closed:  # A concurrent `close` may have found nothing to close.
            core.close([])
        return started

    def _start_readers(self, core: Core) -> None:
        try:
            if self._listener is not None and (events := core.event_reader()):
                _readers.read_events(events, self._listener)
            _readers.read_log()
        except RuntimeError as error:
            message = f"the client's thread cannot start: {error}"
            raise _failures.failed(message, None, has_effect=False, is_temporary=True) from None

    def close(self, *, blocks_thread: bool) -> Call[object] | None:
        """Returns a call that waits for the cleanup, and for all work but that of the caller."""
        self._is_closed = True
        if not (started := self._started.get(os.getpid())):
            return None
        core, holdings = started
        return core.close(holdings.spare(blocks_thread=blocks_thread))

    def finish(self) -> None:
        """Waits briefly for the cleanup, and logs the locks that the exit leaves behind."""
        if not (started := self._started.get(os.getpid())):
            return
        core, holdings = started
        _warn("the client is closed, but the work under %s still runs", holdings.spared_resources())
        wait(call := core.finish())
        _warn("the process exits before it has released %s", call.result())


def _warn(problem: str, resources: list[str]) -> None:
    if resources:
        names, more = ", ".join(resources[:_NAMES_MAX]), len(resources) - _NAMES_MAX
        subject = f"{names} and {more} more" if more > 0 else names
        logger.warning("%s; the lock stays until it expires", problem % subject)


_runtimes: WeakSet[Runtime] = WeakSet()


@atexit.register
def _finish_all() -> None:
    for runtime in _runtimes.copy():
        with suppress(FencepostError):  # The client has stopped after a panic.
            runtime.finish()
