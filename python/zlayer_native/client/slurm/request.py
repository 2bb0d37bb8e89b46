"""What a script and its options ask for: the keys of a job, and the plan for its launcher."""

from __future__ import annotations

import json
import posixpath
import re
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from zlayer_native.client.slurm import values
from zlayer_native.client.slurm.arguments import Given, quoted
from zlayer_native.client.slurm.script import Script
from zlayer_native.client.slurm.variables import exported
from zlayer_native.errors import ConfigError
from zlayer_native.model.limits import VALUE_BYTES_MAX

#: Most characters of a job's name, which is stored as its version's message.
_NAME_CHARS_MAX = 200
#: Variables that a shell changes between two submissions.
_OF_EACH_CALL = ("PWD", "OLDPWD", "SHLVL", "_")
#: The options that can ask for each key of the job, for errors about that key.
_OPTIONS_OF_KEYS = {
    "resources.cpu": ("cpus-per-task", "ntasks", "ntasks-per-node", "cpus-per-gpu", "mincpus"),
    "resources.memory": ("mem", "mem-per-cpu", "mem-per-gpu"),
    "resources.devices": ("gres", "gpus", "gpus-per-node", "gpus-per-task"),
    "timeout": ("time",),
    "count": ("array",),
    "parallel": ("array",),
    "priority": ("nice", "priority"),
    "needs": ("dependency",),
    "workdir": ("chdir",),
}
#: The options whose values become variables as they are written.
_AS_WRITTEN = {
    "account": "SLURM_JOB_ACCOUNT",
    "qos": "SLURM_JOB_QOS",
    "partition": "SLURM_JOB_PARTITION",
    "distribution": "SLURM_DISTRIBUTION",
    "dependency": "SLURM_JOB_DEPENDENCY",
    "cpus-per-task": "SLURM_CPUS_PER_TASK",
    "cpus-per-gpu": "SLURM_CPUS_PER_GPU",
    "ntasks-per-node": "SLURM_NTASKS_PER_NODE",
    "tasks-per-node": "SLURM_NTASKS_PER_NODE",
    "gpus": "SLURM_GPUS",
    "gpus-per-node": "SLURM_GPUS_PER_NODE",
    "gpus-per-task": "SLURM_GPUS_PER_TASK",
}
_NULL = "/dev/null"


@dataclass(frozen=True)
class Caller:
    """What a script inherits from the process that submits it."""

    folder: str
    host: str
    umask: int
    environment: Mapping[str, str]


