"""The values of Slurm's options. Each reader raises a `ConfigError` with the option's place."""

import re
from collections.abc import Mapping
from typing import Literal, NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import Given, quoted
from zlayer_native.slurm.launcher import hostlists

#: How a job that another depends on must end.
End = Literal["success", "failure", "any"]

#: Highest index of an array, as under Slurm.
INDEX_MAX = 4_000_000
#: Maximum number of tasks in an array; their indices are sorted in memory.
TASKS_MAX = 1_000_000
#: Maximum number of jobs that a job can depend on, as in the core.
DEPENDENCIES_MAX = 1_000
_NUMBER = "[0-9]{1,9}"
#: Signal numbers on Linux. The client's own system may use others.
_SIGNALS = {
    "HUP": 1, "INT": 2, "QUIT": 3, "ABRT": 6, "KILL": 9, "USR1": 10, "USR2": 12, "PIPE": 13,
    "ALRM": 14, "TERM": 15, "CONT": 18, "STOP": 19, "TSTP": 20, "TTIN": 21, "TTOU": 22, "URG": 23,
    "XCPU": 24,
}  # fmt: skip
_SIGNAL_MAX = 64
_LIMITS = ("AS", "CORE", "CPU", "DATA", "FSIZE", "MEMLOCK", "NOFILE", "NPROC", "RSS", "STACK")
#: For each kind of dependency, the outcome that the needed job must have.
_ENDS: dict[str, End] = {"afterok": "success", "afterany": "any", "afternotok": "failure"}


def expected(given: Given, what: str) -> ConfigError:
    """Return the error for a value that has the wrong form."""
    return given.error(f"expected {what}, got {quoted(given.value)}")


def count(given: Given) -> int:
    """Parse a positive integer."""
    if not re.fullmatch(_NUMBER, given.value) or not int(given.value):
        raise expected(given, "a whole number from 1")
    return int(given.value)


def whole(given: Given) -> int:
    """Parse an integer, which may be negative."""
    if not re.fullmatch(f"[-+]?{_NUMBER}", given.value):
        raise expected(given, "a whole number")
    return int(given.value)


