"""`zlayerd completion`: completion scripts of shells."""

from typing import Annotated, Literal

import typer
lazy from typer.completion import shell_complete

from zlayer_native.cli import options
lazy from zlayer_native.cli.main import COMPLETE_VARIABLE, command, register_shells
lazy from zlayer_native.cli.verb_table import PROGRAM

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
    register_shells()
    code = shell_complete(command(), {}, PROGRAM, COMPLETE_VARIABLE, f"source_{shell}")
    raise typer.Exit(code)
