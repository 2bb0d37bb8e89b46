"""Lazy package exports: each name is imported on first use.

A package lists each name once, as an import that type checkers and editors follow:

    if TYPE_CHECKING:
        from zlayer_native.client.coordination.lock import Lock as Lock

    LazyExports(globals())

The same imports are read from the package's compiled code, so no source file is needed.
This module imports nothing but `sys`: `import zlayer_native` has to stay quick.
"""

import sys

#: Subpackages that may fail to import on macOS or Windows.
_LINUX_ONLY = tuple(f"zlayer_native.{name}" for name in ("_bridge", "blocking", "node", "replicas"))


class LazyExports:
    """Adds `__getattr__`, `__dir__` and `__all__` to a package, from its type-only imports.

    Names from a module `compat` are in `__all__`, but not in `dir`.

    Args:
        namespace: the package's `globals()`.
        first: a module to import before any of the names.
    """

    def __init__(self, namespace: dict[str, object], *, first: str = "") -> None:
        self._namespace, self._first = namespace, first
        self._package = str(namespace["__name__"])
        self._code = sys._getframe(1).f_code
        self._eager_names = set(namespace)
        self._homes: dict[str, tuple[str, str]] = {}
        namespace.update(__getattr__=self._get, __dir__=self._listed_names)

    def homes(self) -> dict[str, tuple[str, str]]:
        """Map each exported name to its defining module and its name in that module."""
        if not self._homes:
            import dis

            homes, module, original = {}, "", ""
            for instruction in dis.get_instructions(self._code):
                if instruction.opname == "IMPORT_NAME":
                    module = instruction.argval
                elif (
                    instruction.opname == "STORE_NAME"
                    and original
                    and instruction.argval not in self._eager_names
                ):
                    homes[instruction.argval] = module, original
                original = instruction.argval if instruction.opname == "IMPORT_FROM" else ""
            self._homes = homes
        return self._homes

    def _listed_names(self) -> list[str]:
        return [
            name
            for name, (module_name, _) in self.homes().items()
            if not module_name.endswith(".compat")
        ]

    def _load(self, module_name: str, name: str) -> object:
        from importlib import import_module

        try:
            return import_module(module_name)
        except (ImportError, AttributeError) as error:  # Such as a constant that Windows lacks.
            core = import_module("zlayer_native.model.optional_core")
            if module_name.startswith(_LINUX_ONLY) and not core.has_core():
                raise ImportError(
                    core.needs_linux(f"{self._package}.{name}"), name=module_name
                ) from error
            raise

    def _get(self, name: str) -> object:
        value: object
        if name == "__all__":
            value = sorted(self.homes())
        # Python looks up each submodule here before importing it; `co_names` rejects those cheaply.
        elif name in self._code.co_names and name in self.homes():
            from importlib import import_module

            import_module(self._first or self._package)
            module_name, original = self.homes()[name]
            if module_name == self._package:
                value = import_module(f"{module_name}.{original}")
            else:
                value = getattr(self._load(module_name, name), original)
        else:
            raise AttributeError(f"module {self._package!r} has no attribute {name!r}")
        self._namespace[name] = value
        return value