def minutes(given: Given) -> int:
    """Read a time limit, rounded up; 0 is none."""
    if given.value.lower() in ("-1", "infinite", "unlimited"):
        return 0
    match = re.fullmatch(f"(?:({_NUMBER})-)?({_NUMBER}(?::{_NUMBER}){{0,2}})", given.value)
    if match is None:
        raise expected(given, "MINUTES, MM:SS, HH:MM:SS, DAYS-HH, DAYS-HH:MM or DAYS-HH:MM:SS")
    parts = [*map(int, match[2].split(":"))]
    units = (3600, 60, 1) if match[1] or len(parts) == 3 else (60, 1)
    seconds = sum(part * unit for part, unit in zip(parts, units, strict=False))
    return int(match[1] or 0) * 1440 - (-seconds // 60)


def mebibytes(given: Given) -> int:
    """Read a size, rounded up; 0 is all of a node's memory."""
    if (match := re.fullmatch("([0-9]{1,12})(?:([KMGT])B?)?", given.value.upper())) is None:
        raise expected(given, "a whole number of MiB, or one with K, M, G or T")
    return -(-(int(match[1]) << 10 * "KMGT".index(match[2] or "M")) // 1024)


def node_range(given: Given) -> tuple[int, int]:
    """Parse the minimum and maximum number of nodes."""
    match = re.fullmatch(f"({_NUMBER})(?:-({_NUMBER}))?", given.value)
    if match is None or not 0 < int(match[1]) <= int(match[2] or match[1]):
        raise expected(given, "a number of nodes from 1, or a range such as 2-4")
    return int(match[1]), int(match[2] or match[1])


def node_names(given: Given) -> list[str]:
    """Read a list such as `gpu[01-03],cpu7`."""
    try:
        names = hostlists.expand(given.value)
    except ValueError as error:
        raise given.error(str(error)) from None
    if not names or "/" in given.value:  # Slurm would read that file.
        raise expected(given, "names of nodes, such as gpu[01-03],cpu7")
    return [*dict.fromkeys(names)]


def propagated(given: Given | None, limits: Mapping[str, int]) -> dict[str, int]:
    """Return the resource limits that a list such as `STACK,NOFILE` chooses."""
    if given is None or given.value.upper() in ("", "ALL"):
        return {**limits}
    names = {*given.value.upper().split(",")} - {"NONE"}
    if not names <= {*_LIMITS}:
        raise expected(given, f"ALL, NONE, or some of {','.join(_LIMITS)}")
    return {name: limit for name, limit in limits.items() if name in names}


def gpus(given: Given) -> tuple[str, int]:
    """Read the type of GPUs, which may be empty, and their number."""
    text = given.value
    if given.option.name == "gres":
        if text.lower() in ("", "none"):
            return "", 0
        kind, _, text = text.removeprefix("gres/").removeprefix("gres:").partition(":")
        if kind != "gpu" or "," in text:
            raise expected(given, "gpu[:TYPE][:NUMBER], since only GPUs can be reserved")
        text = text or "1"
    if re.fullmatch(_NUMBER, text):
        return "", int(text)
    if (match := re.fullmatch(rf"([\w.-]{{1,63}})(?::({_NUMBER}))?", text)) is None:
        raise expected(given, "a number of GPUs, or a type and a number such as a100:2")
    return match[1], int(match[2] or 1)


class Array(NamedTuple):
    """An array's indices in ascending order, and its limit of concurrent tasks; 0 is no limit."""

    ranges: list[range]
    step: int
    parallel: int

    @property
    def size(self) -> int:
        """Number of its tasks."""
        return sum(map(len, self.ranges))

    def indices(self) -> list[int]:
        """Return the index of each task."""
        return [index for part in self.ranges for index in part]

    def text(self) -> str:
        """Return the form that `array` reads."""
        parts = (
            f"{item[0]}-{item[-1]}" + (f":{item.step}" if item.step > 1 else "")
            if len(item) > 2 or (len(item) > 1 and item.step == 1)
            else ",".join(map(str, item))
            for item in self.ranges
        )
        return ",".join(parts) + (f"%{self.parallel}" if self.parallel else "")


def array(given: Given) -> Array:
    """Read indices such as `1-9:2,20%4`."""
    text, has_limit, limit = given.value.partition("%")
    form = re.compile(f"({_NUMBER})(?:-({_NUMBER})(?::({_NUMBER}))?)?")
    malformed = expected(given, "indices such as 0-9, 1,3,8 or 0-20:4, then perhaps a limit: %2")
    if has_limit and not re.fullmatch(_NUMBER, limit):
        raise malformed
    parts = []
    for part in text.removeprefix("[").removesuffix("]").split(","):
        if (match := form.fullmatch(part)) is None:
            raise malformed
        first = int(match[1])
        last = int(match[2] or match[1])
        step = int(match[3] or 1)
        if last < first or not step:
            raise given.error(f"the range {part} has no index")
        if last > INDEX_MAX:
            raise given.error(f"the highest index is {INDEX_MAX:,}, got {last:,}")
        parts.append(range(first, last + 1, step))
    if (size := sum(map(len, parts))) > TASKS_MAX:
        raise given.error(f"an array has at most {TASKS_MAX:,} tasks, got {size:,}")
    return Array(_ranges(sorted(set().union(*parts))), parts[0].step, int(limit or 0))


def _ranges(indices: list[int]) -> list[range]:
    ranges: list[range] = []
    for index in indices:
        if ranges and (len(last := ranges[-1]) == 1 or index == last[-1] + last.step):
            ranges[-1] = range(last.start, index + 1, index - last[-1])
        else:
            ranges.append(range(index, index + 1))
    return ranges


class Dependencies(NamedTuple):
    """The end that each needed job `7` or task `7_2` must have: `success`, `failure` or `any`."""

    ends: dict[str, End]
    is_singleton: bool


def dependencies(given: Given) -> Dependencies:
    """Read conditions such as `afterok:7:8,singleton`."""
    if "?" in given.value:
        raise given.error("a job waits for all of its dependencies; separate them with commas")
    ends: dict[str, End] = {}
    terms = given.value.split(",") if given.value not in ("", "0") else []
    kind = "afterany"
    for term in (item for item in terms if item != "singleton"):
        jobs = term.split(":")
        # A bare job number has the same kind of dependency as the term before it.
        if not term[:1].isdecimal():
            kind = jobs.pop(0)
        if kind not in _ENDS:
            kinds = "afterok, afterany, afternotok or singleton"
            raise given.error(f"{quoted(kind)} is not supported; use {kinds}")
        for job in jobs or [""]:
            if (match := re.fullmatch(r"([0-9]{1,18})(?:_\*|_([0-9]{1,9}))?", job)) is None:
                raise given.error(
                    f"expected a job such as 7, or a task such as 7_2, got {quoted(job)}"
                )
            name = "_".join(str(int(number)) for number in match.groups() if number)
            if len(wanted := {ends.get(name, "any"), _ENDS[kind]} - {"any"}) > 1:
                raise given.error(f"job {name} can't both succeed and fail")
            ends[name] = next(iter(wanted), "any")
    if (needed := len({name.partition("_")[0] for name in ends})) > DEPENDENCIES_MAX:
        reason = f"at most {DEPENDENCIES_MAX:,} jobs can be named, got {needed:,}"
        raise given.error(f"{reason}; submit them as an array, which counts as one")
    return Dependencies(ends, "singleton" in terms)


class EarlySignal(NamedTuple):
    """A signal that is sent a number of seconds before the time limit."""

    number: int
    seconds: int
    is_for_script: bool


def early_signal(given: Given) -> EarlySignal:
    """Read a signal such as `B:USR1@120`."""
    form = f"(?:([RB]{{1,2}}):)?(?:SIG)?([A-Z0-9]{{1,6}})(?:@({_NUMBER}))?"
    if match := re.fullmatch(form, given.value.upper()):
        number = int(match[2]) if match[2].isdecimal() else _SIGNALS.get(match[2], 0)
        if 0 < number <= _SIGNAL_MAX:
            return EarlySignal(number, int(match[3] or 60), "B" in (match[1] or ""))
    raise expected(given, "a signal and seconds, such as B:USR1@120")
