"""Reads the options of `srun`, from its command line and from the job's variables."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from zlayer_native.slurm.launcher.command_line import help_text, quoted, take_option
from zlayer_native.slurm.launcher.hostlists import expand
from zlayer_native.slurm.launcher.layout import Demand
from zlayer_native.slurm.launcher.options import OF_COMMAND, Option, OptionName
from zlayer_native.slurm.launcher.plan import Refusal

NO_TERMINAL = (
    "--pty: a step has no terminal. Enter the job with `zlayerd exec NAME.0 -- COMMAND`, where NAME"
    " is its number; add -it for a shell"
)
HETEROGENEOUS = "':' joins the parts of a heterogeneous step; call srun for each of them"
_VARIABLES: dict[str, OptionName] = {
    "SRUN_CPUS_PER_TASK": "cpus-per-task",
    "SRUN_EXPORT_ENV": "export",
    "SLURM_GPU_BIND": "gpu-bind",
    "SLURM_DISTRIBUTION": "distribution",
    "SLURM_KILL_BAD_EXIT": "kill-on-bad-exit",
    "SLURM_LABELIO": "label",
    "SLURM_OVERCOMMIT": "overcommit",
    "SLURM_OVERLAP": "overlap",
    "SLURM_WAIT": "wait",
}
#: Variables that apply only if the step does not request GPUs itself.
_GPU_VARIABLES: dict[str, OptionName] = {
    "SLURM_GPUS_PER_TASK": "gpus-per-task",
    "SLURM_NTASKS_PER_GPU": "ntasks-per-gpu",
}
_GPU_OPTIONS: tuple[OptionName, ...] = ("gres", "gpus", "gpus-per-node", "gpus-per-task")
_NUMBER = "([0-9]{1,9})"
_NUMBERS = f"{_NUMBER}(?:,{_NUMBER})*"
_COUNT = "0*([1-9][0-9]{0,8})", "a number from 1"
_GPUS = f"(?:[^:,]+:)?{_NUMBER}", "a number of GPUs"
#: The form of each value, whose first group is its number, and how an error describes it.
_VALUES: dict[OptionName, tuple[str, str]] = {
    **dict.fromkeys(("ntasks", "ntasks-per-node", "cpus-per-task", "ntasks-per-gpu"), _COUNT),
    **dict.fromkeys(("gpus", "gpus-per-node", "gpus-per-task"), _GPUS),
    **dict.fromkeys(("wait", "relative"), (_NUMBER, "a number")),
    "nodes": (f"{_COUNT[0]}(?:-[0-9]+)?", _COUNT[1]),
    "gres": (f"none|gpu(?::[^:,]+)??(?::{_NUMBER})?", "gpu:N or none"),
    "kill-on-bad-exit": ("([01])?", "0 or 1"),
    "open-mode": ("a(?:ppend)?|t(?:runcate)?", "append or truncate"),
    "mpi": ("none", "none (there is no PMI, so start MPI programs with mpirun)"),
    "distribution": (r"(?:block|cyclic|\*)(?:[:,].*)?", "block or cyclic"),
    "gpu-bind": (
        f"(?:verbose,)?(?:none|closest|(?:single|per_task):{_COUNT[0]}|map_gpu:{_NUMBERS})",
        "none, closest, single:N, per_task:N or map_gpu:N,N",
    ),
    "time": (
        f"unlimited|infinite|(?:{_NUMBER}-)?{_NUMBER}(?::{_NUMBER}){{0,2}}",
        "a time such as 30 or 1-12:00:00",
    ),
}


def usage() -> str:
    """Return the text of `--help`."""
    summary = (
        "Run tasks in the current job, or in a new one. Options that describe a job, such as --mem"
        " and --partition, have no effect inside a job."
    )
    return help_text("srun", "COMMAND [ARGS]", summary)


def check_option(option: Option, value: str | None, place: str = "") -> None:
    """Raise `Refusal` if this `srun` option is unsupported or its value is invalid.

    Pass None as `value` if the value is not known yet.
    """
    place = place or f"--{option.name}"
    if option.treatment == "refused":
        raise Refusal(f"{place} can't be honoured: {option.text}")
    if value is not None and option.name in _VALUES:
        form, expected = _VALUES[option.name]
        if not re.fullmatch(form, value, re.IGNORECASE):
            raise Refusal(f"{place}: expected {expected}, got {quoted(value)}")


class Options:
    """A checked command line; raises `Refusal`.

    Attributes:
        given: the values by the options' long names.
        typed: the names of the options that are from the command line.
        command: the program and its arguments.
    """

    def __init__(self, words: Sequence[str], env: Mapping[str, str]) -> None:
        self.given: dict[OptionName, str] = {}
        self.command = [*words]
        self._env = env
        while self.command and self.command[0].startswith("-"):
            if self.command[0] == "--":
                del self.command[0]
                break
            self._set(*take_option("srun", self.command))
        self.typed = {*self.given}
        asks_for_gpus = any(name in self.given for name in _GPU_OPTIONS)
        for variable, name in {**_VARIABLES, **({} if asks_for_gpus else _GPU_VARIABLES)}.items():
            if env.get(variable) and name not in self.given:
                self._set(OF_COMMAND["srun"][name], env[variable], variable)
        if not any(self.command[:1]) and "help" not in self.given:
            raise Refusal("no command is given")
        if ":" in self.command:
            raise Refusal(HETEROGENEOUS)

    def number(self, name: OptionName) -> int | None:
        """Return the number in an option's value; `--gres=gpu` and a bare `-K` mean 1."""
        if name not in self.given:
            return None
        match = re.fullmatch(_VALUES[name][0], self.given[name], re.IGNORECASE)
        return int(match[1]) if match and match[1] else int(self.given[name].lower() != "none")

    def time_limit(self) -> int:
        """Return the step's limit in seconds, rounded up to minutes; 0 if it has none."""
        text = self.given.get("time", "")
        parts = [int(part) for part in re.findall("[0-9]+", text)]
        units = (86400, 3600, 60, 1)[0 if "-" in text else 1 if len(parts) == 3 else 2 :]
        return -(-sum(part * units[at] for at, part in enumerate(parts)) // 60) * 60

    def demand(self) -> Demand:
        """Return what the step needs."""
        given = self.given
        gpus_per_node = self.number("gres" if "gres" in given else "gpus-per-node")
        return Demand(
            tasks=self.number("ntasks") or 0,
            nodes=self.number("nodes") or 0,
            tasks_per_node=self.number("ntasks-per-node") or 0,
            cpus_per_task=self.number("cpus-per-task") or 0,
            job_tasks=self._of_job("SLURM_NTASKS"),
            job_tasks_per_node=self._of_job("SLURM_NTASKS_PER_NODE"),
            job_cpus_per_task=self._of_job("SLURM_CPUS_PER_TASK"),
            gpus=self.number("gpus"),
            gpus_per_node=gpus_per_node,
            gpus_per_task=self.number("gpus-per-task"),
            tasks_per_gpu=0 if "gpu-bind" in given else self.number("ntasks-per-gpu") or 0,
            required=self._nodes("nodelist"),
            excluded=self._nodes("exclude"),
            first_node=self.number("relative") or 0,
            is_cyclic=given.get("distribution", "").startswith("cyclic"),
            overcommits="overcommit" in given,
            overlaps="overlap" in given or "external-launcher" in given,
            parent=self._of_job("SLURM_STEP_ID") if "SLURM_STEP_ID" in self._env else None,
        )

    def _set(self, option: Option, value: str, place: str = "") -> None:
        check_option(option, value, place)
        self.given[option.name] = value

    def _of_job(self, variable: str) -> int:
        if not re.fullmatch(_NUMBER, value := self._env.get(variable) or "0"):
            raise Refusal(f"{variable}: expected a number, got {value[:60]!r}")
        return int(value)

    def _nodes(self, name: OptionName) -> list[str]:
        try:
            return expand(self.given.get(name, ""))
        except ValueError as error:
            raise Refusal(f"--{name}: {error}") from None
