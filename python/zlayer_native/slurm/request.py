"""What a script and its options ask for: the keys of a job, and the plan for its launcher."""

import json
import os
import posixpath
import re
import socket
import sys
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, cast

from zlayer_native.errors import ConfigError
from zlayer_native.model.limits import SECRET_BYTES_MAX
from zlayer_native.slurm import launching, values
from zlayer_native.slurm.arguments import Given, only_one, quoted
from zlayer_native.slurm.facts import ARRAY_CHARS_MAX, Fact, account_facts, login_name
from zlayer_native.slurm.launcher.options import OptionName
from zlayer_native.slurm.launcher.plan import Plan
from zlayer_native.slurm.layout import GPU_OPTIONS, MEMORY_OPTIONS, Demand, Layout
from zlayer_native.slurm.script import Script
from zlayer_native.slurm.step_checks import check_steps
from zlayer_native.slurm.variables import export_modes, exported
from zlayer_native.slurm.workdir import absolute
lazy from zlayer_native.client.generated.documents import Job

#: Maximum length of a job's name, which is stored as its version's message.
_NAME_CHARS_MAX = 200
#: Variables that a shell changes between two submissions.
_OF_EACH_CALL = ("PWD", "OLDPWD", "SHLVL", "_")
#: The options that can ask for each key of the job, for errors about that key.
_OPTIONS_OF_KEYS: dict[str, tuple[OptionName, ...]] = {
    "resources.cpu": (
        "exclusive", "cpus-per-task", "ntasks", "ntasks-per-node", "cpus-per-gpu", "mincpus",
    ),
    "resources.memory": MEMORY_OPTIONS,
    "resources.devices": (*GPU_OPTIONS, "ntasks-per-gpu", "exclusive"),
    "place.partitions": ("partition",),
    "place.features": ("constraint",),
    "place.gpu_type": GPU_OPTIONS,
    "place.exclude": ("exclude",),
    "place.node": ("nodelist", "exclusive", "constraint", "mem"),
    "gang": ("nodes", "ntasks", "nodelist"),
    "timeout": ("time",),
    "count": ("array", "nodes"),
    "parallel": ("array",),
    "priority": ("nice", "priority"),
    "needs": ("dependency",),
    "workdir": ("chdir",),
}  # fmt: skip
#: The options whose values become variables as they are written.
_AS_WRITTEN: dict[OptionName, str] = {
    "account": "SLURM_JOB_ACCOUNT",
    "qos": "SLURM_JOB_QOS",
    "partition": "SLURM_JOB_PARTITION",
    "distribution": "SLURM_DISTRIBUTION",
    "dependency": "SLURM_JOB_DEPENDENCY",
    "cpus-per-task": "SLURM_CPUS_PER_TASK",
    "cpus-per-gpu": "SLURM_CPUS_PER_GPU",
    "ntasks-per-node": "SLURM_NTASKS_PER_NODE",
    "tasks-per-node": "SLURM_NTASKS_PER_NODE",
    "ntasks-per-gpu": "SLURM_NTASKS_PER_GPU",
    "gpu-bind": "SLURM_GPU_BIND",
    "gpus": "SLURM_GPUS",
    "gpus-per-node": "SLURM_GPUS_PER_NODE",
    "gpus-per-task": "SLURM_GPUS_PER_TASK",
}
#: The options that make up `SLURM_TRES_PER_TASK`, such as `cpu=4,gres/gpu:a100=1`.
_PER_TASK: dict[OptionName, str] = {"cpus-per-task": "cpu=", "gpus-per-task": "gres/gpu="}
#: The options, and Slurm's variables without `SLURM_`, whose values `squeue` and `sacct` show.
_SHOWN_OPTIONS: Final = (
    "partition", "account", "qos", "comment", "wckey", "constraint", "nodelist", "exclude",
    "dependency", "input",
)  # fmt: skip
_SHOWN_VARIABLES: tuple[Fact, ...] = (
    "ntasks", "ntasks_per_node", "cpus_per_task", "cpus_per_gpu", "mem_per_gpu", "gpus",
    "gpus_per_task",
)  # fmt: skip
_NULL = "/dev/null"
#: Delay of a `--signal` for steps that is already due at the start; Slurm sends it at its next
#: check.
_OVERDUE_SIGNAL_SECS = 30


@dataclass(frozen=True)
class Caller:
    """What a script inherits from the process that submits it."""

    folder: str
    host: str
    umask: int
    environment: Mapping[str, str]
    user: str = ""
    limits: Mapping[str, int] = field(default_factory=dict)
    #: Whether the command was called as `sbatch`, and not as `zlayerd sbatch`. It then follows
    #: Slurm in the details in which `zlayerd sbatch` differs.
    as_slurm: bool = False
    account: Mapping[Fact, str] = field(default_factory=dict)

    @classmethod
    def current(cls, *, as_slurm: bool) -> Caller:
        """Describe this process; raises `ConfigError` if its folder has gone."""
        os.umask(umask := os.umask(0o077))
        try:
            folder = Path.cwd().as_posix()
        except FileNotFoundError:
            raise ConfigError("the current folder has been removed") from None
        user = login_name()
        limits = launching.caller_limits()
        host = socket.gethostname()
        return cls(folder, host, umask, os.environ, user, limits, as_slurm, account_facts())


