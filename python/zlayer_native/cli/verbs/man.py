"""`zlayerd man`: manual pages, for people and for packagers."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.errors import ConfigError
lazy from zlayer_native import __version__
lazy from zlayer_native.cli.command_tree import load
lazy from zlayer_native.cli.verb_table import PROGRAM, SUMMARY, VERBS
lazy from zlayer_native.cli.verbs.man_page import configuration_page, program_page, verb_page
lazy from zlayer_native.node.config.display.reference import reference

app = options.new_app()


@app.command()
def man(
    page: Annotated[
        str,
        typer.Argument(
            metavar="PAGE",
            autocompletion=suggestions.pages,
            help="A command name, or `conf` for the configuration file.",
        ),
    ] = "",
    folder: Annotated[
        Path | None, options.folder("Write all pages to man1 and man5 in this directory.", "--dir")
    ] = None,
) -> None:
    """Print a manual page, or write all of them.

    The pages are generated from the same text as --help. Run this command when you build a package.

    Examples:
        zlayerd man node | man -l -
        zlayerd man --dir /usr/local/share/man
    """
    if folder is None:
        name = f"zlayerd-{page}" if page and page != "conf" else f"zlayerd{'.conf' * bool(page)}"
        make_page = next((make for path, make in pages().items() if path.stem == name), None)
        if make_page is None:
            raise typer.BadParameter(f"there is no manual page {page!r}", param_hint="PAGE")
        typer.echo(make_page(), nl=False)
        return
    for path, make in pages().items():
        try:
            (folder / path.parent).mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(make())
        except OSError as error:
            raise ConfigError(f"{folder / path}: can't be written: {error.strerror}") from error
        output.plain_line(folder / path)


def pages() -> dict[Path, Callable[[], str]]:
    """Return the function that renders each page, by the page's path in a `man` folder."""
    version = f"zlayer-native {__version__}"

    def verb(name: str, module: str, summary: str) -> str:
        return verb_page(PROGRAM, name, summary, load(module), version)

    def configuration() -> str:
        return configuration_page(PROGRAM, reference(), version)

    verbs = [(name, summary) for name, _, summary in VERBS]
    return {
        Path(f"man1/{PROGRAM}.1"): partial(program_page, PROGRAM, SUMMARY, verbs, version),
        Path(f"man5/{PROGRAM}.conf.5"): configuration,
        **{Path(f"man1/{PROGRAM}-{item[0]}.1"): partial(verb, *item) for item in VERBS},
    }
