"""Remarks on files of this machine that the command of `run` names."""

import contextlib
import os
from collections.abc import Iterator, Sequence

from zlayer_native.cli import output

#: Bytes of a script in which its directives are looked for.
_HEAD_BYTES = 4096


def _local_file_names(words: Sequence[str]) -> Iterator[str]:
    """Yield the words that are relative paths of existing files.

    Absolute paths are skipped, since looking one up may hang on this machine.
    """
    relative = (word for word in words if not word.startswith("/"))
    # Path.is_file raises for a word that is too long to be a name.
    return (word for word in relative if os.path.isfile(word))  # noqa: PTH113


def note_directives(words: Sequence[str]) -> None:
    """Say that the options in a script for Slurm have no effect."""
    for name in _local_file_names(words[:2]):
        with contextlib.suppress(OSError), open(name, "rb") as script:  # noqa: PTH123
            if b"\n#SBATCH " in b"\n" + script.read(_HEAD_BYTES):
                output.note(
                    f"`run` ignores the #SBATCH lines of {name}; `zlayerd sbatch` reads them"
                )


def note_backslashes(words: Sequence[str]) -> None:
    """Warn that a path with backslashes, as PowerShell completes it, won't work on Linux."""
    for name in _local_file_names([word for word in words if os.sep != "/" and os.sep in word]):
        output.note(f"the command runs on Linux, where {name} is no path: write it with /")


def note_not_shipped(words: Sequence[str]) -> None:
    """Say that a task without an artifact lacked a file of the current folder."""
    for name in _local_file_names(words):
        if not name.startswith(".."):
            output.note(f"{name} is here, but the task did not have it: add `--artifact .`")
            return
