"""The programs that `zlayerd slurm install` writes.

They are Python scripts: a `/bin/sh` in between would drop exported functions such as `module`.
"""

import os
import re
import sys
from pathlib import Path

from zlayer_native.cli.verb_table import SLURM_COMMANDS
from zlayer_native.errors import ConfigError, NotSupported
from zlayer_native.system.files.whole_file import whole_file

#: The second line of each program. Every later release must recognise it.
_MARK = b"# Written by `zlayerd slurm install`, which may replace it.\n"
#: Longest first line that Linux reads.
_SHEBANG_BYTES_MAX = 255


def write_programs(folder: Path) -> None:
    """Write all commands, and replace those of an earlier installation.

    Raises:
        ConfigError: another file has one of the names, or the folder can't be written.
        NotSupported: on Windows.
    """
    if sys.platform == "win32":
        raise NotSupported(
            "Windows can't run these programs: use zlayerd slurm squeue and the like"
        )
    head = _shebang() + _MARK
    try:
        if taken := [name for name in SLURM_COMMANDS if _is_foreign(folder / name)]:
            raise ConfigError(
                f"{folder} already has another {', '.join(taken)}, so nothing was written: remove"
                " what you no longer need, or choose another folder"
            )
        folder.mkdir(parents=True, exist_ok=True)
        os.umask(umask := os.umask(0o077))
        for name in SLURM_COMMANDS:
            source = f'from zlayer_native.cli.slurm import main\n\nmain("{name}")\n'
            with whole_file(folder / name) as file:
                file.write(head + source.encode())
                os.fchmod(file.fileno(), 0o777 & ~umask)
    except OSError as error:
        raise ConfigError(f"{folder}: can't be written: {error.strerror}") from error


def _is_foreign(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():
        return os.path.lexists(path)
    with path.open("rb") as file:
        file.readline(_SHEBANG_BYTES_MAX)
        return file.read(len(_MARK)) != _MARK


def _shebang() -> bytes:
    """Return the `#!` line of the programs.

    It makes Python ignore the `PYTHONPATH` and `PYTHONHOME` that `module load` may set, unless this
    package is itself found through `PYTHONPATH`.
    """
    searched = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    is_needed = any(Path(folder, "zlayer_native").is_dir() for folder in searched)
    python = sys.executable
    if re.search(r"\s", python):
        python = "/usr/bin/env -S '" + re.sub(r"['\\]", r"\\\g<0>", python) + "'"
    line = os.fsencode(f"#!{python} {'-P' if is_needed else '-EP'}\n")
    if len(line) > _SHEBANG_BYTES_MAX or "\n" in python:
        raise ConfigError(
            f"{sys.executable} does not fit into a script's first line of {_SHEBANG_BYTES_MAX}"
            " bytes: install zlayer-native at a shorter path"
        )
    return line
