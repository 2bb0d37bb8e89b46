"""`sacct`: the jobs that the cluster still lists, whether or not they have ended."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.commands.columns import escaped
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.notation import read_moment
from zlayer_native.slurm.commands.rows import Row
from zlayer_native.slurm.commands.sacct_fields import COLUMNS, read_columns
from zlayer_native.slurm.commands.selection import Selection, read_ids
from zlayer_native.slurm.commands.states import read_states
from zlayer_native.slurm.commands.syntax import CommandLine, Syntax

_DEFAULT = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
_BRIEF = "JobID,State,ExitCode"
_LONG = """
    JobID JobIDRaw JobName Partition MaxVMSize MaxVMSizeNode MaxVMSizeTask AveVMSize MaxRSS
    MaxRSSNode MaxRSSTask AveRSS MaxPages MaxPagesNode MaxPagesTask AvePages MinCPU MinCPUNode
    MinCPUTask AveCPU NTasks AllocCPUS Elapsed State ExitCode AveCPUFreq ReqCPUFreqMin ReqCPUFreqMax
    ReqCPUFreqGov ReqMem ConsumedEnergy MaxDiskRead MaxDiskReadNode MaxDiskReadTask AveDiskRead
    MaxDiskWrite MaxDiskWriteNode MaxDiskWriteTask AveDiskWrite ReqTRES AllocTRES TRESUsageInAve
    TRESUsageInMax TRESUsageInMaxNode TRESUsageInMaxTask TRESUsageInMin TRESUsageInMinNode
    TRESUsageInMinTask TRESUsageInTot TRESUsageOutMax TRESUsageOutMaxNode TRESUsageOutMaxTask
    TRESUsageOutAve TRESUsageOutTot
"""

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
        "-l --long": "the fields for resource usage",
        "-o --format --fields=FIELDS $SACCT_FORMAT": "columns such as JobID,JobName%30, or ALL",
        "-e --helpformat": "list the fields",
        "-p --parsable": "end each field with |",
        "-P --parsable2": "separate the fields with |",
        "--delimiter=TEXT": "use this in place of |",
        "--units=UNIT": "show MaxRSS and ReqMem in K, M, G, T or P",
    },
    [f"Fields: {', '.join(column.name for column in COLUMNS)}."],
)


def run(line: CommandLine, context: Context) -> Iterator[str]:
    """Yield the table."""
    if "helpformat" in line:
        yield from (column.name for column in COLUMNS)
        return
    preset = _BRIEF if "brief" in line else _LONG if "long" in line else ""
    columns = read_columns(preset or ",".join(line.items("format")) or _DEFAULT)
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
