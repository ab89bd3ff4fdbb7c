"""The threads that pass the client's events and log records to the application's code."""

import math
import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from . import _validate
from ._core import Call, Reader, log_reader
from ._events import Event, Listener
from ._log import logger
from ._mailboxes import spawn_in_main_hub, start_real_thread
from ._waiting import wait

_WARNING_INTERVAL = 60.0

# By process id, the reader whose thread runs.
_log_readers: dict[int, object] = {}


def read_log() -> None:
    """Starts the one thread for the log records of all clients, unless it runs."""

    def log(record: tuple[int, str]) -> None:
        with suppress(BaseException):
            logger.log(record[0], "%s", record[1])

    pid, reader = os.getpid(), log_reader()
    if _log_readers.setdefault(pid, reader) is reader:
        try:
            _read("fencepost-log", reader, log)
        except RuntimeError:
            del _log_readers[pid]
            raise


def read_events(reader: Reader[dict[str, Any]], listener: Listener) -> None:
    """Starts a thread that calls the listener, and ends with the client."""
    warned_at = -math.inf

    def deliver(fields: dict[str, Any]) -> None:
        nonlocal warned_at
        try:
            _validate.sync_result("listener", listener(Event(**fields)))
        except BaseException:
            if (now := time.monotonic()) - warned_at >= _WARNING_INTERVAL:
                warned_at = now
                logger.warning("the listener has failed", exc_info=True)

    _read("fencepost-events", reader, deliver)


def _read[T](name: str, reader: Reader[T], handle: Callable[[T], None]) -> None:
    def run(wait_for: Callable[[Call[list[T]]], None]) -> None:
        while True:
            wait_for(call := reader.read())
            if not (messages := call.result()):
                return
            for message in messages:
                handle(message)

    if not spawn_in_main_hub(partial(run, partial(wait, is_background=True))):
        start_real_thread(name, partial(run, lambda call: call.wait(is_main_thread=False)))
