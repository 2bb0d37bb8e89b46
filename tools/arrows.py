"""Read which file of a crate or a Python package uses which other one."""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

#: Arrows between the files of one crate or package: file -> file used -> names used.
Arrows = dict[Path, dict[Path, set[str]]]

# --- Rust ---------------------------------------------------------------------------------------

_NOISE = re.compile(
    r"""//[^\n]*|/\*.*?\*/|b?r(?P<hashes>\#*)".*?"(?P=hashes)"""
    r"""|b?"(?:\\.|[^"\\])*"|b?'(?:\\[^\n]{1,8}?|[^'\\\n])'""",
    re.DOTALL,
)
_TEST_ITEM = re.compile(r"#\[cfg\(test\)\]\s*(?:#\[[^\]]*\]\s*)*")
_MODULE = re.compile(r"(?:pub(?:\([^)]*\))?\s+)?\bmod\s+(\w+)\s*;")
_USE = re.compile(r"(?P<public>pub(?:\([^)]*\))?\s+)?\buse\s+(?P<tree>[^;]+);")
_PATH = re.compile(r"(?<![\w:$])(?:\w+)(?:::\w+)+")


@dataclass
class _Module:
    """One file of a crate, as a node of the module tree."""

    file: Path
    parent: _Module | None
    text: str = ""
    children: dict[str, _Module] = field(default_factory=dict)
    #: Names that `use` items bring in, with the path that each stands for.
    names: dict[str, list[str]] = field(default_factory=dict)


def rust_arrows(source: Path) -> Arrows:
    """Return the arrows between the files of the crate whose `src` folder this is."""
    roots = [source / name for name in ("lib.rs", "main.rs") if (source / name).exists()]
    arrows: Arrows = defaultdict(lambda: defaultdict(set))
    for root in roots:
        crate = _read_module(root, None, source)
        for module in _walk(crate):
            _ = arrows[module.file]
            for path in _paths(module):
                target, name = _resolve(module, crate, path, frozenset())
                if target is not None and target.file != module.file:
                    arrows[module.file][target.file].add(name)
    return {file: dict(used) for file, used in arrows.items()}


def _read_module(file: Path, parent: _Module | None, folder: Path) -> _Module:
    text = _without_tests(_NOISE.sub(" ", file.read_text()))
    module = _Module(file, parent, text)
    for match in _USE.finditer(text):
        for path, alias in _expand(match["tree"]):
            module.names[alias] = path
    for name in _MODULE.findall(text):
        for candidate in (folder / f"{name}.rs", folder / name / "mod.rs"):
            if candidate.exists():
                module.children[name] = _read_module(candidate, module, folder / name)
    return module


def _without_tests(text: str) -> str:
    """Return `text` without the items that are compiled for tests only."""
    while match := _TEST_ITEM.search(text):
        end = match.end()
        brace, semicolon = text.find("{", end), text.find(";", end)
        if brace < 0 or 0 <= semicolon < brace:
            end = semicolon + 1
        else:
            depth, end = 1, brace + 1
            while depth and end < len(text):
                depth += {"{": 1, "}": -1}.get(text[end], 0)
                end += 1
        text = text[: match.start()] + text[end:]
    return text


def _expand(tree: str) -> Iterator[tuple[list[str], str]]:
    """Yield each path of a `use` tree with the name that it gets."""
    tree = tree.strip()
    if "{" in tree:
        head, _, body = tree.partition("{")
        depth, start = 0, 0
        body = body.rstrip().removesuffix("}") + ","
        for position, character in enumerate(body):
            depth += {"{": 1, "}": -1}.get(character, 0)
            if character == "," and depth == 0:
                if part := body[start:position].strip():
                    yield from _expand(head.strip() + part)
                start = position + 1
        return
    path, _, alias = tree.partition(" as ")
    segments = [segment.strip() for segment in path.split("::") if segment.strip()]
    if segments and segments[-1] == "self":
        segments.pop()
    if segments:
        yield segments, alias.strip() or segments[-1]


def _walk(module: _Module) -> Iterator[_Module]:
    yield module
    for child in module.children.values():
        yield from _walk(child)


def _paths(module: _Module) -> Iterator[list[str]]:
    yield from module.names.values()
    for match in _PATH.finditer(_USE.sub(" ", module.text)):
        yield match[0].split("::")


def _resolve(
    module: _Module, crate: _Module, path: list[str], seen: frozenset[tuple[Path, str]]
) -> tuple[_Module | None, str]:
    """Return the module that defines what `path` names as seen from `module`, and the name.

    `None` stands for another crate, for a local name, and for a module that is named as such.
    """
    place, rest = module, list(path)
    if rest[0] == "crate":
        place, rest = crate, rest[1:]
    elif rest[0] in ("self", "super"):
        while rest and rest[0] in ("self", "super"):
            if rest.pop(0) == "super":
                if place.parent is None:
                    return None, ""
                place = place.parent
    elif rest[0] not in module.children and rest[0] not in module.names:
        return None, ""
    while rest:
        name = rest.pop(0)
        if name in place.children:
            place = place.children[name]
            continue
        if name in place.names and (place.file, name) not in seen:
            target = place.names[name]
            if target == [name, *rest]:
                return None, ""
            return _resolve(place, crate, target + rest, seen | {(place.file, name)})
        return (None, "") if place is module and not rest else (place, name)
    return None, ""


# --- Python -------------------------------------------------------------------------------------


def python_arrows(package: Path) -> Arrows:
    """Return the arrows between the files of a Python package; generated code is left out."""
    files = {
        file: ast.parse(file.read_text())
        for file in sorted(package.rglob("*.py"))
        if "_proto" not in file.parts
    }
    imports = {file: list(_imports(package, file, tree)) for file, tree in files.items()}
    arrows: Arrows = {file: {} for file in files}
    for file, found in imports.items():
        for module, name in found:
            used = _defining(imports, module, name, {file})
            if used is not None and used != file:
                arrows[file].setdefault(used, set()).add(name or used.stem)
    return arrows


def _imports(package: Path, file: Path, tree: ast.Module) -> Iterator[tuple[Path, str]]:
    """Yield each import of a file of the package: the module's file, and the name or ''."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                if (module := _module_file(package, alias.name.split("."))) is not None:
                    yield module, ""
        elif isinstance(node, ast.ImportFrom):
            parts = node.module.split(".") if node.module else []
            if node.level:
                folder = file.parent
                for _ in range(node.level - 1):
                    folder = folder.parent
                base = [package.name, *folder.relative_to(package).parts]
                parts = [*base, *parts]
            for alias in node.names:
                if (module := _module_file(package, [*parts, alias.name])) is not None:
                    yield module, ""
                elif (module := _module_file(package, parts)) is not None:
                    yield module, alias.name


def _module_file(package: Path, parts: list[str]) -> Path | None:
    if not parts or parts[0] != package.name:
        return None
    path = package.joinpath(*parts[1:])
    for file in (path / "__init__.py", path.with_suffix(".py"), path.with_suffix(".pyi")):
        if file.exists() and "_proto" not in file.parts:
            return file
    return None


def _defining(
    imports: dict[Path, list[tuple[Path, str]]], module: Path, name: str, seen: set[Path]
) -> Path | None:
    """Return the file that defines `name` of `module`, following what a package's face hands on."""
    if module.name == "__init__.py" and name and module not in seen:
        for used, imported in imports.get(module, []):
            if imported == name:
                return _defining(imports, used, imported, seen | {module})
    return module
