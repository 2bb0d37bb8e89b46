"""The fields of `sacct --format`."""

import re
from collections.abc import Callable
from typing import NamedTuple

from zlayer_native.slurm.commands.columns import read_width, unsupported_field
from zlayer_native.slurm.commands.notation import duration, moment, size
from zlayer_native.slurm.commands.rows import Row
from zlayer_native.slurm.commands.states import UNFINISHED
from zlayer_native.slurm.commands.syntax import CLUSTER
from zlayer_native.slurm.facts import Fact
lazy from zlayer_native.client.generated.documents import Usage

#: Fields that the cluster does not record, with their widths. They are empty, as under a Slurm that
#: gathers no statistics. `SubmitLine` would reveal the script's arguments, which are secret.
_UNRECORDED = """
    AdminComment%15 AssocID%7 AveCPUFreq%10 AveDiskRead%14 AveDiskWrite%14 AvePages%10 AveRSS%10
    AveVMSize%10 BlockID%16 ConsumedEnergy%14 ConsumedEnergyRaw%17 Container%19 DBIndex%10
    DerivedExitCode%15 Flags%19 Layout%9 MaxDiskRead%12 MaxDiskReadNode%15 MaxDiskReadTask%15
    MaxDiskWrite%12 MaxDiskWriteNode%16 MaxDiskWriteTask%16 MaxPages%8 MaxPagesNode%12
    MaxPagesTask%14 MaxVMSize%10 MaxVMSizeNode%14 MaxVMSizeTask%14 McsLabel%12 QOSRAW%6
    ReqCPUFreq%10 ReqCPUFreqGov%13 ReqCPUFreqMax%13 ReqCPUFreqMin%13 Reservation%20 ReservationId%8
    SubmitLine%20 SystemCPU%10 TRESUsageInMaxNode%18 TRESUsageInMaxTask%18 TRESUsageInMinNode%18
    TRESUsageInMinTask%18 TRESUsageOutAve%15 TRESUsageOutMax%15 TRESUsageOutMaxNode%19
    TRESUsageOutMaxTask%19 TRESUsageOutMin%15 TRESUsageOutMinNode%19 TRESUsageOutMinTask%19
    TRESUsageOutTot%15 UserCPU%10 WCKeyID%10
"""


class _Size(NamedTuple):
    """A number of bytes, and the unit to show it in unless `--units` is given."""

    amount: int
    unit: str


class Column(NamedTuple):
    """A field. A negative width aligns it to the left."""

    name: str
    width: int
    value: Callable[[Row], object]
    is_of_steps: bool = True

    def text(self, row: Row, unit: str) -> str:
        """Return the field's value in a row. `unit` is that of `--units`."""
        value = self.value(row) if self.is_of_steps or not row.is_step else ""
        return size(value.amount, unit or value.unit) if isinstance(value, _Size) else str(value)

    def padded(self, text: str) -> str:
        """Fit a text to the column's width."""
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
    is_signalled = row.state == "FAILED" and row.exit.startswith("0:")
    is_killed = is_signalled or row.state in ("TIMEOUT", "PREEMPTED")
    return "CANCELLED" if row.is_step and is_killed else row.state


def _usage(row: Row) -> Usage | None:
    """Return the run's usage; None for an array, because usage is not recorded by task."""
    return None if row.job.indices[1:2] else row.job.run.get("usage")


def _used_resources(_: Row, usage: Usage) -> str:
    return f"cpu={duration(usage['cpu_ms'] // 1000)},mem={size(usage['peak_bytes'], 'K')}"


def _cpu_time(row: Row) -> str:
    if not (usage := _usage(row)):
        return ""
    seconds, milliseconds = divmod(usage["cpu_ms"], 1000)
    return duration(seconds) if seconds >= 3600 else f"{duration(seconds)[3:]}.{milliseconds:03}"


