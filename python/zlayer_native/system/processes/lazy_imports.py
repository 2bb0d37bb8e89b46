"""For a helper program that is about to lose its access to the standard library's files."""

import importlib
import sys


def load_lazy_standard_modules() -> None:
    """Load the standard library's modules that some module has imported with `lazy`."""
    while pending := (sys.lazy_modules & sys.stdlib_module_names) - sys.modules.keys():
        importlib.import_module(pending.pop())
