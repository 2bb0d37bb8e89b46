"""`sacct`: the jobs that the cluster still lists, whether or not they have ended."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from zlayer_native.client.slurm.arguments import quoted
from zlayer_native.client.slurm.commands.columns import escaped, read_width, unsupported_field
from zlayer_native.client.slurm.commands.context import Context
from zlayer_native.client.slurm.commands.notation import (
    duration,
    moment,
    read_moment,
    size,
)
from zlayer_native.client.slurm.commands.rows import Row
from zlayer_native.client.slurm.commands.selection import Selection, read_ids
from zlayer_native.client.slurm.commands.states import read_states
from zlayer_native.client.slurm.commands.syntax import CLUSTER, CommandLine, Syntax
from zlayer_native.errors import ConfigError

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import Usage

_DEFAULT = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
_BRIEF = "JobID,State,ExitCode"


class _Size(NamedTuple):
    """A number of bytes, and the unit to show it in unless `--units` is given."""

    amount: int
    unit: str


class _Column(NamedTuple):
    """A field. A negative width aligns it to the left."""

    name: str
    width: int
    value: Callable[[Row], object]
    is_of_steps: bool = True

    def text(self, row: Row, unit: str) -> str:
        value = self.value(row) if self.is_of_steps or not row.is_step else ""
        return size(value.amount, unit or value.unit) if isinstance(value, _Size) else str(value)

    def padded(self, text: str) -> str:
        if len(text) > (width := abs(self.width)):
            return f"{text[: width - 1]}+"
        return text.ljust(width) if self.width < 0 else text.rjust(width)


def _raw_id(row: Row) -> str:
    """Return `JobIDRaw`. As under Slurm, an array's last task has the array's own number.

    Snakemake waits for the row with that number.
    """
    is_last = row.tasks and row.tasks[-1] == len(row.job.indices) - 1
    return (row.job.number if is_last else row.raw_id) + (".batch" if row.is_step else "")


def _state(row: Row) -> str:
    is_killed = row.state == "TIMEOUT" or (row.state == "FAILED" and row.exit.startswith("0:"))
    return "CANCELLED" if row.is_step and is_killed else row.state


def _usage(row: Row) -> Usage | None:
    """Return the run's usage; None for an array, because usage is not recorded by task."""
    return None if row.job.indices[1:2] else row.job.run.get("usage")


def _peak_memory(row: Row) -> object:
    return _Size(usage["peak_bytes"], "K") if row.is_step and (usage := _usage(row)) else ""


def _cpu_time(row: Row) -> str:
    if not (usage := _usage(row)):
        return ""
    seconds, milliseconds = divmod(usage["cpu_ms"], 1000)
    return duration(seconds) if seconds >= 3600 else f"{duration(seconds)[3:]}.{milliseconds:03}"


