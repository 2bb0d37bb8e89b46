"""The package uses nothing of `os`, `socket` and their like that a build of CPython may lack.

What these modules have depends on the C library that Python was built against. Before you add a
name below, check that glibc 2.17 and musl 1.2 both have it; `tests/programs/test_conda.py` looks
for each in conda-forge's Python. Otherwise add the call to `_bridge/syscalls.py`, or write the
constant's number.
"""

import ast
import re
from collections.abc import Iterator

from tests.builds import ROOT
from tests.unit.portable_names import ALLOWED, EVERYWHERE

#: Used only on Windows, where every build has them.
OF_WINDOWS = {"os.O_BINARY", "os.O_NOINHERIT", "signal.SIGBREAK"}
_IMPORT = re.compile(rf"\b(import|from) ({'|'.join(EVERYWHERE)})\b")


def used_in(source: str) -> Iterator[str]:
    nodes = list(ast.walk(ast.parse(source))) if _IMPORT.search(source) else []
    imports = (alias for node in nodes if isinstance(node, ast.Import) for alias in node.names)
    modules = {alias.asname or alias.name: alias.name for alias in imports}
    for node in nodes:
        match node:
            case ast.ImportFrom(module=module) if module in EVERYWHERE:
                yield from (f"{module}.{alias.name}" for alias in node.names)
            case ast.Attribute(value=ast.Name(id=name)) if modules.get(name) in EVERYWHERE:
                yield f"{modules[name]}.{node.attr}"


def test_every_way_to_name_a_function_is_seen():
    source = "import os, time as clock\nfrom socket import A\nos.memfd_create(clock.B, signal.own)"
    assert set(used_in(source)) == {"socket.A", "os.memfd_create", "time.B"}


def test_the_package_uses_only_what_every_build_has():
    unknown = {
        f"{path.relative_to(ROOT)}: {name}"
        for path in (ROOT / "python").rglob("*.py")
        for name in set(used_in(path.read_text())) - ALLOWED - OF_WINDOWS
    }
    assert not unknown, __doc__
