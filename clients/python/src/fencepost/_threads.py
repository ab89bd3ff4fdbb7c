"""Keeps the client's threads and the application's code apart.

Log handlers and callbacks run in other threads than renewals. Finalizers cannot be moved: the
garbage collector runs them in any thread. So code that is about to wait asks `can_wait` first.
"""

import inspect
import logging
import sys
import threading
from _thread import allocate_lock, start_new_thread
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import Context, ContextVar
from functools import partial
from types import FrameType

from ._errors import FencepostError

logger = logging.getLogger("fencepost")

# Bounds the memory behind a blocked log handler. A full cleanup queue can still be reported.
_DEFERRED_MAX = 20_000
# How long closing waits for log handlers, and for the listener.
_FLUSH_SECONDS = 1.0


class _ThreadState(threading.local):
    is_essential = False
    has_started = False
    notifier: Notifier | None = None


_current = _ThreadState()
# gRPC copies the context of the call that starts one of its threads.
is_client_call = ContextVar("fencepost.is_client_call", default=False)


@contextmanager
def essential() -> Iterator[None]:
    """Marks code without which the client makes no progress, so that nothing in it waits."""
    before, _current.is_essential = _current.is_essential, True
    try:
        yield
    finally:
        _current.is_essential = before


def spawn(name: str, function: Callable[[], None]) -> None:
    """Starts an essential thread that does not keep the process alive."""
    # Tracers pass their current span on to new threads, which outlast it.
    target = partial(Context().run, essential()(function))
    threading.Thread(target=target, name=name, daemon=True).start()


def spawn_without_waiting(function: Callable[[], None]) -> None:
    """Like `spawn`, but keeps the GIL. `Thread.start` waits until the thread has begun.

    The new thread leaves the application's code to the notifier of this one.
    """
    notifier = _current.notifier

    def run() -> None:
        _current.notifier = notifier
        function()

    start_new_thread(Context().run, (essential()(run),))


def is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


def can_wait() -> bool:
    """Returns whether the client continues while this thread waits for it."""
    # Daemon threads have stopped when the interpreter finalizes.
    if _current.is_essential or sys.is_finalizing():
        return False
    # The main thread, and one that was seen at its work, are neither gRPC's nor starting.
    if _current.has_started or is_main_thread():
        return True
    frame = inspect.currentframe()
    while frame:
        # gRPC has threads for the client's channels, and for those of the application.
        if frame.f_globals.get("__package__") == "grpc":
            return not is_client_call.get()
        if frame.f_code.co_name == "_bootstrap_inner":
            _current.has_started = not _is_starting(frame)
            return _current.has_started
        frame = frame.f_back
    return True


def _is_starting(bootstrap: FrameType) -> bool:
    """Returns whether a thread has not reached its work yet. The client may wait for that.

    No public interface tells this. If these private names change, tests fail, and a finalizer in
    such a thread delays the client until its own wait ends.
    """
    thread = bootstrap.f_locals.get("self")
    is_of_grpc = (
        getattr(getattr(thread, "_target", None), "__module__", "") == "grpc._cython.cygrpc"
    )
    return is_of_grpc or (isinstance(thread, threading.Thread) and not thread.is_alive())


def require_waiting() -> None:
    if not can_wait():
        raise FencepostError(
            "this thread cannot wait for the client; a finalizer may end a hold, but not start one"
        )


def require_real_threads() -> None:
    """Refuses green threads. gRPC would block all of them, and the renewals too."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if gevent and gevent.is_module_patched("threading"):
        library = "gevent"
        recipe = "copy examples/recipes/gevent_hold.py (docs/reference/clients.md#gevent), or "
    elif eventlet and eventlet.is_monkey_patched("thread"):
        library, recipe = "eventlet", ""
    else:
        return
    raise FencepostError(
        f"{library} has replaced the threads that renew leases; {recipe}use workers with real"
        " threads or processes, such as `gunicorn -k gthread` or `celery worker -P prefork`, or"
        " call the JSON API, which needs no threads (docs/locks-over-http.md)"
    )


class Signal:
    """Wakes up one thread. A `set` before the `wait` counts, and any thread may call it.

    `SimpleQueue.get` can block for ever after a short timeout, and `threading.Event` has a mutex.
    """

    def __init__(self) -> None:
        self._lock = allocate_lock()  # Unlocked means "wake up".
        self._lock.acquire()

    def set(self) -> None:
        if self._lock.locked():
            with suppress(RuntimeError):  # Another thread was first.
                self._lock.release()

    def wait(self, timeout: float = -1) -> bool:
        """Returns whether the signal was set, and clears it."""
        return self._lock.acquire(timeout=timeout)


class Notifier:
    """A thread that runs the application's code for the client's thread."""

    def __init__(self, name: str) -> None:
        # gevent replaces the classes of `queue` even if it leaves the threads alone.
        self._queue: deque[Callable[[], object] | None] = deque()
        self._wakeup = Signal()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def serve_this_thread(self) -> None:
        _current.notifier = self

    def close(self) -> None:
        self.put(None)
        self._thread.join(_FLUSH_SECONDS)

    def backlog(self) -> int:
        return len(self._queue)

    def put(self, function: Callable[[], object] | None) -> None:
        self._queue.append(function)
        self._wakeup.set()

    def _take(self) -> Callable[[], object] | None:
        while not self._queue:
            self._wakeup.wait()
        return self._queue.popleft()

    def _run(self) -> None:
        while function := self._take():
            with suppress(BaseException):
                function()
            del function


def defer(function: Callable[[], object]) -> None:
    """Calls `function`, but not in a thread that renews."""
    if notifier := _current.notifier:
        notifier.put(function)
    else:
        with suppress(Exception):
            function()


def log(level: int, message: str, *values: object, error: BaseException | None = None) -> None:
    """Logs without blocking or failing."""
    with suppress(MemoryError):
        if not _current.notifier or _current.notifier.backlog() < _DEFERRED_MAX:
            defer(partial(logger.log, level, message, *values, exc_info=error))


warn = partial(log, logging.WARNING)
log_error = partial(log, logging.ERROR)
