"""Imports that skip the parts of a library which this process does not use.

Only `cli/run.py` uses these, never the library. Measure before you add a use:
`docs/decisions/0066-start-up-shortcuts-are-measured.md` has the rule and the figures.
"""

import contextlib
import importlib.util
import sys
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def without(name: str) -> Iterator[None]:
    """Run the block's imports as if the module `name` were not installed.

    This suits libraries for which the module is optional. It can still be imported afterwards.
    """
    if name in sys.modules:  # Already loaded, so there is nothing to save.
        yield
        return
    sys.modules[name] = None  # type: ignore[assignment]  # makes its import fail
    try:
        yield
    finally:
        del sys.modules[name]


def defer_init(name: str, **homes: str) -> None:
    """Let a module be imported, and a package's submodules too, without running its code.

    The code runs when one of the module's names is first accessed. Nothing happens if the module is
    already imported, or is not installed. Its parent packages are imported.

    Args:
        name: name of the module or package.
        homes: names that it only re-exports, each with the submodule that defines it.
    """
    try:
        spec = None if name in sys.modules else importlib.util.find_spec(name)
    except ModuleNotFoundError:  # A parent package is missing.
        return
    if spec is None or (loader := spec.loader) is None or name in sys.modules:
        return
    if homes and spec.submodule_search_locations is None:  # It is not a package.
        return
    module = importlib.util.module_from_spec(spec)
    names = vars(module)
    running = threading.RLock()
    has_begun = False

    def finish(attribute: str) -> object:
        nonlocal has_begun
        if attribute in homes:
            return getattr(importlib.import_module(f"{name}.{homes[attribute]}"), attribute)
        # `inspect` probes every module for dunder names, and `from . import _x` probes the package.
        # Neither should run the code.
        skipped = "_" if homes else "__"
        if not attribute.startswith(skipped) or attribute in ("__all__", "__version__"):
            with running:  # Other threads wait for the whole module.
                if not has_begun:
                    has_begun = True
                    loader.exec_module(module)
        if attribute in names:
            return names[attribute]
        if (module_getattr := names["__getattr__"]) is not finish:
            return module_getattr(attribute)
        raise AttributeError(f"module {name!r} has no attribute {attribute!r}")

    names["__getattr__"] = finish
    sys.modules[name] = module
    parent, _, child = name.rpartition(".")
    if parent:
        setattr(sys.modules[parent], child, module)
