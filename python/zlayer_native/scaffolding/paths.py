"""Works out the paths and URLs that a project's expressions may stand for, without running them."""

import ast
import functools
import itertools
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source, argument, dotted_name, last_name
from zlayer_native.scaffolding.variables import reads_in

#: Stands for the project's folder, as an absolute path, and for a part that is unknown.
PROJECT, UNKNOWN = "/\1", "\0"
#: The most names and calls that are followed, and the most values of one expression.
_STEPS_MAX, _VALUES_MAX = 16, 8
_TEXT_MAX = 1000
_JOINING = frozenset({"join", "Path", "PurePath", "PosixPath", "safe_join"})
_UNCHANGING = frozenset({"str", "fspath", "normpath", "as_posix", "expanduser", "strip"})
_RESOLVING = frozenset({"abspath", "realpath", "resolve", "absolute"})
_PLACEHOLDER = re.compile(r"%[sd]|\{\w*\}")


class Paths:
    """Evaluates the expressions of one program.

    Args:
        project: the project.
        sources: the files of the program, in which settings are looked up by name.
        folder: the folder in which the program starts.
        variables: the environment variables that it gets.
    """

    def __init__(
        self,
        project: Project,
        sources: Sequence[Source],
        folder: PurePosixPath,
        variables: Mapping[str, str],
    ) -> None:
        self._project, self._sources, self._variables = project, sources, variables
        self._cwd = posixpath.normpath(f"{PROJECT}/{folder}")
        self._known: dict[ast.AST, list[str]] = {}

    def values(self, source: Source, node: ast.AST | None, steps: int = _STEPS_MAX) -> list[str]:
        """Return the texts that an expression may have; at least one, which may be `UNKNOWN`."""
        if node is None or not steps:
            return [UNKNOWN]
        if node not in self._known:
            self._known[node] = [UNKNOWN]  # Ends a cycle of assignments.
            texts = itertools.islice(self._evaluate(source, node, steps - 1), _VALUES_MAX**2)
            found = [text for text in dict.fromkeys(texts) if text != UNKNOWN]
            found = [text for text in found if len(text) < _TEXT_MAX][:_VALUES_MAX]
            self._known[node] = found or [UNKNOWN]
        return self._known[node]

    def in_project(self, path: str, start: str | None = None) -> str | None:
        """Return a path relative to the project's folder; None if it may lie elsewhere."""
        absolute = posixpath.normpath(posixpath.join(start or self._cwd, path))
        is_inside = f"{absolute}/".startswith(f"{PROJECT}/") and not path.startswith((UNKNOWN, "~"))
        return absolute.removeprefix(PROJECT).lstrip("/") if is_inside else None

    def of_flask(self, name: str) -> list[str]:
        """Return the `root_path`, `instance_path` or `static_folder` of the program's Flask app."""
        for source in self._sources:
            for call in (node for node in source.nodes if last_name(node) == "Flask"):
                if not isinstance(call, ast.Call):
                    continue
                root = f"{PROJECT}/{source.path.parent}"
                if (given := argument(call, name)) is not None:
                    return [posixpath.join(root, text) for text in self.values(source, given)]
                if name == "instance_path":
                    return [f"{PROJECT}/{self._project.modules.import_path(source)[0]}/instance"]
                return [f"{root}/static" if name == "static_folder" else root]
        return []

    def _evaluate(self, source: Source, node: ast.AST, steps: int) -> Iterable[str]:
        values = functools.partial(self.values, source, steps=steps)
        if read := next((read for read in reads_in(source) if read.node is node), None):
            given = self._variables.get(read.name)
            return [given] if given else values(read.default)
        match node:
            case ast.Constant(value=str(text)):
                return [text]
            case ast.Name(id="__file__"):
                return [f"{PROJECT}/{source.path}"]
            case ast.Name(id=name):
                return self._of_all(self._bindings(source, node, name), steps)
            case ast.JoinedStr(values=parts):
                return map("".join, itertools.product(*map(values, parts)))
            case ast.FormattedValue(value=value) | ast.Await(value=value):
                return values(value)
            case ast.AnnAssign(value=value):
                return values(value)
            case ast.BinOp(left=left, op=ast.Add(), right=right):
                return map("".join, itertools.product(values(left), values(right)))
            case ast.BinOp(left=left, op=ast.Div(), right=right):
                return _joined([values(left), values(right)])
            case ast.BinOp(left=left, op=ast.Mod(), right=right):
                parts = right.elts if isinstance(right, ast.Tuple) else [right]
                return _formatted(values(left), [*map(values, parts)])
            case ast.BinOp(left=left, op=ast.Sub(), right=ast.Constant(value=int(levels))):
                return (_above(text, levels) for text in values(left))  # django-environ's `Path`.
            case ast.BoolOp(values=options):
                return itertools.chain(*map(values, options))
            case ast.IfExp(body=body, orelse=other):
                return [*values(body), *values(other)]
            case ast.Attribute(value=value, attr="parent"):
                return (_above(text, 1) for text in values(value))
            case ast.Subscript(
                value=ast.Attribute(value=value, attr="parents"),
                slice=ast.Constant(value=int(index)),
            ):
                return (_above(text, index + 1) for text in values(value))
            case ast.Attribute(attr="root_path" | "instance_path" | "static_folder" as name):
                return self.of_flask(name)
            case ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
                return self._of_all(self.settings.get(name, ()), steps)
            case ast.Call():
                return self._of_call(source, node, steps)
        return ()

    def _of_call(self, source: Source, call: ast.Call, steps: int) -> Iterable[str]:
        values = functools.partial(self.values, source, steps=steps)
        function = call.func
        name = function.attr if isinstance(function, ast.Attribute) else last_name(call)
        receiver = function.value if isinstance(function, ast.Attribute) else None
        subject = call.args[0] if call.args else receiver
        arguments = [*map(values, call.args)]
        if name in ("getcwd", "cwd") or (name == "Path" and not call.args):
            return [self._cwd]
        if name in _JOINING and not isinstance(receiver, ast.Constant):
            return _joined(arguments)
        if name == "joinpath":
            return _joined([values(receiver), *arguments])
        if name == "with_name":
            return _joined([[_above(text, 1) for text in values(receiver)], *arguments])
        if name == "format":
            named = [values(keyword.value) for keyword in call.keywords]
            return _formatted(values(receiver), arguments + named)
        if name == "dirname":
            return (_above(text, 1) for text in values(subject))
        if name in _UNCHANGING or name == "replace":
            return values(receiver if name in ("replace", "strip") else subject)
        if name in _RESOLVING:
            known = (text for text in values(subject) if not text.startswith(UNKNOWN))
            return (posixpath.normpath(posixpath.join(self._cwd, text)) for text in known)
        if name == "Field":
            return values(argument(call, "default", 0))
        if dotted_name(call).endswith("config.get") and call.args:
            found = (self.settings.get(key, ()) for key in arguments[0])
            return [*self._of_all(itertools.chain(*found), steps), *itertools.chain(*arguments[1:])]
        return self._of_all(self._results(name), steps)

    def _of_all(self, nodes: Iterable[tuple[Source, ast.AST]], steps: int) -> Iterator[str]:
        for source, node in itertools.islice(nodes, _VALUES_MAX):
            yield from self.values(source, node, steps)

    def _bindings(self, source: Source, use: ast.AST, name: str) -> list[tuple[Source, ast.AST]]:
        """Return the expressions that a name may be bound to, from the innermost scope with any."""
        for scope in source.around(use):
            if found := _bound_in(scope).get(name):
                return [(source, node) for node in found if node is not None]
        return [*self.settings.get(name, ())]  # It is imported.

    @functools.cached_property
    def settings(self) -> dict[str, list[tuple[Source, ast.AST]]]:
        """The values of the modules' and classes' names, and of `config`, by name."""
        settings: dict[str, list[tuple[Source, ast.AST]]] = {}
        for source in self._sources:
            for node in source.nodes:
                for name, value in _settings_at(node):
                    if not is_for_tests(source, value):
                        settings.setdefault(name, []).append((source, value))
        return settings

    def _results(self, function: str) -> Iterator[tuple[Source, ast.AST]]:
        """Yield what the project's functions with this name return."""
        for source, definition in self._functions.get(function, ()):
            returns = (node for node in ast.walk(definition) if isinstance(node, ast.Return))
            yield from ((source, node.value) for node in returns if node.value)

    @functools.cached_property
    def _functions(self) -> dict[str, list[tuple[Source, ast.AST]]]:
        functions: dict[str, list[tuple[Source, ast.AST]]] = {}
        for source in self._sources:
            for node in source.tree.body:
                if isinstance(node, ast.FunctionDef):
                    functions.setdefault(node.name, []).append((source, node))
        return functions