class Request:
    """A validated submission. Building it contacts no server.

    Args:
        given: the options by name.
        script: what runs.
        words: the script's path, and its arguments.
        caller: who submits it.

    Attributes:
        name: the job's name in Slurm's sense.
        keys: the job file's keys that can be set without asking the cluster.
        notes: what the user should know, such as the options that are ignored.
        demand: its tasks, cores, GPUs and memory.
        facts: what `squeue` and `sacct` show of it.
        plan: for the launcher, whose `plan.py` describes it.

    Raises:
        ConfigError: an option can't be honoured; the message has its place.
    """

    def __init__(
        self,
        given: Mapping[OptionName, Given],
        script: Script,
        words: Sequence[str],
        caller: Caller,
    ) -> None:
        self.given = given
        self.notes = [*script.notes]
        self._refuse_and_ignore()
        self.name = self._text("job-name") or posixpath.basename(words[0])
        if len(self.name) > _NAME_CHARS_MAX or not self.name.isprintable():
            reason = f"expected at most {_NAME_CHARS_MAX} printable characters"
            raise ConfigError(f"--job-name: {reason}, got {quoted(self.name)}")
        self._slurm: dict[str, object] = {
            "SLURM_JOB_NAME": self.name,
            "SLURM_SUBMIT_DIR": caller.folder,
            "SLURM_SUBMIT_HOST": caller.host,
            **dict.fromkeys(("SLURM_GTIDS", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_PROCID"), 0),
            **{to: given[name].value for name, to in _AS_WRITTEN.items() if self._text(name)},
        }
        per_task = (
            f"{resource}{given[name].value}"
            for name, resource in _PER_TASK.items()
            if self._text(name)
        )
        if resources := ",".join(per_task):
            self._slurm["SLURM_TRES_PER_TASK"] = re.sub(r"gpu=(.+):", r"gpu:\1=", resources)
        self.demand = Demand(given)
        self.notes += self.demand.notes
        if script.gpu_choice and "exclusive" not in self.demand.whole_keys():
            raise ConfigError(
                f"{script.gpu_choice}: changing CUDA_VISIBLE_DEVICES can take another job's GPUs:"
                " leave it as it is, choose from its value, or use --exclusive"
            )
        self.array = values.array(given["array"]) if "array" in given else None
        self.dependencies = values.Dependencies({}, is_singleton=False)
        if "dependency" in given:
            self.dependencies = values.dependencies(given["dependency"])
        minutes = values.minutes(given["time"]) if "time" in given else 0
        self.keys: Job = {
            "workdir": absolute(caller.folder, self._text("chdir")),
            "timeout": f"{minutes}m" if minutes else None,
            "priority": cast("int", self._priority()),  # The server takes null as unset.
            **self._tasks(),
        }
        variables, notes = exported(given.get("export"), caller.environment)
        self.notes += notes + check_steps(script, given, variables)
        self._variables = variables
        self._inherited = {
            name: value
            for name, value in sorted(variables.items())
            if caller.environment.get(name) == value and name not in _OF_EACH_CALL
        }
        self.plan: Plan = {
            "script": script.text,
            "arguments": [*words[1:]],
            "variables": variables,
            "umask": caller.umask,
            "slurm": {name: str(value) for name, value in self._slurm.items()},
            "array": [(item.start, item.stop, item.step) for item in self.array.ranges]
            if self.array
            else None,
            "time_limit": minutes * 60 or None,
            "requeue": "no-requeue" not in given,
            "limits": values.propagated(given.get("propagate"), caller.limits),
            "as_slurm": caller.as_slurm,
            "python": sys.executable,
            **self._login(caller),
            **self._signal(minutes),
            **self._files(),
        }
        if "open-mode" in given:
            self.plan["slurm"]["SLURM_OPEN_MODE"] = "a" if self.plan["appends"] else "t"
        self.facts: dict[Fact, str] = {
            **{name: self._text(name) for name in _SHOWN_OPTIONS},
            "output": self.plan["output"],
            "error": self.plan["error"],
            **caller.account,
            "host": caller.host,
            "exclusive": "yes" if "exclusive" in given else "",
            "user": caller.user,
            "requeue": "no" if "no-requeue" in given else "",
            "array": self.array.text() if self.array else "",
            "command": script.path and absolute(caller.folder, script.path),
        }
        if len(self.facts["array"]) > ARRAY_CHARS_MAX:
            reason = f"its list has over {ARRAY_CHARS_MAX:,} characters"
            self.notes.append(
                given["array"].about(f": {reason}, so other commands lack its indices")
            )
        self.set_layout(self.demand.layout(self.demand.node_counts[0]))

    def set_layout(self, layout: Layout) -> None:
        """Set the number of nodes and the resources on each. The number must not decrease."""
        self.keys |= layout.keys()
        self.keys["resources"] |= self.demand.whole_keys()
        self.plan["slurm"] |= layout.variables
        for name in _SHOWN_VARIABLES:
            self.facts[name] = self.plan["slurm"].get(f"SLURM_{name.upper()}", "")
        if layout.nodes > 1 and "key" not in self.plan:
            self.plan["key"] = launching.new_job_key()
        if layout.nodes > 1 and self.plan.get("awaits_caller"):  # See `launcher/entering.py`.
            self.keys.pop("interactive", None)

    def set_partition(self, name: str) -> None:
        """Set the partition that the script and `squeue` see."""
        self.plan["slurm"]["SLURM_JOB_PARTITION"] = self.facts["partition"] = name

    def packed_plan(self) -> bytes:
        """Return the plan as the launcher reads it; raises `ConfigError` if it is too large."""
        packed = _packed(self.plan)
        if len(packed) > SECRET_BYTES_MAX:
            raise ConfigError(
                f"the script, its arguments and the variables take {len(packed):,} bytes when"
                f" compressed, and the limit is {SECRET_BYTES_MAX:,}: move data into a file, or"
                " name the variables with --export"
            )
        return packed

    def packed_parts(self) -> dict[str, bytes]:
        """Return the plan as two files, so that the caller's jobs can share `variables`."""
        own = {
            name: value for name, value in self._variables.items() if name not in self._inherited
        }
        plan: Plan = {**self.plan, "variables": own, "inherits": True}
        return {"variables": _packed(self._inherited), "plan": _packed(plan)}

    def option_of(self, key: str) -> Given | None:
        """Return the option that has set a key of the job, such as `resources.devices.gpu`."""
        names = (all_ for known, all_ in _OPTIONS_OF_KEYS.items() if key.startswith(known))
        return self._first(*next(names, ()))

    def _first(self, *names: OptionName) -> Given | None:
        return next((self.given[name] for name in names if name in self.given), None)

    def _text(self, name: OptionName) -> str:
        return self.given[name].value if name in self.given else ""

    def _refuse_and_ignore(self) -> None:
        refused = []
        ignored = dict[str, list[Given]]()
        for item in self.given.values():
            if (item.option.name, item.value.lower()) == ("begin", "now"):
                continue
            if item.option.treatment == "refused":
                refused.append(item.about(f" can't be honoured: {item.option.text}"))
            elif item.option.treatment == "ignored":
                ignored.setdefault(item.option.text, []).append(item)
        if refused:
            raise ConfigError("\n".join(refused), problems=refused)
        for reason, (first, *others) in ignored.items():
            more = "".join(f", --{other.option.name}" for other in others)
            self.notes.append(first.about(f"{more} {'are' if others else 'is'} ignored: {reason}"))

    def _login(self, caller: Caller) -> Plan:
        modes = export_modes(self.given.get("export"))
        is_asked = "get-user-env" in self.given
        return {
            "login": is_asked or not modes & {"ALL", "NIL"},
            "keeps_path": modes == {"NONE"} and not (is_asked or caller.as_slurm),
        }

    def _priority(self) -> int | None:
        if (given := only_one(self.given, "priority", "nice")) is None:
            return None
        if given.option.name == "priority":
            return values.whole(given)
        return -values.whole(given) if given.value else -100

    def _tasks(self) -> Job:
        if (array := self.array) is None:
            return {}
        self._slurm |= {
            "SLURM_ARRAY_TASK_COUNT": array.size,
            "SLURM_ARRAY_TASK_MIN": array.ranges[0][0],
            "SLURM_ARRAY_TASK_MAX": array.ranges[-1][-1],
            "SLURM_ARRAY_TASK_STEP": array.step,
        }
        return {"count": array.size, "parallel": min(array.parallel, array.size)}

    def _signal(self, minutes: int) -> Plan:
        if (given := self._first("signal")) is None:
            return {"signal": None}
        number, seconds, is_for_script = values.early_signal(given)
        if not minutes:
            self.notes.append(given.about(" is sent only at a preemption: the job has no --time"))
            delay = None
        elif (delay := minutes * 60 - seconds) <= 0:
            delay = 1 if is_for_script else _OVERDUE_SIGNAL_SECS
        return {"signal": (number, delay), "signal_steps": not is_for_script}

    def _files(self) -> Plan:
        mode = self._first("open-mode")
        if mode and not re.fullmatch("a(ppend)?|t(runcate)?", mode.value.lower()):
            raise mode.error(f"expected append or truncate, got {quoted(mode.value)}")
        output = self._text("output") or ("slurm-%A_%a.out" if self.array else "slurm-%j.out")
        return {
            "input": _file_pattern(self._text("input") or _NULL),
            "output": _file_pattern(output),
            "error": _file_pattern(self._text("error") or output),
            "appends": self._text("open-mode").lower().startswith("a"),
        }


def _file_pattern(text: str) -> str:
    return _NULL if text.lower() == "none" else text


def _packed(document: object) -> bytes:
    return zlib.compress(json.dumps(document).encode(), 9)
