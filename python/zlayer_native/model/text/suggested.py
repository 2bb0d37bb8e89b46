"""Adapts the commands that `zlayerd` suggests to how it was called.

A suggested command is typed into the same shell, so it has the same variables and contexts. It
needs the options that were typed with the current command, and must not default to that shell's
project.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

lazy from zlayer_native.model.text import suggestion


@dataclass
class _Caller:
    #: The connection options that were typed.
    options: Mapping[str, str] = field(default_factory=dict)
    #: The project that was typed.
    project: str | None = None
    #: Whether a command without `--project` is known to act in `default`.
    is_default_implied: Callable[[], bool] = lambda: False


_caller = _Caller()


def begin(
    options: Mapping[str, str], project: str | None, is_default_implied: Callable[[], bool]
) -> None:
    """Record how the current command was called."""
    _caller.options, _caller.project = options, project
    _caller.is_default_implied = is_default_implied


def end() -> None:
    """Forget the command."""
    vars(_caller).update(vars(_Caller()))


def completed(message: str) -> str:
    """Return a message whose suggested commands work as printed."""
    if "`zlayerd " not in message:
        return message
    if _caller.project:
        message = suggestion.with_project(message, _caller.project)
    if " --project default" in message and _caller.is_default_implied():
        message = suggestion.without_project(message, "default")
    return suggestion.with_connection(message, _caller.options)
