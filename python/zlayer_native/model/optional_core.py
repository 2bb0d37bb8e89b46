"""Whether this installation has the compiled core. On macOS and Windows it has only the client.

The client works without the core. If the core is installed, the client uses it to check selectors
and the contents of a backup, which otherwise needs a server. The client reaches the core only
through this module.
"""

import functools
import importlib.util
import sys
from collections.abc import Container
from typing import Any

from zlayer_native.errors import NotSupported


@functools.cache
def has_core() -> bool:
    """Whether the extension is installed. It is not loaded, to keep `--help` fast."""
    if sys.platform != "linux":
        return False
    try:
        return importlib.util.find_spec("zlayer_native._native") is not None
    except ModuleNotFoundError:  # From a finder that hides it.
        return False


def bridge(module: str) -> Any | None:
    """Return a module of `_bridge`; None without the core."""
    return importlib.import_module(f"zlayer_native._bridge.{module}") if has_core() else None


def require(what: str) -> None:
    """Raise `NotSupported` without the core."""
    if not has_core():
        raise NotSupported(needs_linux(what))


def missing_name(package: str, name: str, public_names: Container[str]) -> Exception:
    """Return the error for a name that a package lacks outside Linux."""
    if name in public_names:
        return ImportError(needs_linux(f"{package}.{name}"), name=package)
    return AttributeError(f"module {package!r} has no attribute {name!r}")


def needs_linux(what: str) -> str:
    """Return the error message for a command or a name that needs the core."""
    return (
        f"`{what}` needs Linux, with the compiled core: this installation has only the client,"
        " which works with a cluster that runs elsewhere"
    )
