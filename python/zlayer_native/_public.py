"""Decorators of what is public: where programs import it from, and whether the docs list it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

_Class = TypeVar("_Class", bound=type)
_Method = TypeVar("_Method", bound=Callable[..., Any])


def public(cls: _Class) -> _Class:
    """Set the `__module__` of a class that the package exports, for tracebacks and pickles."""
    cls.__module__ = "zlayer_native"
    return cls


def public_blocking(cls: _Class) -> _Class:
    """Do as `public`, for a class that `zlayer_native.blocking` exports."""
    cls.__module__ = "zlayer_native.blocking"
    return cls


def undocumented(method: _Method) -> _Method:
    """Keep a method that an earlier release offered out of the reference."""
    method.__dict__["is_undocumented"] = True
    return method
