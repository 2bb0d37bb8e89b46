"""`scontrol show` and `scontrol requeue`."""

import os
from collections.abc import Iterable, Mapping

from zlayer_native.errors import ConfigError, Refused
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.commands import records
from zlayer_native.slurm.commands.changes import change_each, task_batches
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.nodes import read_partitions
from zlayer_native.slurm.commands.notation import host_order, hostlist, read_hosts
from zlayer_native.slurm.commands.rows import Job, Row
from zlayer_native.slurm.commands.selection import (
    INVALID_ID,
    MIN_JOB_AGE_SECS,
    Selection,
    read_ids,
)
from zlayer_native.slurm.commands.states import SHORT, UNFINISHED
from zlayer_native.slurm.commands.syntax import CLUSTER, CommandLine, Syntax
from zlayer_native.slurm.values import TASKS_MAX

_COMMANDS = (
    "show job [ID], show node [NODES], show partition [NAME], show config, show hostnames [NODES],"
    " show hostlist NODES, requeue ID..."
)
#: The subjects of `show`. An abbreviation selects the first match.
_SUBJECTS = ("jobs", "jobid", "nodes", "partitions", "config", "hostnames", "hostlist")
_CONFIG = {
    "ClusterName": CLUSTER,
    "MaxArraySize": TASKS_MAX,
    "MinJobAge": f"{MIN_JOB_AGE_SECS} sec",
}

SYNTAX = Syntax(
    "scontrol COMMAND",
    "Describe jobs, nodes and partitions, or start a job again.",
    {
        "-o --oneliner": "one line for each record",
        "-d --details": "has no effect, because all that is known is shown",
        "-a --all": "has no effect, because no partition is hidden",
    },
    [f"Commands: {_COMMANDS}."],
)


def run(line: CommandLine, context: Context) -> list[str]:
    """Run the command, and return its output."""
    verb, *words = line.words or [""]
    if verb.lower() == "requeue":
        _requeue(words, line, context)
        return []
    if verb.lower() == "show" and words:
        word, equals, name = words[0].partition("=")  # As in `show job=41`.
        for subject in _SUBJECTS:
            if word and subject.startswith(word.lower()):
                return _show(subject, [name] * len(equals) + words[1:], line, context)
        verb = f"show {word}"
    reason = f"{quoted(verb)} is not supported" if verb else "a command is missing"
    raise ConfigError(f"{reason}; the commands are: {_COMMANDS}")


def _show(subject: str, names: list[str], line: CommandLine, context: Context) -> list[str]:
    if subject == "config":
        return [f"{key:23} = {value}" for key, value in _CONFIG.items()]
    if subject in ("hostnames", "hostlist"):
        if not (hosts := read_hosts(names or os.environ.get("SLURM_JOB_NODELIST", "").split())):
            raise ConfigError(f"show {subject}: expected a list of nodes, such as gpu[1-3]")
        return hosts if subject == "hostnames" else [hostlist(hosts)]
    shown: Iterable[records.Record]
    if subject == "partitions":
        partitions = {item.name: item for item in read_partitions(context.api())}
        shown = map(records.of_partition, _named(partitions, names, "Partition"))
    elif subject == "nodes":
        nodes = {node.name: node for item in read_partitions(context.api()) for node in item.nodes}
        shown = map(records.of_node, _named(nodes, read_hosts(names), "Node"))
    else:
        shown = map(records.of_job, _rows(names, line, context))
    is_one_line = "oneliner" in line
    lines = [text for item in shown for text in records.lines_of(item, is_one_line=is_one_line)]
    return lines or [f"No {subject} in the system"]


def _named[Item](items: Mapping[str, Item], names: list[str], kind: str) -> list[Item]:
    if unknown := [name for name in names if name not in items]:
        raise ConfigError(f"{kind} {quoted(unknown[0])} not found; sinfo lists those that exist")
    return [items[name] for name in names or sorted(items, key=host_order)]


def _rows(ids: list[str], line: CommandLine, context: Context) -> list[Row]:
    selection = Selection(context, line, read_ids(ids))
    rows = selection.rows(SHORT, 0 if ids else selection.recently_ms)
    if selection.missing:
        raise ConfigError(f"{INVALID_ID}: {', '.join(selection.missing)}")
    return rows


def _requeue(ids: list[str], line: CommandLine, context: Context) -> None:
    """Restart running tasks or an ended job. Refuse if that would also run unnamed tasks."""
    if not ids:
        raise ConfigError("requeue: expected the id of a job")

    def requeue(job: Job, rows: list[Row]) -> None:
        if job.facts.get("requeue") == "no":
            raise Refused("it was submitted with --no-requeue", code="failed")
        states = {row.state for row in rows}
        run = job.run
        task_count = sum(len(row.tasks) for row in rows) or run["count"]
        if states <= UNFINISHED:
            if not (started := [row for row in rows if row.state != "PENDING"]):
                raise Refused("it is pending, so it is in the queue already", code="not_running")
            for batch in task_batches(started):
                context.api().jobs_requeue(job.number, batch)
        elif (
            run["ended_ms"]
            and "COMPLETED" not in states
            and task_count == run["count"] - run["succeeded"]
        ):
            context.api().jobs_retry(job.number, {})
        elif run["ended_ms"] and task_count == run["count"]:
            context.api().jobs_trigger(job.number)
        else:
            raise Refused(
                "single tasks that have ended can't be requeued: name running tasks, or run all"
                f" failed ones again with `zlayerd job retry {job.number}`",
                code="failed",
            )

    change_each(_rows(ids, line, context), requeue)
