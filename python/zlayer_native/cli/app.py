"""A lightweight stand-in for `typer.Typer`, with which verbs declare their commands."""

import importlib
from collections.abc import Callable
from typing import Any

import typer

Function = Callable[..., Any]


class App:
    """A group of sub-verbs, or one command. Only `build` loads typer's parser.

    Attributes:
        commands: each function with the keywords of `Typer.command`, by name.
        groups: the groups below this one, by name.
    """

    def __init__(self, help_text: str = "", *, group: bool = False) -> None:
        self._help, self.is_group = help_text, group
        self.commands: dict[str, tuple[Function, dict[str, Any]]] = {}
        self.groups: dict[str, App] = {}
        self.before: Function | None = None

    @classmethod
    def of_verb(cls, module: str) -> App:
        """Import a module below `verbs`, and return its `app`. A package has it in `command.py`."""
        verb_module = importlib.import_module(f"zlayer_native.cli.verbs.{module}")
        if hasattr(verb_module, "__path__"):
            verb_module = importlib.import_module(f"{verb_module.__name__}.command")
        app: App = verb_module.app
        return app

    @property
    def is_single(self) -> bool:
        """Whether the app is a single command, which is run without a subcommand name."""
        return len(self.commands) == 1 and not self.groups and self.before is None

    def command[F: Function](self, name: str | None = None, **settings: Any) -> Callable[[F], F]:
        """Declare a command."""

        def declare(function: F) -> F:
            self.commands[name or function.__name__.replace("_", "-")] = function, settings
            return function

        return declare

    def callback[F: Function](self) -> Callable[[F], F]:
        """Declare a function that runs before each command.

        An app with such a function is a group, even if it has only one command.
        """

        def declare(function: F) -> F:
            self.before = function
            return function

        return declare

    def add_typer(self, group: App, *, name: str) -> None:
        """Add a group of commands."""
        self.groups[name] = group

    def build(self) -> typer.Typer:
        """Return the equivalent `typer.Typer`."""
        built = typer.Typer(
            help=self._help or None,
            add_completion=False,
            rich_markup_mode=None,
            pretty_exceptions_enable=False,
            no_args_is_help=self.is_group,
        )
        if self.before is not None:
            built.callback()(self.before)
        for name, (function, settings) in self.commands.items():
            built.command(name, **settings)(function)
        for name, group in self.groups.items():
            built.add_typer(group.build(), name=name)
        return built
