"""Write the classes of `zlayer_native.blocking` that only pass calls on to the asynchronous ones.

Usage: gen_blocking.py [--check]
"""

import ast
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).parent.parent / "python/zlayer_native"
#: Each class with its module, and the attribute of a cluster that has it.
CLASSES = {
    "KV": ("library/values/kv", "values"),
    "ClusterServices": ("client/connection/services", "services"),
    "ClusterJobs": ("client/connection/jobs", "jobs"),
    "ClusterApps": ("client/connection/applications", "apps"),
    "ClusterSecrets": ("client/connection/secrets", "secrets"),
    "ClusterVolumes": ("client/connection/volumes", "volumes"),
}
#: The same for the classes that administer a cluster.
ADMINISTRATIVE = {
    "ClusterProjects": ("client/remote/projects", "projects"),
    "ClusterApiTokens": ("client/remote/api_tokens", "api_tokens"),
    "ClusterTokens": ("client/remote/tokens", "tokens"),
    "ClusterClients": ("client/remote/clients", "clients"),
    "ClusterRaft": ("client/remote/raft", "raft"),
    "ClusterCa": ("client/remote/ca", "ca"),
    "ClusterRoutes": ("client/remote/routes", "routes"),
}
#: The classes that have the others as attributes: their modules, and those others.
HOLDERS = {
    "Connection": ("client/connection/connection", CLASSES),
    "Administration": ("client/remote/administration", ADMINISTRATIVE),
}
#: The attributes of those classes. All but `values` are made at their first use.
PARTS = {attribute for _, attribute in (CLASSES | ADMINISTRATIVE).values()}
#: The results that have a hand-written blocking class, with its module below `library/blocking`.
WRAPPED = {"Mirror": "mirror"}
#: The methods of `KV` that first try a direct connection, with nothing but the core's code.
DIRECT_READS = ("get", "get_many")
#: The modules that the blocking holders import eagerly.
ALWAYS_NEEDED = ("._public", ".process_bound", ".library.blocking", ".generated.connection")
HEAD = """\"\"\"Written by tools/gen_blocking.py from the asynchronous classes. Do not edit.\"\"\"

from collections.abc import Iterator
from typing import Any

from zlayer_native.system.process_bound import ProcessBound, each_returned
from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
"""


def _target(name: str) -> str:
    """Return the module that gets a blocking class. That of values belongs to the library."""
    return "library/blocking/values" if name == "values" else f"blocking/generated/{name}"


def _deferred(statement: str) -> str:
    """Make an import of the package's own code lazy, unless every cluster needs that code."""
    is_needed = any(module in statement for module in ALWAYS_NEEDED)
    is_eager = not statement.startswith("lazy ") and "zlayer_native" in statement
    return f"lazy {statement}" if is_eager and not is_needed else statement


