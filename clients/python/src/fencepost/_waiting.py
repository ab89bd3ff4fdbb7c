"""Waits for a call of the native module: in a thread, in a greenlet or in a task.

The client's thread limits each wait, because tests freeze Python's clocks.
"""

import asyncio
import sys
import threading
from functools import partial
from typing import Any

from . import _mailboxes
from ._core import Call
from ._errors import FencepostError


def wait(call: Call[Any], *, is_background: bool = False) -> None:
    """Waits until the call has finished. A wait in the background lets `gevent.wait` return."""
    if mailbox := _mailboxes.of_hub(keeps_hub_alive=not is_background):
        from gevent import get_hub, getcurrent
        from gevent.event import Event

        # A finalizer or a signal handler can run in the hub, which cannot wait for itself.
        if getcurrent() is not get_hub():
            finished = Event()
            mailbox.expect(call, finished.set)
            finished.wait()
            return
    call.wait(threading.get_ident() == threading.main_thread().ident)


def finished(call: Call[Any]) -> asyncio.Future[None]:
    """`wait` for asyncio. Cancelling the future does not affect the call."""
    loop = asyncio.get_running_loop()
    future = loop.create_future()
    _mailboxes.of_running_loop(loop).expect(call, partial(_wake, future))
    return future


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def result[T](call: Call[T]) -> T:
    """Waits for the call, and returns its result. An interruption cancels it."""
    try:
        wait(call)
    except BaseException:
        call.cancel()
        raise
    return call.result()


async def aresult[T](call: Call[T]) -> T:
    """`result` for asyncio."""
    try:
        await finished(call)
    except BaseException:
        call.cancel()
        raise
    return call.result()


def refuse_eventlet() -> None:
    """A wait would block all green threads, also those that could end it."""
    patcher = sys.modules.get("eventlet.patcher")
    if patcher and patcher.is_monkey_patched("thread"):
        raise FencepostError(
            "the client does not work with eventlet; use gevent, or workers with real threads or"
            " processes, such as `gunicorn -k gthread` or `celery worker -P prefork`, or call the"
            " JSON API (docs/locks-over-http.md)"
        )
