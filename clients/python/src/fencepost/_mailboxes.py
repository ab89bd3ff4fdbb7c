"""Runs an action when a call has finished: in an event loop, in a hub of gevent, or in a thread.

Finalizers and signal handlers can call the client in the middle of another call. So this package
has no mutex, and threads share only dictionaries, whose single operations are atomic.
"""

import asyncio
import itertools
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from typing import Any, Protocol
from weakref import WeakKeyDictionary, ref

from ._core import Call, Port
from ._errors import FencepostError
from ._log import logger

type Action = Callable[[], object]

_keys = itertools.count()


class Mailbox(Protocol):
    def expect(self, call: Call[Any], action: Action) -> None:
        """Runs `action`, which must not block, when the call has finished."""

    def start(self, function: Action) -> None:
        """For an action: runs the application's code, which may block or fail."""


class _PortMailbox:
    def __init__(self) -> None:
        self._port = Port()
        self._actions: dict[int, Action] = {}

    def expect(self, call: Call[Any], action: Action) -> None:
        self._actions[key := next(_keys)] = action
        call.notify(self._port, key)

    def _deliver(self, keys: list[int]) -> None:
        # Each action is the only notification of its waiter, so Ctrl-C must not drop the others.
        interrupt = None
        for key in keys:
            try:
                self._actions.pop(key)()
            except Exception:
                logger.exception("a notification has failed")
            except BaseException as error:
                interrupt = error
        if interrupt:
            raise interrupt

    def _poll(self) -> None:
        self._deliver(self._port.take())


class _ThreadMailbox(_PortMailbox):
    def serve(self) -> None:
        while True:
            self._deliver(self._port.wait())

    def start(self, function: Action) -> None:
        try:
            threading.Thread(target=function, daemon=True).start()
        except RuntimeError:  # No thread can start, but the holder must still stop.
            function()


class _LoopMailbox(_PortMailbox):
    """Only its loop refers to it. So a closed loop frees its tasks, which then end their holds."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        if (descriptor := self._port.fileno()) is None:
            raise NotImplementedError
        # The loop would keep the context of the first caller, with its tracing span.
        Context().run(loop.add_reader, descriptor, self._poll)

    def start(self, function: Action) -> None:
        asyncio.get_running_loop().call_soon(function)


class _ForwardingMailbox:
    """For a loop that cannot watch a pipe, as on Windows."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def expect(self, call: Call[Any], action: Action) -> None:
        _of_thread().expect(call, partial(self.start, action))

    def start(self, function: Action) -> None:
        with suppress(RuntimeError):  # The loop is closed, so its block has stopped.
            self._loop.call_soon_threadsafe(function)


class _HubMailbox(_PortMailbox):
    def __init__(self, hub: Any, keeps_hub_alive: bool) -> None:
        super().__init__()
        if (descriptor := self._port.fileno()) is None:
            raise FencepostError("on Windows, the client does not work with gevent")
        self._pid = os.getpid()
        self._watcher = hub.loop.io(descriptor, 1, ref=keeps_hub_alive)

    def expect(self, call: Call[Any], action: Action) -> None:
        super().expect(call, action)
        if not self._watcher.active:
            self._watcher.start(self._poll)

    def start(self, function: Action) -> None:
        sys.modules["gevent"].spawn(function)

    def _poll(self) -> None:
        super()._poll()
        # A forked child continues with the hub, but the pipe belongs to its parent.
        if not self._actions or self._pid != os.getpid():
            self._watcher.stop()


class _Mailboxes:
    """Those of one process."""

    def __init__(self) -> None:
        # A loop that cannot have one has None.
        self.of_loops = WeakKeyDictionary[asyncio.AbstractEventLoop, ref[_LoopMailbox] | None]()
        self.of_hubs: dict[tuple[Any, bool], Mailbox] = {}
        self.of_thread: dict[None, Mailbox] = {}


# Some servers fork without Python's hooks, so only the process id shows a fork.
_by_process: dict[int, _Mailboxes] = {}


def _mailboxes() -> _Mailboxes:
    pid = os.getpid()
    return _by_process.get(pid) or _by_process.setdefault(pid, _Mailboxes())


def of_running_loop(loop: asyncio.AbstractEventLoop) -> Mailbox:
    known = _mailboxes().of_loops
    try:
        reference = known[loop]
    except KeyError:
        try:
            reference = known[loop] = ref(_LoopMailbox(loop))
        except NotImplementedError:
            reference = known[loop] = None
    return (reference and reference()) or _ForwardingMailbox(loop)


def _gevent_monkey() -> Any:
    """Returns the module `gevent.monkey` if it has replaced the threads, and otherwise None."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey if monkey and monkey.is_module_patched("threading") else None


def of_hub(*, keeps_hub_alive: bool = True) -> Mailbox | None:
    """Returns the mailbox of this thread's hub, if gevent has replaced the threads."""
    if not _gevent_monkey():
        return None
    hub, known = sys.modules["gevent"].get_hub(), _mailboxes().of_hubs
    if (mailbox := known.get((hub, keeps_hub_alive))) is None:
        for key in known.copy():
            if key[0].loop is None:  # The hub was destroyed.
                known.pop(key, None)
        mailbox = known[hub, keeps_hub_alive] = _HubMailbox(hub, keeps_hub_alive)
    return mailbox


def for_callbacks(loop: asyncio.AbstractEventLoop | None) -> Mailbox:
    """Returns the mailbox of a holder with this event loop. Any thread may call it."""
    if loop is None:
        return of_hub() or _of_thread()
    reference = _mailboxes().of_loops.get(loop)
    return (reference and reference()) or _ForwardingMailbox(loop)


def _of_thread() -> Mailbox:
    known = _mailboxes().of_thread
    if (mailbox := known.get(None)) is None:
        new = _ThreadMailbox()
        if (mailbox := known.setdefault(None, new)) is new:
            try:
                start_real_thread("fencepost-callbacks", new.serve)
            except RuntimeError:
                del known[None]
                raise
    return mailbox


def start_real_thread(name: str, function: Action) -> None:
    """Starts a thread that does not keep the process alive, also if gevent has replaced threads."""
    # Tracers pass their current span on to new threads, which outlast it.
    target = partial(Context().run, function)
    if monkey := _gevent_monkey():
        monkey.get_original("_thread", "start_new_thread")(target, ())
    else:
        threading.Thread(target=target, name=name, daemon=True).start()


def spawn_in_main_hub(function: Action) -> bool:
    """Starts a greenlet if gevent runs this thread, and it is the main one. Other hubs may stop."""
    if is_main_hub := bool(_gevent_monkey() and sys.modules["gevent"].get_hub().main_hub):
        sys.modules["gevent"].spawn(function)
    return is_main_hub
