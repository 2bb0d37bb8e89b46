"""The launcher's folder, which only the job's account can enter: script, commands and socket."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
from collections.abc import Iterator

from zlayer_native.slurm.launcher.plan import Plan, Refusal
from zlayer_native.slurm.launcher.shells import bash_env_text, script_text

#: The folder's name in the task's `TMPDIR`, which the worker deletes at the task's end.
NAME = ".sbatch"
#: The subfolder with the socket of `entering.py`.
CALLER = "caller"
_COMMANDS = ("sbatch", "srun", "salloc", "squeue", "sacct", "scancel", "scontrol", "sinfo")
#: Where the commands go if `TMPDIR` is mounted with `noexec`.
_OTHER_PLACES = ("/tmp", "/var/tmp", "/dev/shm")  # noqa: S108
#: Template of each Slurm command. It is Python and not a shell script, because dash would drop
#: exported shell functions, such as `module`.
_COMMAND = """\
#!{interpreter} -ISXutf8
import sys
sys.path.insert(0, {archive!a})
from zlayer_native.slurm.launcher.commands import main
sys.exit(main({name!a}, sys.argv[1:], {folder!a}, {python!a}))
"""


@contextlib.contextmanager
def own_folder(plan: Plan, temporary: str, archive: str) -> Iterator[str]:
    """Create the folder with the script and Slurm's commands; yield its path."""
    folder = os.path.join(temporary, NAME)
    fields = {"interpreter": sys.executable, "archive": archive, "python": plan.get("python", "")}
    if " " in sys.executable:
        fields["interpreter"] = f"/usr/bin/env -S '{sys.executable}'"
    with contextlib.ExitStack() as stack:
        try:
            os.mkdir(folder, 0o700)
            _write(f"{folder}/slurm_script", script_text(plan))
            _write(f"{folder}/bash_env", bash_env_text(plan))
            place = next(filter(_allows_programs, (folder, *_OTHER_PLACES)), folder)
            if place == folder:
                os.mkdir(f"{folder}/bin")
            else:
                import tempfile

                programs = tempfile.mkdtemp(prefix="sbatch-", dir=place)
                stack.callback(_remove_commands, programs)
                os.symlink(programs, f"{folder}/bin")
            for name in _COMMANDS:
                _write(f"{folder}/bin/{name}", _COMMAND.format(name=name, folder=folder, **fields))
        except OSError as error:
            raise Refusal(f"the script can't be written to {temporary}: {error.strerror}") from None
        yield folder


def _remove_commands(folder: str) -> None:
    """Remove the commands, and their folder unless the script has put something else there."""
    for name in _COMMANDS:
        with contextlib.suppress(OSError):
            os.unlink(f"{folder}/{name}")
    with contextlib.suppress(OSError):
        os.rmdir(folder)


def _allows_programs(folder: str) -> bool:
    return os.access(folder, os.W_OK) and not os.statvfs(folder).f_flag & os.ST_NOEXEC


def _write(path: str, text: str) -> None:
    with open(path, "wb") as file:
        file.write(os.fsencode(text))
    os.chmod(path, 0o700)


def open_socket(folder: str, *, listens: bool = False) -> socket.socket:
    """Connect to the launcher of this folder, or listen as that launcher."""
    try:
        descriptor = os.open(folder, os.O_RDONLY)
        # The folder's own path may be longer than the 107 bytes of a socket's address.
        opened, address = socket.socket(socket.AF_UNIX), f"/proc/self/fd/{descriptor}/socket"
        if listens:
            opened.bind(address)
            opened.listen(socket.SOMAXCONN)
        else:
            opened.connect(address)
    except OSError as error:
        raise Refusal(f"the job's socket in {folder} can't be opened: {error.strerror}") from None
    os.close(descriptor)
    return opened