def _limit_minutes(row: Row) -> object:
    return -(-row.job.limit_secs // 60) if row.job.limit_secs else "UNLIMITED"


def _of_job(name: str, width: int, value: Callable[[Row], object]) -> Column:
    return Column(name, width, value, is_of_steps=False)


def _of_usage(names: str, width: int, value: Callable[[Row, Usage], object]) -> list[Column]:
    """Return fields that only a step with recorded usage has."""

    def if_recorded(row: Row) -> object:
        return value(row, usage) if row.is_step and (usage := _usage(row)) else ""

    return [Column(name, width, if_recorded) for name in names.split()]


def _waiting_times(name: str, prefix: str) -> list[Column]:
    return [
        _of_job(name, 10, lambda row: duration(row.pending_secs)),
        _of_job(f"{prefix}CPU", 10, lambda row: duration(row.pending_secs * row.job.cpus)),
        _of_job(f"{prefix}CPURAW", 10, lambda row: row.pending_secs * row.job.cpus),
    ]


def _fact(name: Fact) -> Callable[[Row], str]:
    return lambda row: row.job.facts.get(name, "")


#: An abbreviation selects the first match. Add new fields at the end, so that it keeps its meaning.
_BY_PRECEDENCE = (
    Column("Account", 10, _fact("account")),
    Column("AllocCPUS", 10, lambda row: row.job.cpus),
    Column("AllocNodes", 10, lambda row: row.job.node_count if row.started_ms else 0),
    Column("AllocTRES", 10, lambda row: row.job.resources if row.started_ms else ""),
    Column("Cluster", 10, lambda _: CLUSTER),
    _of_job("Comment", 14, _fact("comment")),
    Column("CPUTime", 10, lambda row: duration(row.elapsed_secs * row.job.cpus)),
    Column("CPUTimeRAW", 10, lambda row: row.elapsed_secs * row.job.cpus),
    Column("Elapsed", 10, lambda row: duration(row.elapsed_secs)),
    Column("ElapsedRaw", 10, lambda row: row.elapsed_secs),
    Column("End", 19, lambda row: moment(row.ended_ms)),
    Column("ExitCode", 8, lambda row: row.exit),
    Column("JobID", -12, lambda row: row.id + (".batch" if row.is_step else "")),
    Column("JobIDRaw", -12, _raw_id),
    Column("JobName", 10, lambda row: "batch" if row.is_step else row.job.name),
    *_of_usage("MaxRSS", 10, lambda _, usage: _Size(usage["peak_bytes"], "K")),
    Column("NCPUS", 10, lambda row: row.job.cpus),
    Column("NNodes", 8, lambda row: row.job.node_count),
    Column("NodeList", 15, lambda row: row.hostlist or "None assigned"),
    Column("NTasks", 8, lambda row: 1 if row.is_step else ""),
    _of_job("Partition", 10, lambda row: row.job.partition),
    _of_job("Priority", 10, lambda row: row.job.view["priority"]),
    _of_job("QOS", 10, _fact("qos")),
    _of_job("Reason", 22, lambda row: row.reason if row.state in UNFINISHED else "None"),
    Column("ReqCPUS", 8, lambda row: row.job.cpus),
    _of_job("ReqMem", 10, lambda row: _Size(row.job.node_memory * row.job.node_count, "")),
    Column("ReqNodes", 8, lambda row: row.job.node_count),
    _of_job("ReqTRES", 10, lambda row: row.job.resources),
    _of_job("Restarts", 8, lambda row: row.restarts),
    Column("Start", 19, lambda row: moment(row.started_ms)),
    Column("State", 10, _state),
    Column("Submit", 19, lambda row: moment(row.job.run["created_ms"])),
    _of_job("Timelimit", 10, lambda row: duration(row.job.limit_secs)),
    _of_job("TimelimitRaw", 10, _limit_minutes),
    Column("TotalCPU", 10, _cpu_time),
    _of_job("User", 9, lambda row: row.job.user),
    _of_job("WorkDir", 20, lambda row: row.job.workdir),
    _of_job("Constraints", 19, _fact("constraint")),
    _of_job("GID", 6, _fact("gid")),
    _of_job("Group", 9, _fact("group")),
    _of_job("UID", 6, _fact("uid")),
    _of_job("WCKey", 10, _fact("wckey")),
    _of_job("StdErr", 20, lambda row: row.file("error")),
    _of_job("StdIn", 20, lambda row: row.file("input")),
    _of_job("StdOut", 20, lambda row: row.file("output")),
    _of_job("SystemComment", 15, lambda row: row.job.run["message"] or ""),
    Column("Eligible", 19, lambda row: moment(row.started_ms if row.is_step else row.eligible_ms)),
    Column("Suspended", 10, lambda _: duration(0)),
    *_waiting_times("Reserved", "Resv"),
    *_waiting_times("Planned", "Planned"),  # The names in later versions of Slurm.
    # The step `batch` has one task, so its minimum, average, maximum and total are equal.
    *_of_usage("AveCPU MinCPU", 10, lambda _, usage: duration(usage["cpu_ms"] // 1000)),
    *_of_usage("MaxRSSNode MinCPUNode", 10, lambda row, _: "" if row.nodes[1:] else row.hostlist),
    *_of_usage("MaxRSSTask MinCPUTask", 10, lambda *_: 0),
    *_of_usage("TRESUsageInAve TRESUsageInMax TRESUsageInMin TRESUsageInTot", 14, _used_resources),
    *(
        Column(name, int(width), lambda _: "")
        for name, width in re.findall(r"(\w+)%([0-9]+)", _UNRECORDED)
    ),
)
COLUMNS = sorted(_BY_PRECEDENCE, key=lambda column: column.name.lower())


def read_columns(text: str) -> list[Column]:
    """Read a list such as `JobID,JobName%30` or `ALL`; raise `ConfigError` for an unknown field."""
    columns: list[Column] = []
    for item in text.replace(",", " ").split():
        match = re.fullmatch(r"(\w+)(?:%(-?)([0-9]+))?", item)
        if not match or not (named := _columns_named(match[1].lower())):
            raise unsupported_field(item, "--format")
        width = read_width(match[3] or "") * (-1 if match[2] else 1)
        columns += (column._replace(width=width or column.width) for column in named)
    return columns


def _columns_named(name: str) -> list[Column]:
    if name == "all":
        return COLUMNS
    return [column for column in _BY_PRECEDENCE if column.name.lower().startswith(name)][:1]
