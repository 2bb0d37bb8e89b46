"""`zlayerd slurm install`. The commands that it writes bypass this parser: see `running.py`."""

import shlex
import shutil
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.verb_table import SLURM_COMMANDS
from zlayer_native.cli.verbs.slurm.programs import write_programs

app = options.new_app("Install Slurm's commands, for scripts and tools.", group=True)


@app.callback()
def _group() -> None:
    """Install Slurm's commands, for scripts and tools."""


@app.command()
def install(
    folder: Annotated[
        Path, typer.Argument(metavar="DIR", help="Folder for the commands; created if missing.")
    ],
) -> None:
    """Write sbatch, srun, salloc, squeue, sacct, scancel, scontrol and sinfo into a folder.

    They use this installation of zlayerd, and find the cluster as it does. If another program in
    the folder has one of these names, nothing is written. Each command also runs without being
    installed, if its name follows `zlayerd slurm`.

    Examples:
        zlayerd slurm install ~/.local/bin
    """
    folder = folder.absolute()
    write_programs(folder)
    output.plain_line(f"installed {', '.join(SLURM_COMMANDS)}")
    for name in SLURM_COMMANDS:
        if not (first_on_path := shutil.which(name)) or not (folder / name).samefile(first_on_path):
            reason = (
                f"{first_on_path} comes first on PATH"
                if first_on_path
                else "the folder is not on PATH"
            )
            output.note(f'{reason}: export PATH={shlex.quote(str(folder))}:"$PATH"')
            break
