"""Lazy package exports: each name is imported on first use.

A package lists each name as an import that type checkers and editors follow:

    if TYPE_CHECKING:
        from zlayer_native.client.coordination.lock import Lock as Lock

    export_lazily(globals())

`make exports` copies those imports into `_export_table.py`, which is used at run time. This module
imports nothing else: `import zlayer_native` has to stay quick.
"""

from zlayer_native._export_table import EXPORTS

#: Subpackages that may fail to import on macOS or Windows.
_LINUX_ONLY = tuple(f"zlayer_native.{name}" for name in ("_bridge", "blocking", "node", "replicas"))


def export_lazily(namespace: dict[str, object], *, first: str = "") -> None:
    """Add `__getattr__`, `__dir__` and `__all__` to a package.

    Names from a module `compat` are in `__all__`, but not in `dir`.

    Args:
        namespace: the package's `globals()`.
        first: a module to import before any of the names.
    """
    package = str(namespace["__name__"])
    targets = EXPORTS[package]

    def load(name: str) -> object:
        if name not in targets:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        from importlib import import_module

        import_module(first or package)
        module, _, original = targets[name].partition(":")
        if module == package:
            namespace[name] = import_module(f"{module}.{original}")
        else:
            namespace[name] = getattr(_import_for(f"{package}.{name}", module), original)
        return namespace[name]

    def listed_names() -> list[str]:
        return [name for name, target in targets.items() if ".compat:" not in target]

    namespace.update(__getattr__=load, __dir__=listed_names, __all__=list(targets))


def _import_for(public_name: str, module: str) -> object:
    """Import the module that defines a public name, and explain a failure outside Linux."""
    from importlib import import_module

    try:
        return import_module(module)
    except (ImportError, AttributeError) as error:  # Such as a constant that Windows lacks.
        core = import_module("zlayer_native.model.optional_core")
        if module.startswith(_LINUX_ONLY) and not core.has_core():
            raise ImportError(core.needs_linux(public_name), name=module) from error
        raise
