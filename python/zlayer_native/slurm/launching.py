"""The client side of the launcher: its archive, a job's TLS key, and commands sent to it."""

import io
import os
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

from zlayer_native.errors import ConfigError
from zlayer_native.slurm import launcher
from zlayer_native.slurm.launcher import commands, environment, folder
from zlayer_native.slurm.launcher.limits import caller_limits
from zlayer_native.slurm.launcher.plan import REQUEUE_CODE

__all__ = [
    "REQUEUE_CODE",
    "caller_limits",
    "entering_commands",
    "launcher_archive",
    "new_job_key",
    "run_in_job",
    "signal_command",
]

_MAIN = f"import sys\nfrom {launcher.__name__}.main import main\nsys.exit(main(sys.argv[0]))\n"
#: Runs one of the job's own commands, which a job of 0.3.0 does not have.
_IN_TASK = f"""\
command=$TMPDIR/{folder.NAME}/bin/$0
[ -e "$command" ] && exec "$command" "$@"
echo "its script has not started, or was not submitted by sbatch 0.4.0 or later" >&2; exit 1
"""


def launcher_archive() -> bytes:
    """Return the launcher as a zip file that Python runs. It has no dates, so jobs can share it."""
    parts = launcher.__name__.split(".")
    files = {"/".join([*parts[:depth], "__init__.py"]): "" for depth in range(1, len(parts))}
    for module in sorted(Path(launcher.__file__).parent.glob("*.py")):
        files["/".join([*parts, module.name])] = module.read_text("utf-8")
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, text in {**files, "__main__.py": _MAIN}.items():
            archive.writestr(zipfile.ZipInfo(name), text, zipfile.ZIP_DEFLATED)
    return packed.getvalue()


def new_job_key() -> str:
    """Return the certificate and key with which the nodes of one job authenticate each other."""
    try:
        from zlayer_native.system.shared_key import new_shared_key
    except ImportError:
        message = (
            "a job on several nodes needs a key: run `pip install cryptography` on this machine"
        )
        raise ConfigError(message) from None
    return "".join(new_shared_key("sbatch"))


def run_in_job(name: str, words: Sequence[str]) -> int | None:
    """Run one of Slurm's commands if it needs no server; otherwise return None."""
    own = os.environ.get(environment.FOLDER)
    is_step = own and name == "srun" and [*words] not in (["--version"], ["-V"])
    # Use the job's own `srun`, which has the same version as the job's launcher.
    if is_step and os.access(path := f"{own}/bin/srun", os.X_OK):
        os.execve(path, [path, *words], environment.read_variables())  # noqa: S606
    return commands.run_locally(name, [*words], own)


def entering_commands() -> tuple[list[str], list[str]]:
    """Return the commands with which `salloc` waits for a gang's first task, and then enters it."""
    wait = f'until [ -e "$TMPDIR"/{folder.NAME}/{folder.CALLER}/ready ]; do sleep 0.1; done'
    return ["/bin/sh", "-c", wait], ["/bin/sh", "-c", _IN_TASK, "salloc", commands.ENTER]


def signal_command(signal: str | int, whom: Literal["steps", "batch", "full"]) -> list[str]:
    """Return the command that, run in a job's first task, does what `scancel --signal` asks."""
    flags = [] if whom == "steps" else [f"--{whom}"]
    return ["/bin/sh", "-c", _IN_TASK, "scancel", f"--signal={signal}", *flags, "self"]
