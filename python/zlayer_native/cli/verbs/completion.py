"""`zlayerd completion`: completion scripts of shells."""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from zlayer_native.cli import options

app = options.new_app()


@app.command()
def completion(
    shell: Annotated[Literal["bash", "zsh", "fish"], typer.Argument(metavar="bash|zsh|fish")],
) -> None:
    """Print a shell completion script for commands, options and names in the cluster.

    Add the first example to ~/.bashrc. For zsh, replace `bash` with `zsh` and add the line to
    ~/.zshrc, after compinit.

    Examples:
        eval "$(zlayerd completion bash)"
        zlayerd completion fish > ~/.config/fish/completions/zlayerd.fish
    """
    from typer.completion import shell_complete

    from zlayer_native.cli.main import COMPLETE_VARIABLE, command, register_shells
    from zlayer_native.cli.verb_table import PROGRAM

    register_shells()
    code = shell_complete(command(), {}, PROGRAM, COMPLETE_VARIABLE, f"source_{shell}")
    raise typer.Exit(code)
