"""The input and output files of a script or a step."""

from __future__ import annotations

import os
import re

from zlayer_native.slurm.launcher.plan import Refusal

#: Slurm's value of `%a` outside an array.
_NO_INDEX = "4294967294"


def file_name(pattern: str, env: dict[str, str]) -> str:
    """Replace `%j` and the like with values from `env`, unless the pattern has a backslash."""
    if "\\" in pattern:
        return pattern.replace("\\", "")
    job = env["SLURM_JOB_ID"]
    step = env.get("SLURM_STEP_ID")
    numbers = {"A": env.get("SLURM_ARRAY_JOB_ID", job), "J": job, "j": job}
    numbers.update(n=env["SLURM_NODEID"], t=env["SLURM_PROCID"])
    numbers["a"] = env["SLURM_ARRAY_TASK_ID"] if "SLURM_ARRAY_JOB_ID" in env else _NO_INDEX
    if step:
        numbers["s"] = step
    texts = {"N": env["SLURMD_NODENAME"], "u": env["SLURM_JOB_USER"], "x": env["SLURM_JOB_NAME"]}
    texts.update({"s": "batch", "%": "%"})

    def replaced(match: re.Match[str]) -> str:
        if match[2] not in numbers:
            return texts.get(match[2], match[0])
        number = numbers[match[2]].zfill(min(int(match[1] or 0), 10))
        return f"{number}.{step}" if step and match[2] == "J" else number

    return re.sub("%([0-9]{0,9})(.)", replaced, pattern)


def open_input(path: str, env: dict[str, str]) -> int:
    """Open a file for reading, or raise `Refusal`."""
    try:
        return os.open(os.path.abspath(path), os.O_RDONLY)
    except OSError as error:
        raise _refusal(error, env) from None


def open_output(path: str, env: dict[str, str], *, appends: bool) -> int:
    """Open a file for writing, and create its folder; or raise `Refusal`."""
    mode = os.O_WRONLY | os.O_CREAT | os.O_APPEND | (0 if appends else os.O_TRUNC)
    path = os.path.abspath(path)
    try:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        return os.open(path, mode, 0o666)
    except OSError as error:
        raise _refusal(error, env) from None


def _refusal(error: OSError, env: dict[str, str]) -> Refusal:
    user = f"{env['SLURM_JOB_USER']} on {env['SLURMD_NODENAME']}"
    return Refusal(f"{error.filename} can't be opened by {user}: {error.strerror}")
