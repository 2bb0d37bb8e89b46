"""Finds the steps of one replica's life, and makes one of them raise or hang.

A step is any function of `zlayer_native.replicas` that is called with the replica, its fence, or a
name or path of it. So a new one is tested without being listed anywhere.
"""

import asyncio
import functools
import importlib
import inspect
import pkgutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from zlayer_native import replicas

#: The isolation itself, with the runner that applies it.
_NOT_STEPS = ("isolation.", "runner.")
#: Programs, which the daemon never imports.
_PROGRAMS = ("copy_program", "https_probe", "helper_main", "run_function")


class Planted(Exception):
    """No code expects it, and its text is not UTF-8."""

    def __init__(self) -> None:
        super().__init__("odd\udce9")


class Steps:
    """Wraps all functions.

    Args:
        exclusive: prefixes of functions that no other replica uses, which are steps whatever they
            are called with.

    Attributes:
        fence: of the replica that is followed.
        seen: its steps so far, each with where it runs: as a `coroutine`, in a `thread`, or on the
            `loop`. Those of the last kind must not wait; `test_hanging_paths.py` is about them.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch, exclusive: tuple[str, ...] = ()) -> None:
        self._exclusive = exclusive
        self.follow(-1)
        found = pkgutil.walk_packages(replicas.__path__, f"{replicas.__name__}.")
        names = [module.name for module in found if not module.name.endswith(_PROGRAMS)]
        for module in [*map(importlib.import_module, names)]:
            classes = filter(inspect.isclass, vars(module).values())
            for owner in [module, *(own for own in classes if own.__module__ == module.__name__)]:
                for key, value in [*vars(owner).items()]:
                    if inspect.isfunction(value) and value.__module__ in names:
                        name = f"{value.__module__}.{value.__qualname__}".split(".", 2)[2]
                        if not name.startswith(_NOT_STEPS) and not key.startswith("__"):
                            monkeypatch.setattr(owner, key, self._wrapped(name, value))

    def follow(self, fence: int, step: tuple[str, str] | None = None, fault: str = "") -> None:
        self.fence, self._step, self._fault = fence, step, fault
        self.seen: dict[tuple[str, str], None] = {}
        self._released = threading.Event()

    @property
    def is_hit(self) -> bool:
        return self._step in self.seen

    def release(self) -> None:
        self._released.set()

    def _is_own(self, value: Any) -> bool:
        if isinstance(value, dict):
            return any(self._is_own(value.get(key)) for key in ("fence", "folder", "target"))
        if not isinstance(value, int | str | Path):
            value = getattr(value, "path", None) or getattr(value, "_file", None)
        return isinstance(value, int | str | Path) and str(self.fence) in str(value)

    def _hold(self, step: tuple[str, str], arguments: tuple[Any, ...]) -> threading.Event | None:
        if self.fence < 0 or not (
            step[0].startswith(self._exclusive) or any(map(self._is_own, arguments))
        ):
            return None
        self.seen[step] = None
        if step != self._step or self._released.is_set():
            return None
        if self._fault == "raises":
            raise Planted
        return self._released

    def _wrapped(self, name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        async def coroutine(*arguments: Any, **keywords: Any) -> Any:
            released = self._hold((name, "coroutine"), arguments)
            while released and not released.is_set():  # noqa: ASYNC110 - threads share the event
                await asyncio.sleep(0.01)
            return await function(*arguments, **keywords)

        def plain(*arguments: Any, **keywords: Any) -> Any:
            where = "loop" if threading.current_thread() is threading.main_thread() else "thread"
            if released := self._hold((name, where), arguments):
                released.wait()
            return function(*arguments, **keywords)

        is_async = inspect.iscoroutinefunction(function)
        return functools.wraps(function)(coroutine if is_async else plain)
