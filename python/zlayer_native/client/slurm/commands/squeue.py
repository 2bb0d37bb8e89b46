"""`squeue`: the jobs that wait or run."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator

from zlayer_native.client.slurm.commands.columns import Field, Table, fields_help
from zlayer_native.client.slurm.commands.context import Context
from zlayer_native.client.slurm.commands.notation import moment, short_duration, size
from zlayer_native.client.slurm.commands.rows import Row
from zlayer_native.client.slurm.commands.selection import INVALID_ID, Selection, read_ids
from zlayer_native.client.slurm.commands.states import SHORT, UNFINISHED, read_states
from zlayer_native.client.slurm.commands.syntax import CommandLine, Syntax
from zlayer_native.errors import ConfigError

_DEFAULT = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
_LONG = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"


def _place(row: Row) -> str:
    has_reason = row.state in ("PENDING", "FAILED", "TIMEOUT")
    return f"({row.reason})" if has_reason else row.hostlist


def _gpus(row: Row) -> str:
    return f"gres:gpu:{row.job.node_gpus}" if row.job.node_gpus else "N/A"


def _duration(letter: str, name: str, title: str, secs: Callable[[Row], int | None]) -> Field[Row]:
    def order(row: Row) -> float:
        return math.inf if (value := secs(row)) is None else value

    return Field(letter, name, title, lambda row: short_duration(secs(row)), order, is_cut=False)


_FIELDS: tuple[Field[Row], ...] = (
    Field("i", "JobArrayID", "JOBID", lambda row: row.id, lambda row: row.order),
    Field("A", "JobID", "JOBID", lambda row: row.raw_id, lambda row: row.order),
    Field("F", "ArrayJobID", "ARRAY_JOB_ID", lambda row: int(row.job.number)),
    Field(
        "K",
        "ArrayTaskID",
        "ARRAY_TASK_ID",
        lambda row: row.index or "N/A",
        lambda row: row.order[1],
    ),
    Field("j", "Name", "NAME", lambda row: row.job.name),
    Field("u", "UserName", "USER", lambda row: row.job.user),
    Field("P", "Partition", "PARTITION", lambda row: row.job.partition),
    Field("a", "Account", "ACCOUNT", lambda row: row.job.facts.get("account", "(null)")),
    Field("q", "QOS", "QOS", lambda row: row.job.facts.get("qos", "(null)")),
    Field("k", "Comment", "COMMENT", lambda row: row.job.facts.get("comment", "(null)")),
    Field("o", "Command", "COMMAND", lambda row: row.job.facts.get("command", "(null)")),
    Field("Z", "WorkDir", "WORK_DIR", lambda row: row.job.workdir),
    Field("T", "State", "STATE", lambda row: row.state),
    Field("t", "StateCompact", "ST", lambda row: SHORT[row.state]),
    Field("r", "Reason", "REASON", lambda row: row.reason),
    Field("R", "ReasonList", "NODELIST(REASON)", _place),
    Field("N", "NodeList", "NODELIST", lambda row: row.hostlist),
    Field("B", "BatchHost", "EXEC_HOST", lambda row: row.nodes[0] if row.nodes else "n/a"),
    Field("D", "NumNodes", "NODES", lambda row: row.job.node_count),
    Field("C", "NumCPUs", "CPUS", lambda row: row.job.cpus),
    Field(
        "m",
        "MinMemory",
        "MIN_MEMORY",
        lambda row: size(row.job.node_memory),
        lambda row: row.job.node_memory,
    ),
    Field("b", "tres-per-node", "TRES_PER_NODE", _gpus),
    Field("Q", "PriorityLong", "PRIORITY", lambda row: row.job.view["priority"]),
    Field("p", "Priority", "PRIORITY", lambda row: row.job.view["priority"]),
    Field("V", "SubmitTime", "SUBMIT_TIME", lambda row: moment(row.job.run["created_ms"])),
    Field("S", "StartTime", "START_TIME", lambda row: moment(row.started_ms, "N/A")),
    Field("e", "EndTime", "END_TIME", lambda row: moment(row.expected_end_ms, "N/A")),
    _duration("M", "TimeUsed", "TIME", lambda row: row.elapsed_secs),
    _duration("l", "TimeLimit", "TIME_LIMIT", lambda row: row.job.limit_secs),
    _duration("L", "TimeLeft", "TIME_LEFT", lambda row: row.left_secs),
    Field("", "NumTasks", "TASKS", lambda row: row.job.task_count),
    Field("", "RestartCnt", "RESTART_COUNT", lambda row: row.restarts),
    Field("", "STDOUT", "STDOUT", lambda row: row.file("output")),
    Field("", "STDERR", "STDERR", lambda row: row.file("error")),
    Field("", "tres-alloc", "TRES_ALLOC", lambda row: row.job.resources),
)

SYNTAX = Syntax(
    "squeue",
    "List the jobs of sbatch and srun that wait or run.",
    {
        "-j --jobs=IDS": "only these jobs, such as 41,42_3",
        "-u --user --users=NAMES $SQUEUE_USERS": "only the jobs of these users",
        "--me": "only your jobs",
        "-n --name=NAMES $SQUEUE_NAMES": "only jobs with these names",
        "-t --states=STATES $SQUEUE_STATES": "only these states, or `all`",
        "-p --partition --partitions=NAMES $SQUEUE_PARTITION": "only these partitions",
        "-A --account --accounts=NAMES $SQUEUE_ACCOUNT": "only these accounts",
        "-q --qos=NAMES $SQUEUE_QOS": "only these values of --qos",
        "-w --nodelist --nodes=NODES": "only jobs on these nodes",
        "-a --all": "has no effect, because no partition is hidden",
        "-r --array $SQUEUE_ARRAY": "one line for each waiting task of an array",
        "-h --noheader": "leave out the header",
        "-l --long": "add the time limit, and spell out the state",
        "-o --format=FORMAT $SQUEUE_FORMAT": "columns such as '%.10i %20j %T'",
        "-O --Format=FIELDS": "columns such as JobID:.10,Name,State",
        "-S --sort=LETTERS $SQUEUE_SORT": "the order, such as u,-M",
    },
    [fields_help(_FIELDS)],
)


def run(line: CommandLine, context: Context) -> Iterator[str]:
    """Yield the table."""
    table = Table(_FIELDS, line, _LONG if "long" in line else _DEFAULT)
    ids, states = read_ids(line.items("jobs")), read_states(line.items("states")) or UNFINISHED
    selection = Selection(context, line, ids)
    rows = selection.rows(states, selection.recently_ms if ids or states - UNFINISHED else None)
    if len(ids) == 1 and selection.missing:
        raise ConfigError(f"{INVALID_ID}: {ids[0].text}; sacct lists the jobs that have ended")
    if "array" in line:
        rows = [item for row in rows for item in row.split()]
    rows.sort(key=lambda row: (row.job.partition, SHORT[row.state], -row.job.view["priority"]))
    if "long" in line and "noheader" not in line:
        yield time.strftime("%a %b %d %H:%M:%S %Y")
    yield from table.lines(rows)
