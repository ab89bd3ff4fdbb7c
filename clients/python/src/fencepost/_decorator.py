"""Runs each call of a function in a new hold."""

import functools
import inspect
from annotationlib import Format
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from contextvars import ContextVar
from typing import Any

from ._errors import FencepostError, InvalidArgumentError, NotAcquiredError
from ._hold import Hold
from ._lease import Lease
from ._log import logger

_lease: ContextVar[Lease] = ContextVar("fencepost.lease")


def current_lease() -> Lease:
    """Returns the lease of the innermost running function that `Client.locked` has decorated."""
    try:
        return _lease.get()
    except LookupError:
        message = "there is no current lease: decorate the function with Client.locked"
        raise FencepostError(message) from None


def decorate(function: Any, new_hold: Callable[..., Hold], skip_if_busy: bool) -> Any:
    """Returns a wrapper. `new_hold` gets the arguments of each call."""
    if not callable(function):
        raise InvalidArgumentError("function", f"must be callable, not {type(function).__name__}")
    bodies = (function, type(function).__call__)
    for body in (*bodies, inspect.unwrap(function)):
        if inspect.isgeneratorfunction(body) or inspect.isasyncgenfunction(body):
            reason = "a generator runs after its call has returned; use a `with` block inside it"
            raise InvalidArgumentError("function", reason)

    def skip(error: NotAcquiredError) -> None:
        if not skip_if_busy:
            raise error
        logger.info("skipping %s: %s", getattr(function, "__qualname__", function), error)

    # Only entering is in the `try`, so the error of a nested hold is never taken for a busy lock.
    def call(*args: Any, **kwargs: Any) -> Any:
        hold = new_hold(*args, **kwargs)
        with ExitStack() as stack:
            try:
                lease = stack.enter_context(hold)
            except NotAcquiredError as error:
                return skip(error)
            with _providing(lease):
                result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                reason = "it returned a coroutine, which would run without the lock; make it async"
                raise InvalidArgumentError("function", reason)
            return result

    async def acall(*args: Any, **kwargs: Any) -> Any:
        hold = new_hold(*args, **kwargs)
        async with AsyncExitStack() as stack:
            try:
                lease = await stack.enter_async_context(hold)
            except NotAcquiredError as error:
                return skip(error)
            with _providing(lease):
                return await function(*args, **kwargs)

    is_async = any(map(inspect.iscoroutinefunction, bodies))
    wrapper: Any = functools.update_wrapper(acall if is_async else call, function)
    # Celery checks the arguments of `delay` with a function that ignores `__wrapped__`.
    if inspect.isfunction(function):
        # An annotation may name a class that is defined later, or only for the type checker.
        wrapper.__signature__ = inspect.signature(function, annotation_format=Format.FORWARDREF)
    return wrapper


@contextmanager
def _providing(lease: Lease) -> Iterator[None]:
    before = _lease.set(lease)
    try:
        yield
    finally:
        _lease.reset(before)
