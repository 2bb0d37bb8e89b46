"""The version of Slurm whose commands these follow."""

from zlayer_native.model.version import VERSION


def version_line() -> str:
    """Return the answer to `--version`. Tools read it to learn which options Slurm has."""
    return f"slurm 22.05.8 (zlayerd {VERSION})"