_SCOPES = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)


def scope_of(source: Source, node: ast.AST) -> ast.AST | None:
    """Return the innermost module, class or function around a node."""
    return next((outer for outer in source.around(node) if isinstance(outer, _SCOPES)), None)


def is_for_tests(source: Source, node: ast.AST) -> bool:
    """Whether a node is in a class or function such as `TestConfig`."""
    return getattr(scope_of(source, node), "name", "").lower().startswith("test")


@functools.lru_cache(maxsize=4096)
def _bound_in(scope: ast.AST) -> dict[str, list[ast.AST | None]]:
    """Return what a scope binds each name to; None stands for a parameter without a default."""
    bound: dict[str, list[ast.AST | None]] = {}
    if not isinstance(scope, _SCOPES):
        return bound
    if isinstance(scope, ast.FunctionDef | ast.AsyncFunctionDef):
        parameters = [*scope.args.posonlyargs, *scope.args.args]
        pairs = itertools.zip_longest(reversed(parameters), reversed(scope.args.defaults))
        bound = {parameter.arg: [default] for parameter, default in pairs}
    pending: list[ast.AST] = [*scope.body]
    for node in pending:  # The list grows during the loop.
        match node:
            case ast.Assign(targets=targets, value=value):
                for target in targets:
                    if isinstance(target, ast.Name):
                        bound.setdefault(target.id, []).append(value)
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr()):
                bound.setdefault(name, []).append(node)  # It may be a field that reads a variable.
            case ast.stmt() | ast.ExceptHandler() if not isinstance(node, _SCOPES):
                pending += ast.iter_child_nodes(node)
    return bound


