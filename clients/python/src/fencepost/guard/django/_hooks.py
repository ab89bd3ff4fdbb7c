"""Wraps a method of Django. Each wrapper calls the method that it replaces."""

from collections.abc import Callable
from functools import wraps
from typing import Any

type Method = Callable[..., Any]


def wrap(owner: object, name: str, make_wrapper: Callable[[Method], Method]) -> None:
    method = getattr(owner, name)
    setattr(owner, name, wraps(method)(make_wrapper(method)))
