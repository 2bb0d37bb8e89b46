"""Entry of Slurm's commands: `python -m zlayer_native.cli.slurm squeue --me`.

The programs of `zlayerd slurm install` and the launchers of stored jobs call it, so it must keep
its name.
"""

import sys

from zlayer_native import cli


def main(*command: str) -> None:
    """Run a command such as `squeue` with the arguments of this process, and exit."""
    sys.argv[1:1] = ["slurm", *command]
    cli.main()


if __name__ == "__main__":
    main()
