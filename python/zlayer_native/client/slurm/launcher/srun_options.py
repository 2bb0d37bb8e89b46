"""Reads the options of `srun`, from its command line and from the job's variables."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from zlayer_native.client.slurm.launcher.hostlists import expand
from zlayer_native.client.slurm.launcher.layout import Demand
from zlayer_native.client.slurm.launcher.plan import Refusal

# `=` marks a required value and `?` an optional one, which must be attached.
#: Options that only concern the step.
OF_STEP = (
    "output,o= error,e= input,i= open-mode= label,l unbuffered,u kill-on-bad-exit,K? wait,W="
    " overlap exact overcommit,O relative,r= distribution,m= gpu-bind= mpi= preserve-env,E quiet,Q"
    " external-launcher pty help,h"
)
#: Options that `sbatch` has too. Outside a job, they describe the new one.
OF_BOTH = (
    "ntasks,n= nodes,N= ntasks-per-node= cpus-per-task,c= nodelist,w= exclude,x= gres= gpus,G="
    " gpus-per-node= gpus-per-task= ntasks-per-gpu= time,t= chdir,D= export= exclusive? jobid="
    " job-name,J="
)
#: Options of `sbatch` that have no effect inside a job.
OF_JOB = (
    "partition,p= account,A= qos,q= constraint,C= reservation= comment= nice? mem="
    " mem-per-cpu= mem-per-gpu= cpus-per-gpu= dependency,d= mail-type= mail-user="
)
#: Options that are ignored, such as CPU binding: the tasks do the same work without them.
IGNORED = (
    "cpu-bind= mem-bind= accel-bind= hint= threads-per-core= ntasks-per-core= ntasks-per-socket="
    " gres-flags= cpu-freq= oversubscribe,s whole verbose,v"
)
_FORMS = re.findall(r"([\w-]+),?(\w?)([=?]?)", f"{OF_STEP} {OF_BOTH} {OF_JOB} {IGNORED}")
_MARKS = {name: mark for name, _, mark in _FORMS}
_LETTERS = {letter: name for name, letter, _ in _FORMS if letter}
_OLD_NAMES = {"cpu_bind": "cpu-bind", "mem_bind": "mem-bind", "tasks-per-node": "ntasks-per-node"}
_VARIABLES = {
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
_GPU_VARIABLES = {"SLURM_GPUS_PER_TASK": "gpus-per-task", "SLURM_NTASKS_PER_GPU": "ntasks-per-gpu"}
_GPU_OPTIONS = ("gres", "gpus", "gpus-per-node", "gpus-per-task")
_NUMBER = "([0-9]{1,9})"
_NUMBERS = f"{_NUMBER}(?:,{_NUMBER})*"
_COUNT = "0*([1-9][0-9]{0,8})", "a number from 1"
_GPUS = f"(?:[^:,]+:)?{_NUMBER}", "a number of GPUs"
#: The form of each value, whose first group is its number, and how an error describes it.
_VALUES = {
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


def _names_in(forms: str) -> list[str]:
    """Return the long names of a group of options."""
    return [re.split("[,=?]", form)[0] for form in forms.split()]


def usage() -> str:
    """Return the text of `--help`."""
    import textwrap

    groups = {"Options": f"{OF_BOTH} {OF_STEP}", "Only outside a job": OF_JOB, "Ignored": IGNORED}
    lists = (f"{title}: --{', --'.join(_names_in(forms))}" for title, forms in groups.items())
    start = "Usage: srun [OPTIONS] COMMAND [ARGS]\n\nRun tasks in the current job, or in a new one."
    return "\n\n".join(
        [start, *(textwrap.fill(item, 80, break_on_hyphens=False) for item in lists)]
    )


class Options:
    """A checked command line; raises `Refusal`.

    Attributes:
        given: the values by the options' long names.
        command: the program and its arguments.
    """

    def __init__(self, words: Sequence[str], env: Mapping[str, str]) -> None:
        self.given: dict[str, str] = {}
        self.command = [*words]
        self._env = env
        while self.command and self.command[0].startswith("-"):
            if (word := self.command.pop(0)) == "--":
                break
            self._read(word)
        asks_for_gpus = any(name in self.given for name in _GPU_OPTIONS)
        for variable, name in {**_VARIABLES, **({} if asks_for_gpus else _GPU_VARIABLES)}.items():
            if env.get(variable) and name not in self.given:
                self._set(name, env[variable], variable)
        if not any(self.command[:1]) and "help" not in self.given:
            raise Refusal("no command is given")
        if ":" in self.command:
            raise Refusal("':' joins the parts of a heterogeneous step; call srun for each of them")

    def number(self, name: str) -> int | None:
        """Return the number in an option's value; `--gres=gpu` and a bare `-K` mean 1."""
        if name not in self.given:
            return None
        match = re.fullmatch(_VALUES[name][0], self.given[name], re.IGNORECASE)
        return int(match[1]) if match and match[1] else int(self.given[name].lower() != "none")

    def words_of(self, forms: str) -> list[str]:
        """Return the options of a group that are given, as words of a command line."""
        return [
            f"--{name}={value}" if value or _MARKS[name] == "=" else f"--{name}"
            for name, value in self.given.items()
            if name in _names_in(forms)
        ]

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

    def _read(self, word: str) -> None:
        if word.startswith("--"):
            flag, is_attached, value = word.partition("=")
            name = _OLD_NAMES.get(flag[2:], flag[2:])
            begun = [known for known in _MARKS if known.startswith(name)]
            name = begun[0] if len(begun) == 1 else name
        else:
            flag = word[:2]
            is_attached = word[2:]
            value = word[2:]
            name = _LETTERS.get(flag[1:], "")
            if value and not _MARKS.get(name):  # Such as -lu.
                self.command.insert(0, f"-{value}")
                is_attached = value = ""
        if name not in _MARKS:
            raise Refusal(f"{flag[:60]!r} is not supported; `srun --help` lists the options")
        if is_attached and not _MARKS[name]:
            raise Refusal(f"--{name}: takes no value")
        if not is_attached and _MARKS[name] == "=":
            if not self.command:
                raise Refusal(f"--{name}: its value is missing")
            value = self.command.pop(0)
        self._set(name, value, f"--{name}")

    def _set(self, name: str, value: str, place: str) -> None:
        if name in _VALUES and not re.fullmatch(_VALUES[name][0], value, re.IGNORECASE):
            raise Refusal(f"{place}: expected {_VALUES[name][1]}, got {value[:60]!r}")
        self.given[name] = value

    def _of_job(self, variable: str) -> int:
        if not re.fullmatch(_NUMBER, value := self._env.get(variable) or "0"):
            raise Refusal(f"{variable}: expected a number, got {value[:60]!r}")
        return int(value)

    def _nodes(self, name: str) -> list[str]:
        try:
            return expand(self.given.get(name, ""))
        except ValueError as error:
            raise Refusal(f"--{name}: {error}") from None