class Request:
    """A checked submission, before any server is asked.

    Args:
        given: the options by name.
        script: what runs.
        words: the script's path, and its arguments.
        caller: who submits it.

    Attributes:
        name: the job's name in Slurm's sense.
        keys: those of the job file that need no knowledge of the cluster.
        notes: what the user should know, such as the options that are ignored.
        gpu_type: the option that names a type of GPU, with that type as its value.
        plan: for the launcher: `script`, `arguments`, the caller's `variables` and `umask`, the
            variables of `slurm`, the `array` as ranges, the patterns of `input`, `output` and
            `error`, whether it `appends`, and a `signal` with its delay.

    Raises:
        ConfigError: an option can't be honoured; the message has its place.
    """

    def __init__(
        self, given: Mapping[str, Given], script: Script, words: Sequence[str], caller: Caller
    ) -> None:
        self.given, self.notes = given, [*script.notes]
        self._refuse_and_ignore()
        self.name = self._text("job-name") or posixpath.basename(words[0])
        if len(self.name) > _NAME_CHARS_MAX or not self.name.isprintable():
            why = f"expected at most {_NAME_CHARS_MAX} printable characters"
            raise ConfigError(f"--job-name: {why}, got {quoted(self.name)}")
        self._slurm: dict[str, object] = {
            "SLURM_JOB_NAME": self.name,
            "SLURM_SUBMIT_DIR": caller.folder,
            "SLURM_SUBMIT_HOST": caller.host,
            **dict.fromkeys(("SLURM_JOB_NUM_NODES", "SLURM_NNODES"), 1),
            **dict.fromkeys(("SLURM_GTIDS", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_PROCID"), 0),
            **{to: given[name].value for name, to in _AS_WRITTEN.items() if self._text(name)},
        }
        self.gpu_type: Given | None = None
        self.array = values.array(given["array"]) if "array" in given else None
        self.dependencies = values.Dependencies({}, is_singleton=False)
        if "dependency" in given:
            self.dependencies = values.dependencies(given["dependency"])
        minutes = values.minutes(given["time"]) if "time" in given else 0
        # Not `normpath`: `link/..` is not the folder that has the link.
        folder = posixpath.join(caller.folder, self._text("chdir"))
        self.keys: dict[str, Any] = {
            "workdir": "/" + "/".join(one for one in folder.split("/") if one not in ("", ".")),
            "resources": self._resources(),
            "timeout": f"{minutes}m" if minutes else None,
            "priority": self._priority(),
            **self._tasks(),
        }
        variables, notes = exported(given.get("export"), caller.environment)
        self.notes += notes
        self._variables = variables
        self._inherited = {
            name: value
            for name, value in sorted(variables.items())
            if caller.environment.get(name) == value and name not in _OF_EACH_CALL
        }
        self.plan = {
            "script": script.text,
            "arguments": [*words[1:]],
            "variables": variables,
            "umask": caller.umask,
            "slurm": {name: str(value) for name, value in self._slurm.items()},
            "array": self.array and [(one.start, one.stop, one.step) for one in self.array.ranges],
            "signal": self._signal(minutes),
            **self._files(),
        }

    def packed_plan(self) -> bytes:
        """Return the plan as the launcher reads it; raises `ConfigError` if it is too large."""
        packed = _packed(self.plan)
        if len(packed) > VALUE_BYTES_MAX:
            raise ConfigError(
                f"the script, its arguments and the variables take {len(packed):,} bytes when"
                f" compressed, and the limit is {VALUE_BYTES_MAX:,}: move data into a file, or name"
                " the variables with --export"
            )
        return packed

    def packed_parts(self) -> dict[str, bytes]:
        """Return the same as two files, so that the caller's jobs can share `variables`."""
        own = {
            name: value for name, value in self._variables.items() if name not in self._inherited
        }
        plan = {**self.plan, "variables": own, "inherits": True}
        return {"variables": _packed(self._inherited), "plan": _packed(plan)}

    def option_of(self, key: str) -> Given | None:
        """Return the option that has set a key of the job, such as `resources.devices.gpu`."""
        names = (all_ for known, all_ in _OPTIONS_OF_KEYS.items() if key.startswith(known))
        return self._first(*next(names, ()))

    def _first(self, *names: str) -> Given | None:
        return next((self.given[name] for name in names if name in self.given), None)

    def _only(self, *names: str) -> Given | None:
        found = [self.given[name] for name in names if name in self.given]
        if len(found) > 1:
            raise found[1].error(f"can't be combined with --{found[0].option.name}")
        return self._first(*names)

    def _text(self, name: str) -> str:
        return self.given[name].value if name in self.given else ""

    def _refuse_and_ignore(self) -> None:
        refused, ignored = [], dict[str, list[Given]]()
        for one in self.given.values():
            if one.option.treatment == "refused":
                refused.append(one.about(f" can't be honoured: {one.option.text}"))
            elif one.option.treatment == "ignored":
                ignored.setdefault(one.option.text, []).append(one)
        if refused:
            raise ConfigError("\n".join(refused), problems=refused)
        for why, (first, *others) in ignored.items():
            more = "".join(f", --{one.option.name}" for one in others)
            self.notes.append(first.about(f"{more} {'are' if others else 'is'} ignored: {why}"))

    def _resources(self) -> dict[str, Any]:
        if nodes := self._first("nodes"):
            values.check_one_node(nodes)
        counts = ("ntasks", "ntasks-per-node", "tasks-per-node")
        asked = [values.count(self.given[name]) for name in counts if name in self.given]
        tasks = asked[0] if asked else 1
        if tasks > min(asked, default=1):
            raise self.given["ntasks"].error("needs several nodes, and a script runs on one")
        gpus = self._gpus(tasks)
        cores = tasks
        if per := self._only("cpus-per-task", "cpus-per-gpu"):
            cores = values.count(per) * self._times(per, tasks, gpus)
        if least := self._first("mincpus"):
            cores = max(cores, values.count(least))
        self._slurm |= {"SLURM_CPUS_ON_NODE": cores, "SLURM_JOB_CPUS_PER_NODE": cores}
        # Without a number of tasks, Slurm has one for each of the cores that it was asked for.
        is_open = not asked and "cpus-per-task" not in self.given
        self._slurm["SLURM_TASKS_PER_NODE"] = cores if is_open else tasks
        if asked:
            self._slurm |= {"SLURM_NTASKS": tasks, "SLURM_NPROCS": tasks}
        found: dict[str, Any] = {"cpu": cores, "devices": {"gpu": gpus} if gpus else {}}
        if memory := self._only(*_OPTIONS_OF_KEYS["resources.memory"]):
            unit, size = memory.option.name.removeprefix("mem")[5:], values.mebibytes(memory)
            self._slurm[f"SLURM_MEM_PER_{unit.upper() or 'NODE'}"] = size
            found["memory"] = f"{size * self._times(memory, cores if unit else 1, gpus)}MiB"
        return found

    def _times(self, given: Given, usual: int, gpus: int) -> int:
        """Return how often an amount is needed: for each GPU if its option says so."""
        if not given.option.name.endswith("-per-gpu"):
            return usual
        if not gpus:
            raise given.error("the job has no GPUs; add --gpus")
        return gpus

    def _gpus(self, tasks: int) -> int:
        """Scripts often ask for the same GPUs in several ways."""
        most = 0
        for given in filter(None, map(self.given.get, _OPTIONS_OF_KEYS["resources.devices"])):
            kind, count = values.gpus(given)
            most = max(most, count * (tasks if given.option.name == "gpus-per-task" else 1))
            if kind and count:
                if self.gpu_type and self.gpu_type.value != kind:
                    raise given.error(f"the job already asks for the type {self.gpu_type.value}")
                self.gpu_type = given._replace(value=kind)
        if most:
            self._slurm["SLURM_GPUS_ON_NODE"] = most
        return most

    def _priority(self) -> int | None:
        if (given := self._only("priority", "nice")) is None:
            return None
        if given.option.name == "priority":
            return values.whole(given)
        return -values.whole(given) if given.value else -100

    def _tasks(self) -> dict[str, int]:
        if (array := self.array) is None:
            return {}
        self._slurm |= {
            "SLURM_ARRAY_TASK_COUNT": array.size,
            "SLURM_ARRAY_TASK_MIN": array.ranges[0][0],
            "SLURM_ARRAY_TASK_MAX": array.ranges[-1][-1],
            "SLURM_ARRAY_TASK_STEP": array.step,
        }
        return {"count": array.size, "parallel": min(array.parallel, array.size)}

    def _signal(self, minutes: int) -> tuple[int, int] | None:
        if (given := self._first("signal")) is None:
            return None
        number, seconds, is_for_script = values.early_signal(given)
        if minutes and is_for_script:
            return number, max(1, minutes * 60 - seconds)
        why = "without B: it is for steps of srun" if minutes else "the job has no --time"
        self.notes.append(given.about(f" is ignored: {why}"))
        return None

    def _files(self) -> dict[str, Any]:
        mode = self._first("open-mode")
        if mode and not re.fullmatch("a(ppend)?|t(runcate)?", mode.value.lower()):
            raise mode.error(f"expected append or truncate, got {quoted(mode.value)}")
        output = self._text("output") or ("slurm-%A_%a.out" if self.array else "slurm-%j.out")
        patterns = {
            "input": self._text("input") or _NULL,
            "output": output,
            "error": self._text("error") or output,
        }
        return {
            **{key: _NULL if one.lower() == "none" else one for key, one in patterns.items()},
            "appends": self._text("open-mode").lower().startswith("a"),
        }


def _packed(document: object) -> bytes:
    return zlib.compress(json.dumps(document).encode(), 9)
