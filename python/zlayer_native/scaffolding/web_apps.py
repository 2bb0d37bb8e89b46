"""Finds the application objects of Flask and FastAPI, and the modules to import them from."""

import ast
import functools
from collections.abc import Iterator
from typing import NamedTuple

from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source, last_name

#: The most assignments, imports and calls that are followed from a name to its application.
_STEPS_MAX = 12
_ROUTE_METHODS = frozenset(
    {"route", "get", "post", "put", "patch", "delete", "websocket", "api_route", "mount"}
    | {"add_url_rule", "register_blueprint", "include_router"}
)


class WebApp(NamedTuple):
    """A way to get an application.

    Attributes:
        source: the module to import.
        name: the application in that module, or the function that creates it.
        arguments: for such a function, its arguments as source code; otherwise None.
        origin: the module that calls the framework's class.
    """

    source: Source
    name: str
    arguments: str | None
    origin: Source


class _Found(NamedTuple):
    origin: Source
    #: The function or class to call; None for an application.
    factory: ast.FunctionDef | ast.ClassDef | None


class AppFinder:
    """Follows names to the applications of one framework.

    Args:
        project: the project.
        class_name: the framework's class, such as `Flask`.
    """

    def __init__(self, project: Project, class_name: str) -> None:
        self._project, self._class_name = project, class_name
        self._known: dict[tuple[Source, str], _Found | None] = {}

    def apps(self) -> Iterator[WebApp]:
        """Yield each way to get an application that needs no guess."""
        if not any(self._class_name in source.text for source in self._project.sources):
            return
        for source in self._project.sources:
            for name in _bindings(source):
                match self._resolve(source, name, _STEPS_MAX):
                    case _Found(origin, None):
                        yield WebApp(source, name, None, origin)
                    case _Found(origin, ast.FunctionDef() as factory):
                        if (arguments := _arguments_for(source, name, factory)) is not None:
                            yield WebApp(source, name, arguments, origin)

    def _resolve(self, source: Source, name: str, steps: int) -> _Found | None:
        if (source, name) not in self._known and steps:
            self._known[source, name] = None  # Ends a cycle of imports.
            found = (
                self._of_binding(source, node, name, steps - 1)
                for node in _bindings(source).get(name, ())
            )
            self._known[source, name] = next(filter(None, found), None)
        return self._known.get((source, name))

    def _of_binding(self, source: Source, node: ast.AST, name: str, steps: int) -> _Found | None:
        match node:
            case ast.ImportFrom(module=module, names=names, level=level):
                original = next(item.name for item in names if (item.asname or item.name) == name)
                other = self._project.modules.find(source, module or "", level)
                return self._resolve(other, original, steps) if other else None
            case ast.ClassDef(bases=bases) if self._class_name in map(last_name, bases):
                return _Found(source, node)
            case ast.FunctionDef():
                inner = [*ast.walk(node)]
                calls = (
                    self._of_value(source, item, steps)
                    for item in inner
                    if isinstance(item, ast.Call)
                )
                returns = any(isinstance(item, ast.Return) and item.value for item in inner)
                created = next(filter(None, calls), None) if returns else None
                return created and _Found(created.origin, node)
        return self._of_value(source, node, steps)

    def _of_value(self, source: Source, node: ast.AST, steps: int) -> _Found | None:
        match node:
            case ast.Name(id=name):
                return self._resolve(source, name, steps)
            case ast.Attribute(value=ast.Name(id=module), attr=name):
                other = self._project.modules.find(source, module)
                return self._resolve(other, name, steps) if other else None
            case ast.Call() if last_name(node) == self._class_name:
                return _Found(source, None)
            case ast.Call(func=ast.Name() | ast.Attribute() as function):
                called = self._of_value(source, function, steps)
                return _Found(called.origin, None) if called and called.factory else None
        return None


@functools.lru_cache(maxsize=1024)
def _bindings(source: Source) -> dict[str, list[ast.AST]]:
    """Return what each name is bound to when the module is imported."""
    bound: dict[str, list[ast.AST]] = {}
    for node in source.tree.body:
        match node:
            case ast.Assign(targets=targets, value=value):
                for target in targets:
                    if isinstance(target, ast.Name):
                        bound.setdefault(target.id, []).append(value)
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value):
                bound.setdefault(name, []).append(value)
            case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
                bound.setdefault(name, []).append(node)
            case ast.ImportFrom(names=names):
                for alias in names:
                    bound.setdefault(alias.asname or alias.name, []).append(node)
    return bound


def _arguments_for(source: Source, name: str, factory: ast.FunctionDef) -> str | None:
    """Return the arguments with which a module calls a factory; None if they are unknown."""
    for call in (node for block in source.main_block for node in ast.walk(block)):
        if isinstance(call, ast.Call) and last_name(call) == name:
            values = [*call.args, *(keyword.value for keyword in call.keywords)]
            if all(isinstance(value, ast.Constant) for value in values):
                return ", ".join(map(ast.unparse, [*call.args, *call.keywords]))
    parameters = factory.args
    required = len(parameters.posonlyargs) + len(parameters.args) - len(parameters.defaults)
    is_defined_here = factory in source.tree.body
    return "" if is_defined_here and not required and all(parameters.kw_defaults) else None


def has_routes(app: WebApp) -> bool:
    """Whether a module adds routes to the application, as with `@app.get` or `app.mount`."""
    return app.arguments is None and any(
        isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and last_name(node.func.value) == app.name
        and node.func.attr in _ROUTE_METHODS
        for node in app.source.nodes
    )