def _method(owner: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    own = node.args
    given = [one.arg for one in own.args[1:]] + [f"*{one.arg}" for one in [own.vararg] if one]
    given += [f"{one.arg}={one.arg}" for one in own.kwonlyargs]
    given += [f"**{one.arg}" for one in [own.kwarg] if one]
    call = f"self._inner.{node.name}({', '.join(given)})"
    returns = ast.unparse(node.returns or ast.Constant(None))
    body = f"{'return ' * (returns != 'None')}self._loop.run({call})"
    if (owner, node.name) == ("KV", "items"):  # One call, instead of one for each item.
        listing = call.replace("_inner.items", "_calls._listing")
        body = f"return each_returned(lambda: self._run({listing}))"
        returns = returns.removeprefix("Async")
    elif returns.startswith("AsyncIterator"):
        body = f"return self._loop.each({call})"
    elif returns in WRAPPED:
        body = f"return {returns}({call}, self._loop)"
    elif owner == "KV":
        body = f"return self._run({call.replace('_inner', '_calls', 1)})"
        if node.name in DIRECT_READS:
            body = f"""if timeout is None and self._direct_reads is not None:
            found = self._direct_reads.{node.name}({given[0]}, stale)
            if found is not NotImplemented:
                return found
        {body}"""
    elif "AsyncIterator" in returns:
        body = f"now, later = self._loop.run({call})\n        return now, self._loop.each(later)"
    elif node.name in PARTS and owner in HOLDERS:
        body = f"return {returns}(self._inner, self._loop)"
    summary = (ast.get_docstring(node) or "").partition("\n")[0]
    returns = returns.replace("AsyncIterator", "ClosableIterator")
    signature = f"{node.name}({ast.unparse(own)}) -> {returns}"
    marks = "".join(f"\n    @{ast.unparse(one)}" for one in node.decorator_list)
    return f'{marks}\n    def {signature}:\n        """{summary}"""\n        {body}\n'


def _module(name: str, source: str, attribute: str | None) -> str:
    tree = ast.parse((PACKAGE / f"{source}.py").read_text())
    classes = {one.name: one for one in tree.body if isinstance(one, ast.ClassDef)}
    twins = {"Connection", *CLASSES, *ADMINISTRATIVE, *WRAPPED}
    statements = [node for node in tree.body if isinstance(node, ast.Import | ast.ImportFrom)]
    for statement in statements:
        statement.names = [alias for alias in statement.names if alias.name not in twins]
    imports = [ast.unparse(statement) for statement in statements if statement.names]
    home = f"zlayer_native.{source.replace('/', '.')}"
    aliases = [node.name.id for node in tree.body if isinstance(node, ast.TypeAlias)]
    imports += [f"from {home} import {one}" for one in [*classes, *aliases] if one != name]
    imports += [
        f"from zlayer_native.library.blocking.{file} import {one}" for one, file in WRAPPED.items()
    ]
    imports.append(f"import {home} as original")
    parts, mark, base = "", "@public_blocking", "ProcessBound"
    summary = f"The same as `zlayer_native.{name}`, without asyncio; usable from any thread."
    if name == "KV":
        module = "zlayer_native.library.blocking.value_calls"
        imports.append(f"from {module} import direct_reads, value_calls")
        parts = "        self._calls, self._run = value_calls(self._inner, loop)\n"
        parts += "        self._direct_reads = direct_reads(self._calls, loop)\n"
    if name == "Administration":
        imports.append("from zlayer_native.blocking.generated.connection import Connection")
        parts, mark, base = "        super().__init__(cluster, loop)\n", "", "Connection"
        summary = "The calls that `Cluster` and `RemoteConnection` share."
    for part, (_, held_as) in () if attribute else HOLDERS[name][1].items():
        imports.append(f"from zlayer_native.{_target(held_as).replace('/', '.')} import {part}")
        if part == "KV":
            parts += f"        self.{held_as} = {part}(cluster, loop)\n"
    if name in HOLDERS:
        imports = [_deferred(statement) for statement in imports]
    methods = (
        _method(name, one)
        for one in classes[name].body
        if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef) and one.name[0] != "_"
    )
    return (
        HEAD
        + "\n".join(imports)
        + f"""

{mark}
class {name}({base}):
    \"\"\"{summary}\"\"\"

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.{name} = cluster{f".{attribute}" if attribute else ""}
        self._loop = loop
{parts}
    def _describe(self) -> str:
        return self._inner._describe()
{"".join(methods)}"""
    )


def tidied(text: str, path: Path) -> str:
    """Return a module formatted, and without the imports that it does not use."""
    for command in (["check", "--fix-only", "--select", "I,F401,F811"], ["format"]):
        ruff = [sys.executable, "-m", "ruff", *command, "--quiet", "--stdin-filename", str(path)]
        text = subprocess.run(ruff, input=text, capture_output=True, text=True, check=True).stdout
    return text


def main() -> int:
    """Write the modules; with `--check`, fail if one of them differs."""
    holders = {name: (source, None) for name, (source, _) in HOLDERS.items()}
    for name, (source, attribute) in {**CLASSES, **ADMINISTRATIVE, **holders}.items():
        path = PACKAGE / f"{_target(attribute or name.lower())}.py"
        text = tidied(_module(name, source, attribute), path)
        if "--check" not in sys.argv:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            print(f"{path} is out of date: run `make bridge`", file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
