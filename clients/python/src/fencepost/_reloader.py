"""The thread that polls the files of credentials. A slow file system must not delay renewals."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from ._attempt_error import AttemptError
from ._credentials import CredentialFiles, Credentials
from ._promise import Promise
from ._threads import Signal, spawn, warn

_POLL_SECONDS = 5.0
# The pause between the two reads of a change while calls wait or fail.
_CONFIRM_SECONDS = 0.25
# How long the first call, or a refused one, waits for the files.
_START_SECONDS = 1.0


class Reloader:
    """Its methods and `use`, which gets the credentials after each poll, run in the loop."""

    def __init__(self, files: CredentialFiles, use: Callable[[Credentials], None]) -> None:
        self._files = files
        self._use = use
        self._wakeup = Signal()
        # Calls wait for this. It is done after a poll that has not begun yet.
        self._requested: Promise[None] | None = None
        self._has_started = self._is_closed = False

    async def start(self) -> None:
        """Waits for the first poll: a client may be days old when a forked child first uses it."""
        if not self._has_started:
            try:
                spawn("fencepost-credentials", partial(self._run, asyncio.get_running_loop()))
            except RuntimeError as error:
                raise AttemptError(str(error), was_sent=False) from None
            self._has_started = True
            await self.reread(_START_SECONDS)

    async def reread(self, timeout: float) -> None:
        """Waits briefly until `use` has got what the files contain now."""
        self._requested = requested = self._requested or Promise()
        self.poll_now()
        await requested.await_within(min(timeout, _START_SECONDS))

    def poll_now(self) -> None:
        self._wakeup.set()

    def close(self) -> None:
        self._is_closed = True
        self._wakeup.set()

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        # The loop passes warnings on to the thread for log handlers.
        report = partial(loop.call_soon_threadsafe, warn)
        is_urgent, has_failed = True, False
        while not self._is_closed and not loop.is_closed():
            requested, self._requested = self._requested, None
            with suppress(RuntimeError, MemoryError):  # The loop may have just closed.
                try:
                    if self._files.poll(report) and (is_urgent or requested):
                        Signal().wait(_CONFIRM_SECONDS)  # Tests mock `time.sleep`.
                        self._files.poll(report)
                    has_failed = False
                except Exception as error:
                    if not has_failed:
                        report(f"the changed credentials cannot be checked; retrying: {error}")
                    has_failed = True
                loop.call_soon_threadsafe(self._use, self._files.current)
                if requested:
                    requested.set(None)
            is_urgent = self._wakeup.wait(_POLL_SECONDS)
