"""The page of the Python API: what `zlayer_native` exports, with signatures and docstrings."""

import ast
import inspect
from annotationlib import Format
from collections.abc import Iterator
from pathlib import Path
from types import FunctionType
from typing import Any

import zlayer_native
from references.markdown import docstring
from zlayer_native.pytest_plugin import TemporaryCluster

#: The names that come first, as in the package's docstring.
_FIRST = (
    *("Cluster", "Client", "Lock", "Leadership", "KV", "KeyValue", "Replicated", "command"),
    *("LockTimeout", "LockLost", "ZLayerError"),
)
#: The other headings, each with the packages that define what stands below it.
_GROUPS = {
    "Clusters, workers and their views": (
        "client.",
        "library.",
        "model.values",
        "model.views",
        "node.cluster",
        "node.worker",
    ),
    "Services and jobs": ("model.services", "model.jobs"),
    "Configuration": ("node.config",),
    "Leases, the Raft log and logging": ("_bridge",),
    "Errors": ("errors",),
}


class _Written:
    """An annotation whose `repr` is what the source says."""

    def __init__(self, text: str) -> None:
        self._text = text

    def __repr__(self) -> str:
        return self._text


def page() -> str:
    """Return the page."""
    about = (inspect.getdoc(zlayer_native) or "").partition("\n\nPYTEST_DONT_REWRITE")[0]
    parts = [f"# Python API\n\n{docstring(about)}"]
    targets = _defining_modules()
    names = [
        name for name in dir(zlayer_native) if name not in ("__version__", "blocking", *_FIRST)
    ]
    parts.append("## Locks, elections and values\n\n")
    for name in _FIRST:
        parts += _of(name, getattr(zlayer_native, name))
    stubs = _stubs()
    for title, packages in _GROUPS.items():
        parts.append(f"## {title}\n\n")
        for name in names:
            if targets[name].removeprefix("zlayer_native.").startswith(packages):
                parts += _of(name, stubs.get(name, getattr(zlayer_native, name)))
    parts.append(f"## Without asyncio\n\n{docstring(inspect.getdoc(zlayer_native.blocking) or '')}")
    for name in dir(zlayer_native.blocking):
        parts += _of(f"blocking.{name}", getattr(zlayer_native.blocking, name))
    parts += ["## The pytest fixture\n\n", *_of("TemporaryCluster", TemporaryCluster)]
    return "".join(parts)


def _defining_modules() -> dict[str, str]:
    """Return the module from which the package imports each name."""
    nodes = ast.walk(ast.parse(inspect.getsource(zlayer_native)))
    imports = (node for node in nodes if isinstance(node, ast.ImportFrom))
    return {alias.name: node.module or "" for node in imports for alias in node.names}


def _stubs() -> dict[str, Any]:
    """Return the core's classes as their stub declares them: only that has their types."""
    source = Path(zlayer_native.__file__).with_name("_native.pyi").read_text()
    declared: dict[str, Any] = {"__name__": "zlayer_native"}
    exec(source, declared)  # noqa: S102
    return {name: declared[name] for name in declared["__all__"]}


def _of(name: str, value: Any) -> Iterator[str]:
    yield f"### {name}\n\n"
    text = inspect.getdoc(value) or ""
    if not isinstance(value, type) or "\nArgs:\n" in text:  # Others are made by the package.
        yield _signature(name, value)
    yield docstring(text)
    if isinstance(value, type):
        for member, found in _members(value).items():
            yield f"#### {name}.{member}\n\n"
            if isinstance(found, FunctionType):
                yield _signature(member, found)
            yield docstring(inspect.getdoc(found) or "")


def _members(cls: type) -> dict[str, Any]:
    """Return the public methods and properties that the package defines, inherited ones too."""
    found: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        if base.__module__.startswith("zlayer_native"):
            found |= {name: _plain(value) for name, value in vars(base).items()}
    return {
        name: value
        for name, value in found.items()
        if isinstance(value, FunctionType | property) and not name.startswith("_")
    }


def _plain(value: Any) -> Any:
    return value.__func__ if isinstance(value, classmethod | staticmethod) else value


def _signature(name: str, value: Any) -> str:
    try:
        found = inspect.signature(value, annotation_format=Format.STRING)
    except ValueError:  # Made in Rust, without a signature.
        return ""
    parameters = [
        each.replace(annotation=_as_written(each.annotation))
        for each in found.parameters.values()
        if each.name not in ("self", "cls")
    ]
    shown = found.replace(
        parameters=parameters, return_annotation=_as_written(found.return_annotation)
    )
    is_async = inspect.iscoroutinefunction(value)
    return f"```python\n{'async ' * is_async}{name.rpartition('.')[2]}{shown}\n```\n\n"


def _as_written(annotation: Any) -> Any:
    return _Written(annotation) if isinstance(annotation, str) else annotation
