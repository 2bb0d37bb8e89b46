"""Write the classes of `zlayer_native.blocking` that only pass calls on to the asynchronous ones.

Usage: gen_blocking.py [--check]
"""

from __future__ import annotations

import ast
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).parent.parent / "python/zlayer_native"
#: Each class with its module below `client`, and the attribute of a cluster that has it.
CLASSES = {
    "KV": ("coordination/kv", "values"),
    "ClusterServices": ("library/services", "services"),
    "ClusterJobs": ("library/jobs", "jobs"),
    "ClusterApps": ("library/applications", "apps"),
    "ClusterSecrets": ("library/secrets", "secrets"),
    "ClusterVolumes": ("library/volumes", "volumes"),
}
#: The same for the classes that administer a cluster.
ADMINISTRATIVE = {
    "ClusterProjects": ("remote/projects", "projects"),
    "ClusterApiTokens": ("remote/api_tokens", "api_tokens"),
    "ClusterTokens": ("remote/tokens", "tokens"),
    "ClusterClients": ("remote/clients", "clients"),
    "ClusterRaft": ("remote/raft", "raft"),
    "ClusterCa": ("remote/ca", "ca"),
    "ClusterRoutes": ("remote/routes", "routes"),
}
#: The classes that have the others as attributes: their modules, and those others.
HOLDERS = {
    "Connection": ("library/connection", CLASSES),
    "Administration": ("remote/administration", ADMINISTRATIVE),
}
#: The results that have a hand-written blocking class, with its module below `blocking`.
WRAPPED = {"Mirror": "mirror"}
HEAD = """\"\"\"Written by tools/gen_blocking.py from the asynchronous classes. Do not edit.\"\"\"

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from zlayer_native.system.process_bound import ProcessBound, each_returned
from zlayer_native._public import public_blocking, undocumented
from zlayer_native.blocking.iterators import ClosableIterator
from zlayer_native.blocking.loop import EventLoopThread
"""


def _method(owner: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    own = node.args
    given = [one.arg for one in own.args[1:]] + [f"*{one.arg}" for one in [own.vararg] if one]
    given += [f"{one.arg}={one.arg}" for one in own.kwonlyargs]
    given += [f"**{one.arg}" for one in [own.kwarg] if one]
    call = f"self._inner.{node.name}({', '.join(given)})"
    returns = ast.unparse(node.returns or ast.Constant(None))
    body = f"{'return ' * (returns != 'None')}self._loop.run({call})"
    if (owner, node.name) == ("KV", "items"):  # One call, instead of one for each item.
        body = "return each_returned(lambda: self._run(self._calls._listing(prefix, stale=stale)))"
        returns = returns.removeprefix("Async")
    elif returns.startswith("AsyncIterator"):
        body = f"return self._loop.each({call})"
    elif returns in WRAPPED:
        body = f"return {returns}({call}, self._loop)"
    elif owner == "KV":
        body = f"return self._run({call.replace('_inner', '_calls', 1)})"
    elif "AsyncIterator" in returns:
        body = f"now, later = self._loop.run({call})\n        return now, self._loop.each(later)"
    summary = (ast.get_docstring(node) or "").partition("\n")[0]
    returns = returns.replace("AsyncIterator", "ClosableIterator")
    signature = f"{node.name}({ast.unparse(own)}) -> {returns}"
    marks = "".join(f"\n    @{ast.unparse(one)}" for one in node.decorator_list)
    return f'{marks}\n    def {signature}:\n        """{summary}"""\n        {body}\n'


def _module(name: str, source: str, attribute: str | None) -> str:
    tree = ast.parse((PACKAGE / f"client/{source}.py").read_text())
    classes = {one.name: one for one in tree.body if isinstance(one, ast.ClassDef)}
    twins = {"annotations", "Connection", *CLASSES, *ADMINISTRATIVE, *WRAPPED}
    statements = [node for node in tree.body if isinstance(node, ast.Import | ast.ImportFrom)]
    for statement in statements:
        statement.names = [alias for alias in statement.names if alias.name not in twins]
    imports = [ast.unparse(statement) for statement in statements if statement.names]
    home = f"zlayer_native.client.{source.replace('/', '.')}"
    imports += [f"from {home} import {one}" for one in classes if one != name]
    imports += [f"from zlayer_native.blocking.{file} import {one}" for one, file in WRAPPED.items()]
    imports.append(f"import {home} as original")
    parts, mark, base = "", "@public_blocking", "ProcessBound"
    summary = f"The same as `zlayer_native.{name}`, without asyncio; usable from any thread."
    if name == "KV":
        imports.append("from zlayer_native.blocking.value_calls import value_calls")
        parts = "        self._calls, self._run = value_calls(self._inner, loop)\n"
    if name == "Administration":
        imports.append("from zlayer_native.blocking.generated.connection import Connection")
        parts, mark, base = "        super().__init__(cluster, loop)\n", "", "Connection"
        summary = "The calls that `Cluster` and `RemoteConnection` share."
    for part, (_, held_as) in () if attribute else HOLDERS[name][1].items():
        imports.append(f"from zlayer_native.blocking.generated.{held_as} import {part}")
        parts += f"        self.{held_as} = {part}(cluster, loop)\n"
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
        path = PACKAGE / f"blocking/generated/{attribute or name.lower()}.py"
        text = tidied(_module(name, source, attribute), path)
        if "--check" not in sys.argv:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            print(f"{path} is out of date: run `make bridge`", file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
