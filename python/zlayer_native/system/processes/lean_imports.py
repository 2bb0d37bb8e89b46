"""Imports without the parts of a library that this process does not use."""

from __future__ import annotations

import contextlib
import importlib.util
import sys
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def without(name: str) -> Iterator[None]:
    """Import what the block imports as where the module `name` is not installed.

    For libraries that do without it then. It can be imported afterwards.
    """
    if name in sys.modules:  # Its memory is spent.
        yield
        return
    sys.modules[name] = None  # type: ignore[assignment]  # what Python takes for "not there"
    try:
        yield
    finally:
        del sys.modules[name]


def defer_init(name: str, **homes: str) -> None:
    """Let a module be imported, and a package's submodules too, without running its code.

    That runs when one of its names is first asked for. Nothing happens if the module is imported
    already, or not installed. The packages above it are imported.

    Args:
        name: of the module or package.
        homes: names that it only passes on, each with the submodule that they come from.
    """
    try:
        spec = None if name in sys.modules else importlib.util.find_spec(name)
    except ModuleNotFoundError:  # A package above it.
        return
    if spec is None or (loader := spec.loader) is None or name in sys.modules:
        return
    if homes and spec.submodule_search_locations is None:  # It is no package.
        return
    module = importlib.util.module_from_spec(spec)
    names, running, has_begun = vars(module), threading.RLock(), False

    def finish(attribute: str) -> object:
        nonlocal has_begun
        if attribute in homes:
            return getattr(importlib.import_module(f"{name}.{homes[attribute]}"), attribute)
        # `inspect` and the like ask every module for such names, and `from . import _x` a package.
        skipped = "_" if homes else "__"
        if not attribute.startswith(skipped) or attribute in ("__all__", "__version__"):
            with running:  # Other threads wait for the whole module.
                if not has_begun:
                    has_begun = True
                    loader.exec_module(module)
        if attribute in names:
            return names[attribute]
        if (own := names["__getattr__"]) is not finish:
            return own(attribute)
        raise AttributeError(f"module {name!r} has no attribute {attribute!r}")

    names["__getattr__"] = finish
    sys.modules[name] = module
    parent, _, child = name.rpartition(".")
    if parent:
        setattr(sys.modules[parent], child, module)
