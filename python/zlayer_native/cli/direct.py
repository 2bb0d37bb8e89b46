"""A fast parser for ordinary command lines, which avoids loading typer's parser.

Typer's parser loads pydantic, and takes longer to start than most commands take to run. It still
handles everything unusual: help, completion, mistakes, repeated options, and declarations that this
module does not support. So all messages come from typer, and a test compares the two parsers.
`docs/decisions/0066-start-up-shortcuts-are-measured.md` has the gain.
"""

import enum
import inspect
import os
import re
import types
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal, Union, get_args, get_origin

import typer

from zlayer_native.cli.app import App, Function
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.node.config.option_variables import PREFIX
lazy from zlayer_native.cli.connection_options import with_connection_options

#: Keywords of `typer.Option` and `typer.Argument` that are understood here, or only concern help.
_KNOWN = frozenset(
    {"default", "param_decls", "envvar", "parser", "min", "max"}
    | {"help", "metavar", "hidden", "show_default", "show_envvar", "autocompletion"}
)
_IN_ORDER = {"allow_interspersed_args": False}
_NUMBERS = {int: r"0|[1-9][0-9]{0,17}", float: r"(0|[1-9][0-9]{0,17})(\.[0-9]+)?"}


class _NeedsTyper(Exception):
    """The command line must be parsed by typer."""


class Call:
    """A command with its values. It stands in for the `typer.Context` of the connection options."""

    def __init__(self, function: Function) -> None:
        self._function = function
        self.params: dict[str, Any] = {}
        self.typed: dict[str, list[str]] = {}
        self.takes_context = False

    def get_parameter_source(self, name: str) -> Any:
        """Return where a value came from; None unless it was typed."""
        return types.SimpleNamespace(name="COMMANDLINE") if self.typed.get(name) else None

    def run(self) -> None:
        """Run the command."""
        self._function(**self.params, **({"context": self} if self.takes_context else {}))


def read(words: Sequence[str]) -> Call | None:
    """Parse the arguments of `zlayerd` into a call; None if typer has to parse them."""
    module = next((module for name, module, _ in VERBS if name in words[:1]), None)
    if module is None or any(name.startswith((PREFIX, "_ZLAYERD_")) for name in os.environ):
        return None
    try:
        function, settings, rest = _command(App.of_verb(module), [*words[1:]])
        return _call(function, rest, in_order=settings.get("context_settings") == _IN_ORDER)
    except _NeedsTyper:
        return None


def _require(condition: object) -> None:
    if not condition:
        raise _NeedsTyper


def _command(app: App, words: list[str]) -> tuple[Function, dict[str, Any], list[str]]:
    name = next(iter(app.commands)) if app.is_single else words.pop(0) if words else ""
    while name in app.groups and app.before is None and words:
        app, name = app.groups[name], words.pop(0)
    _require(name in app.commands and app.before is None)
    function, settings = app.commands[name]
    _require(settings in ({}, {"context_settings": _IN_ORDER}))
    return function, settings, words


def _call(function: Function, words: list[str], *, in_order: bool) -> Call:
    accepted = inspect.signature(function).parameters
    if "remote" in accepted:
        function = with_connection_options(function)
    call = Call(function)
    declared = dict(inspect.signature(function, eval_str=True).parameters)
    call.takes_context = "context" not in accepted and declared.pop("context", None) is not None
    parameters = [_Parameter(item) for item in declared.values()]
    flags = {flag: parameter for parameter in parameters for flag in parameter.flags}
    plain: list[str] = []
    while words:
        if (word := words.pop(0)) == "--":
            break
        if word.startswith("-") and word != "-":
            name, value = _option(word, words, flags)
            call.typed.setdefault(name, []).append(value)
            continue
        plain.append(word)
        if in_order:
            break
    plain += words
    arguments = [parameter for parameter in parameters if not parameter.flags]
    _require(not any(argument.is_list for argument in arguments[:-1]))
    for argument in arguments:
        count = len(plain) if argument.is_list else 1
        call.typed[argument.name], plain = plain[:count], plain[count:]
    _require(not plain)
    call.params = {
        parameter.name: parameter.value(call.typed.get(parameter.name, []))
        for parameter in parameters
    }
    return call


def _option(word: str, rest: list[str], flags: dict[str, _Parameter]) -> tuple[str, str]:
    """Return the parameter that a word sets, and its value, which may be taken from `rest`."""
    is_long = word.startswith("--")
    flag, attached, value = word.partition("=") if is_long else (word[:2], word[2:], word[2:])
    _require(flag in flags and (is_long or "=" not in word[:3]))
    if flags[flag].kind is bool and attached:  # Such as -it.
        _require(not is_long and value.isalpha())
        rest.insert(0, f"-{value}")
    elif flags[flag].kind is not bool and not attached:
        _require(rest)
        value = rest.pop(0)
    return flags[flag].name, value


class _Parameter:
    """An option with its `flags`, or an argument, which has none."""

    def __init__(self, declared: inspect.Parameter) -> None:
        _require(len(getattr(declared.annotation, "__metadata__", ())) == 1)
        kind, info = get_args(declared.annotation)
        self.name = declared.name
        self._default = declared.default
        self._info = info
        is_option = type(info) is type(typer.Option())
        usual = vars(typer.Option() if is_option else typer.Argument())
        _require(all(key in _KNOWN or value == usual.get(key) for key, value in vars(info).items()))
        if get_origin(kind) in (Union, types.UnionType):
            kind, *others = get_args(kind)
            _require(others == [types.NoneType])
        self.is_list = get_origin(kind) is list
        self.kind = get_args(kind)[0] if self.is_list else kind
        # Inside `Annotated`, typer stores an option's first flag in `default`.
        named = [flag for flag in (info.default, *(info.param_decls or ())) if flag is not ...]
        self.flags = (named or [f"--{self.name.replace('_', '-')}"]) if is_option else []
        _require(all(re.fullmatch(r"-\w|--[a-z0-9-]+", flag) for flag in self.flags))

    def value(self, given: list[str]) -> Any:
        """Return its value from the words that were typed, its variable, or its default."""
        _require(isinstance(self._info.envvar, str | None))
        if not given and (variable := os.environ.get(self._info.envvar or "")):
            _require(not self.is_list and self.kind is not bool)
            given = [variable]
        if given:
            _require(self.is_list or len(given) == 1)
            return (
                [*map(self._convert_argument, given)]
                if self.is_list
                else self._convert_argument(given[0])
            )
        _require(self._default is None or type(self._default) is self.kind or self._is_choice)
        _require(self._default is not inspect.Parameter.empty)
        if self._default is not None and (self._info.parser or self._is_choice):
            return self._convert_argument(self._default)
        return self._default

    @property
    def _is_choice(self) -> bool:
        return get_origin(self.kind) is Literal

    def _convert_argument(self, word: Any) -> Any:
        kind, info = self.kind, self._info
        if info.parser is not None or isinstance(kind, enum.EnumType):
            try:
                return (info.parser or kind)(word)
            except ValueError, typer.BadParameter:
                raise _NeedsTyper from None
        if kind is bool:
            _require(self.flags and self._default is False)
            return True
        if kind in _NUMBERS:
            _require(re.fullmatch(_NUMBERS[kind], word))
            _require(info.min is None or kind(word) >= info.min)
            _require(info.max is None or kind(word) <= info.max)
            return kind(word)
        _require(word == word.encode(errors="replace").decode())
        if kind is Path:
            _require(os.access(word, os.R_OK) or not os.access(word, os.F_OK))
            return Path(word)
        _require(kind is str or (self._is_choice and word in get_args(kind)))
        return word
