"""`squeue`: the jobs that wait or run."""

import math
import time
from collections.abc import Iterator

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.commands.columns import Table, fields_help
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.selection import INVALID_ID, Selection, read_ids
from zlayer_native.slurm.commands.squeue_fields import FIELDS
from zlayer_native.slurm.commands.states import SHORT, UNFINISHED, read_states
from zlayer_native.slurm.commands.syntax import CommandLine, Syntax

_DEFAULT = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
_LONG = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"
_START = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R"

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
        "--start": "list the waiting jobs by their expected start",
        "-o --format=FORMAT $SQUEUE_FORMAT": "columns such as '%.10i %20j %T'",
        "-O --Format=FIELDS": "columns such as JobID:.10,Name,State",
        "-S --sort=LETTERS $SQUEUE_SORT": "the order, such as u,-M",
    },
    [fields_help(FIELDS)],
)


def run(line: CommandLine, context: Context) -> Iterator[str]:
    """Yield the table."""
    by_start = "start" in line
    table = Table(FIELDS, line, _START if by_start else _LONG if "long" in line else _DEFAULT)
    ids = read_ids(line.items("jobs"))
    states = read_states(line.items("states")) or ({"PENDING"} if by_start else UNFINISHED)
    selection = Selection(context, line, ids)
    rows = selection.rows(states, selection.recently_ms if ids or states - UNFINISHED else None)
    if len(ids) == 1 and selection.missing:
        raise ConfigError(f"{INVALID_ID}: {ids[0].text}; sacct lists the jobs that have ended")
    if "array" in line:
        rows = [item for row in rows for item in row.split()]
    rows.sort(key=lambda row: (row.job.partition, SHORT[row.state], -row.job.view["priority"]))
    if by_start:
        rows.sort(key=lambda row: row.expected_start_ms or math.inf)
    if "long" in line and "noheader" not in line:
        yield time.strftime("%a %b %d %H:%M:%S %Y")
    yield from table.lines(rows)
