"""Facts about the Python names of the package that this interpreter imports."""

from __future__ import annotations

import dis
import enum
import importlib
import inspect
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from tests.compat.surface.facts import Facts, literal

PACKAGE = "zlayer_native"
#: The modules whose names are public. A module that a release recorded is checked as well.
PUBLIC = (PACKAGE, f"{PACKAGE}.blocking", f"{PACKAGE}.errors", f"{PACKAGE}.testing")

_PROTOCOL = re.compile(r"__(a?(enter|exit|iter|next)|await|call|len|contains|getitem)__")
_MISSING = object()


def python_names(modules: Iterable[str], recorded: Iterable[str] = ()) -> Facts:
    """Yields the names of the modules with their members and arguments.

    Args:
        recorded: facts of releases. Their names are looked up, because an alias is not listed.
    """
    wanted: dict[str, set[str]] = defaultdict(set)
    modules = set(modules)
    for fact in recorded:
        if found := re.fullmatch(r"(python \S+)\.(\w+)", fact):
            wanted[found[1]].add(found[2])
        elif found := re.fullmatch(r"python (\S+) :: is a module", fact):
            modules.add(found[1])
    for path in modules:
        try:
            module = importlib.import_module(path)
        except ModuleNotFoundError:
            continue
        yield f"python {path} :: is a module"
        exported = getattr(module, "__all__", None)
        for name in {*(exported or _defined_in(module)), *wanted[f"python {path}"]}:
            thing, value = f"python {path}.{name}", getattr(module, name, _MISSING)
            if value is _MISSING:
                continue
            yield thing
            if isinstance(value, type):
                yield from _class(thing, value, wanted)
            elif inspect.isroutine(value):
                yield from _call(thing, value)


def _defined_in(module: Any) -> list[str]:
    homes = (module.__name__, PACKAGE)
    own = (n for n, v in vars(module).items() if getattr(v, "__module__", "") in homes)
    return [name for name in own if not name.startswith("_")]


def _class(thing: str, cls: type, wanted: Mapping[str, set[str]]) -> Facts:
    # By identity with a public name, so that a base may be renamed and keep an alias.
    for path in (PACKAGE, f"{PACKAGE}.errors"):
        module = importlib.import_module(path)
        for name in {base.__name__ for base in cls.__mro__} | wanted[f"python {path}"]:
            base = getattr(module, name, None)
            if base is not cls and base in cls.__mro__:
                yield f"{thing} :: is a {name}"
    yield from (f"{thing} :: is a {b.__name__}" for b in cls.__mro__[1:-1] if _is_builtin(b))
    # A class whose objects only the package makes offers no constructor.
    marks = ("model_fields", "__dataclass_fields__", "__text_signature__")
    if "Args:" in (cls.__doc__ or "") or any(getattr(cls, mark, None) for mark in marks):
        yield from _call(thing, cls)
    for name in _members(cls) | {name for name in wanted[thing] if hasattr(cls, name)}:
        if name.startswith(("_", "model_")) and not _PROTOCOL.fullmatch(name):
            continue
        yield (member := f"{thing}.{name}")
        value = getattr(cls, name, None)
        if isinstance(value, enum.Enum):
            yield f"{member} :: is {value.value!r}"
        elif not inspect.isroutine(value):
            yield f"{member} :: is an attribute"
        elif not name.startswith("_"):
            yield from _call(member, value)


def _is_builtin(cls: type) -> bool:
    return cls.__module__ == "builtins"


def _members(cls: type) -> set[str]:
    names = set(getattr(cls, "model_fields", ()))
    for base in [base for base in cls.__mro__ if base.__module__.startswith(PACKAGE)] or [cls]:
        names |= {*vars(base), *inspect.get_annotations(base)}
        if inspect.isfunction(init := vars(base).get("__init__")):
            steps = dis.get_instructions(inspect.unwrap(init))
            names |= {step.argval for step in steps if step.opname == "STORE_ATTR"}
    return names


def _call(thing: str, function: Any) -> Facts:
    yield f"{thing} :: is {'awaited' if inspect.iscoroutinefunction(function) else 'called'}"
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # Written in Rust, without a signature.
        return
    for place, each in enumerate((p for p in parameters if p.name not in ("self", "cls")), 1):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield f"{thing} :: takes {each.kind.description} arguments"
            continue
        if each.kind is not each.KEYWORD_ONLY:
            yield f"{thing} :: argument {place} is {each.name}"
        if each.kind is not each.POSITIONAL_ONLY:
            yield f"{thing} :: keyword {each.name}"
        if each.default is each.empty:
            yield f"{thing} !! requires {each.name}"
        elif isinstance(each.default, bool | int | float | str | None):
            yield f"{thing} :: default of {each.name} is {literal(each.default)}"
