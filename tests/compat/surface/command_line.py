"""Facts about the verbs and flags of the `zlayerd` that this interpreter imports."""

from __future__ import annotations

import importlib
import re
from typing import Any

from tests.compat.surface.facts import Facts


def command_line(*, hidden: bool) -> Facts:
    """Yields the exit codes and all verbs; with `hidden`, also what the help leaves out."""
    root = importlib.import_module("zlayer_native.cli.main").command()
    yield from (f"cli exit code {code}" for code in re.findall(r"\b\d+\b", root.epilog))
    for name, lazy in root.commands.items():  # A verb is loaded when it gets a context.
        loaded = lazy.make_context(name, [], resilient_parsing=True).command
        yield from verb(f"cli {name}", loaded, hidden=hidden)


def verb(thing: str, command: Any, *, hidden: bool) -> Facts:
    """Yields a verb with its arguments and flags, and the verbs below it."""
    if command.hidden and not hidden:
        return
    yield thing
    for name, below in getattr(command, "commands", {}).items():
        yield from verb(f"{thing} {name}", below, hidden=hidden)
    place = 0
    for each in command.params:
        if getattr(each, "hidden", False) and not hidden:
            continue
        if each.param_type_name == "argument":
            names = [f"argument-{(place := place + 1)}"]
        else:
            names = [*each.opts, *each.secondary_opts]
        kind = getattr(each, "type_descriptor", None) or each.type  # By the version of typer.
        offers = ["is a switch" if getattr(each, "is_flag", False) else "takes a value"]
        offers += ["takes several"] * (each.multiple or each.nargs == -1)
        offers += [f"takes {getattr(c, 'value', c)}" for c in getattr(kind, "choices", ()) or ()]
        for name in names:
            yield f"{thing} {name}"
            yield from (f"{thing} {name} :: {offer}" for offer in offers)
        variables = [each.envvar] if isinstance(each.envvar, str) else each.envvar or ()
        yield from (f"{thing} :: reads {variable}" for variable in variables)
        if each.required:
            yield f"{thing} !! requires {names[0]}"