def _settings_at(node: ast.AST) -> Iterator[tuple[str, ast.AST]]:
    match node:
        case ast.Module() | ast.ClassDef():
            for name, values in _bound_in(node).items():
                yield from ((name, value) for value in values if value is not None)
        case ast.Assign(targets=targets, value=value):
            for target in targets:
                match target:
                    case (
                        ast.Attribute(attr=name)
                        | ast.Subscript(slice=ast.Constant(value=str(name)))
                    ):
                        yield name, value
        case ast.keyword(arg=str(name), value=value) if name.isupper():
            yield name, value
        case ast.Dict(keys=keys, values=items):
            for key, value in zip(keys, items, strict=True):
                if isinstance(key, ast.Constant) and str(key.value).isupper():
                    yield str(key.value), value


def _joined(parts: Sequence[Sequence[str]]) -> Iterator[str]:
    return (posixpath.join("", *texts) for texts in itertools.product(*parts))


def _formatted(templates: Iterable[str], arguments: Sequence[Sequence[str]]) -> Iterator[str]:
    for template, *texts in itertools.product(templates, *arguments):
        first, *pieces = _PLACEHOLDER.split(template)
        filled = zip(itertools.chain(texts, itertools.repeat(UNKNOWN)), pieces, strict=False)
        yield first + "".join(itertools.chain(*filled))


def _above(path: str, levels: int) -> str:
    if path == UNKNOWN:
        return path
    parents = PurePosixPath(posixpath.normpath(path)).parents
    return str(parents[levels - 1]) if 0 < levels <= len(parents) else UNKNOWN