def _limit_minutes(row: Row) -> object:
    return -(-row.job.limit_secs // 60) if row.job.limit_secs else "UNLIMITED"


def _of_job(name: str, width: int, value: Callable[[Row], object]) -> _Column:
    return _Column(name, width, value, is_of_steps=False)


#: In alphabetical order, because an abbreviation selects the first match.
_COLUMNS = (
    _Column("Account", 10, lambda row: row.job.facts.get("account", "")),
    _Column("AllocCPUS", 10, lambda row: row.job.cpus),
    _Column("AllocNodes", 10, lambda row: row.job.node_count if row.started_ms else 0),
    _Column("AllocTRES", 10, lambda row: row.job.resources if row.started_ms else ""),
    _Column("Cluster", 10, lambda _: CLUSTER),
    _of_job("Comment", 14, lambda row: row.job.facts.get("comment", "")),
    _Column("CPUTime", 10, lambda row: duration(row.elapsed_secs * row.job.cpus)),
    _Column("CPUTimeRAW", 10, lambda row: row.elapsed_secs * row.job.cpus),
    _Column("Elapsed", 10, lambda row: duration(row.elapsed_secs)),
    _Column("ElapsedRaw", 10, lambda row: row.elapsed_secs),
    _Column("End", 19, lambda row: moment(row.ended_ms)),
    _Column("ExitCode", 8, lambda row: row.exit),
    _Column("JobID", -12, lambda row: row.id + (".batch" if row.is_step else "")),
    _Column("JobIDRaw", -12, _raw_id),
    _Column("JobName", 10, lambda row: "batch" if row.is_step else row.job.name),
    _Column("MaxRSS", 10, _peak_memory),
    _Column("NCPUS", 10, lambda row: row.job.cpus),
    _Column("NNodes", 8, lambda row: row.job.node_count),
    _Column("NodeList", 15, lambda row: row.hostlist or "None assigned"),
    _Column("NTasks", 8, lambda row: 1 if row.is_step else ""),
    _of_job("Partition", 10, lambda row: row.job.partition),
    _of_job("Priority", 10, lambda row: row.job.view["priority"]),
    _of_job("QOS", 10, lambda row: row.job.facts.get("qos", "")),
    _of_job("Reason", 22, lambda row: row.reason if row.state == "PENDING" else "None"),
    _Column("ReqCPUS", 8, lambda row: row.job.cpus),
    _of_job("ReqMem", 10, lambda row: _Size(row.job.node_memory * row.job.node_count, "")),
    _Column("ReqNodes", 8, lambda row: row.job.node_count),
    _of_job("ReqTRES", 10, lambda row: row.job.resources),
    _of_job("Restarts", 8, lambda row: row.restarts),
    _Column("Start", 19, lambda row: moment(row.started_ms)),
    _Column("State", 10, _state),
    _Column("Submit", 19, lambda row: moment(row.job.run["created_ms"])),
    _of_job("Timelimit", 10, lambda row: duration(row.job.limit_secs)),
    _of_job("TimelimitRaw", 10, _limit_minutes),
    _Column("TotalCPU", 10, _cpu_time),
    _of_job("User", 9, lambda row: row.job.user),
    _of_job("WorkDir", 20, lambda row: row.job.workdir),
)

SYNTAX = Syntax(
    "sacct",
    "List your jobs of sbatch and srun since midnight, with their states and exit codes.",
    {
        "-j --jobs=IDS": "these jobs, such as 41,42_3, of any user and day",
        "-u --user --uid=NAMES": "the jobs of these users",
        "-a --allusers": "the jobs of all users",
        "--name=NAMES": "only jobs with these names",
        "-s --state=STATES": "only jobs that are in these states now",
        "-r --partition=NAMES": "only these partitions",
        "-A --account --accounts=NAMES": "only these accounts",
        "-q --qos=NAMES": "only these values of --qos",
        "-N --nodelist=NODES": "only jobs on these nodes",
        "-S --starttime=TIME": "jobs that had not ended by then, such as 2027-01-31 or now-2days",
        "-E --endtime=TIME": "only jobs that were submitted by then",
        "-L --allclusters": "has no effect, because one cluster is asked",
        "-X --allocations": "leave out the step `batch`",
        "--array": "one line for each waiting task of an array",
        "-n --noheader": "leave out the header",
        "-b --brief": "only the id, the state and the exit code",
        "-o --format --fields=FIELDS $SACCT_FORMAT": "columns such as JobID,JobName%30",
        "-e --helpformat": "list the fields",
        "-p --parsable": "end each field with |",
        "-P --parsable2": "separate the fields with |",
        "--delimiter=TEXT": "use this in place of |",
        "--units=UNIT": "show MaxRSS and ReqMem in K, M, G, T or P",
    },
    [f"Fields: {', '.join(column.name for column in _COLUMNS)}."],
)


def run(line: CommandLine, context: Context) -> Iterator[str]:
    """Yield the table."""
    if "helpformat" in line:
        yield from (column.name for column in _COLUMNS)
        return
    names = _BRIEF if "brief" in line else ",".join(line.items("format")) or _DEFAULT
    columns = [_read_column(name) for name in names.replace(",", " ").split()]
    if (unit := line.text("units").upper()) not in ("", *"KMGTP"):
        raise ConfigError(f"--units: expected K, M, G, T or P, got {quoted(unit)}")
    rows = _rows(line, context)
    is_parsable = "parsable" in line or "parsable2" in line
    delimiter, end = line.text("delimiter", "|"), [""] if "parsable2" not in line else []

    def joined(texts: Iterable[str]) -> str:
        if is_parsable:
            return delimiter.join([escaped(text, delimiter) for text in texts] + end)
        cells = zip(columns, texts, strict=True)
        return "".join(f"{column.padded(escaped(text))} " for column, text in cells)

    if "noheader" not in line:
        yield joined(item.name if is_parsable else item.name[: abs(item.width)] for item in columns)
        if not is_parsable:
            yield joined("-" * abs(column.width) for column in columns)
    for row in rows:
        yield joined(column.text(row, unit) for column in columns)


def _read_column(text: str) -> _Column:
    if match := re.fullmatch(r"(\w+)(?:%(-?)([0-9]+))?", text):
        for column in _COLUMNS:
            if column.name.lower().startswith(match[1].lower()):
                width = read_width(match[3] or "") * (-1 if match[2] else 1)
                return column._replace(width=width or column.width)
    raise unsupported_field(text, "--format")


def _rows(line: CommandLine, context: Context) -> list[Row]:
    ids = read_ids(line.items("jobs"), takes_steps=True)
    states = read_states(line.items("state") or ["all"])
    selection = Selection(context, line, ids)
    if "allusers" in line:
        selection.users = set()
    elif not ids and not selection.users and context.user != "root":
        selection.users = {context.user}
    start = line.text("starttime", "" if ids else "today")
    end = line.text("endtime", "now")
    since_ms = read_moment(start, "--starttime", selection.now_ms) if start else 0
    until_ms = None if end == "now" else read_moment(end, "--endtime", selection.now_ms)
    selected = selection.rows(states, since_ms)
    steps = {number: {item.step for item in named} for number, named in selection.ids.items()}
    rows = []
    for row in selected:
        is_later = until_ms is not None and row.job.run["created_ms"] // 1000 > until_ms // 1000
        if is_later or (row.ended_ms or since_ms) < since_ms:
            continue
        wanted = steps.get(row.job.number, {""})
        if "" in wanted:
            rows += row.split() if "array" in line else [row]
        if wanted & {"", "batch"} and row.started_ms and "allocations" not in line:
            rows.append(replace(row, is_step=True))
    return rows
