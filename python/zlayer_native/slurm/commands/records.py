"""What `scontrol show` prints of a job, a node and a partition: lines of `Key=value`."""

import re
from collections.abc import Mapping, Sequence

from zlayer_native.slurm.commands.columns import escaped
from zlayer_native.slurm.commands.nodes import Node, Partition
from zlayer_native.slurm.commands.notation import duration, hostlist, moment
from zlayer_native.slurm.commands.rows import Row

#: The keys of each line. A key whose value is None is left out.
Record = Sequence[Mapping[str, object]]


def lines_of(record: Record, *, is_one_line: bool) -> list[str]:
    """Format a record. `Key=` inside a value, such as a job's name, is escaped."""
    keys = re.compile(f"({'|'.join(key for line in record for key in line)})=")

    def pair(key: str, value: object) -> str:
        return f"{key}=" + keys.sub(r"\1\\x3d", escaped(value))

    pairs = ([pair(*item) for item in line.items() if item[1] is not None] for line in record)
    first, *others = (" ".join(line) for line in pairs if line)
    if is_one_line:
        return [" ".join([first, *others])]
    return [first, *(f"   {line}" for line in others), ""]


def of_job(row: Row) -> Record:
    """Describe a job, or tasks of an array."""
    job, facts = row.job, row.job.facts
    array = {"ArrayJobId": job.number if row.tasks else None, "ArrayTaskId": row.index or None}
    return [
        {"JobId": row.raw_id, **array, "JobName": job.name},
        {"UserId": job.user},
        {
            "Priority": job.view["priority"],
            "Account": facts.get("account", "(null)"),
            "QOS": facts.get("qos", "(null)"),
        },
        {"JobState": row.state, "Reason": row.reason, "Dependency": row.dependencies or "(null)"},
        {"Restarts": row.restarts, "ExitCode": row.exit},
        {"RunTime": duration(row.elapsed_secs), "TimeLimit": duration(job.limit_secs)},
        {"SubmitTime": moment(job.run["created_ms"])},
        {"StartTime": moment(row.expected_start_ms), "EndTime": moment(row.expected_end_ms)},
        {"Partition": job.partition},
        {"NodeList": row.hostlist},
        {"BatchHost": row.nodes[0] if row.nodes else None},
        {"NumNodes": job.node_count, "NumCPUs": job.cpus, "NumTasks": job.task_count},
        {"TRES": job.resources},
        {"Command": facts.get("command", "(null)")},
        {"WorkDir": job.workdir},
        {"SystemComment": job.run["message"]},
        {"Comment": facts.get("comment")},
        {"StdErr": row.file("error") or None},
        {"StdOut": row.file("output") or None},
    ]


def of_node(node: Node) -> Record:
    """Describe a node."""
    return [
        {"NodeName": node.name, "Arch": node.inventory["arch"]},
        {"CPUAlloc": node.reserved_cpus, "CPUTot": node.cpus},
        {"AvailableFeatures": node.features},
        {"Gres": node.gres},
        {"NodeAddr": node.view["ip"] or node.name, "NodeHostName": node.name},
        {"RealMemory": node.memory, "AllocMem": node.reserved_memory},
        {"State": node.flagged_state.upper()},
        {"Partitions": ",".join(node.partitions)},
        {"CfgTRES": _resources(node.cpus, node.memory, node.gpus)},
        {"AllocTRES": _resources(node.reserved_cpus, node.reserved_memory, node.reserved_gpus)},
        {"Reason": None if node.takes_jobs else node.reason},
    ]


def of_partition(partition: Partition) -> Record:
    """Describe a partition."""
    nodes = partition.nodes
    cpus = sum(node.cpus for node in nodes)
    memory = sum(node.memory for node in nodes)
    return [
        {"PartitionName": partition.name},
        {"Default": "YES" if partition.is_default else "NO"},
        {"MaxNodes": "UNLIMITED", "MaxTime": "UNLIMITED"},
        {"Nodes": hostlist(node.name for node in nodes)},
        {"State": "UP", "TotalCPUs": cpus, "TotalNodes": len(nodes)},
        {"TRES": _resources(cpus, memory, sum(node.gpus for node in nodes))},
    ]


def _resources(cpus: int, mebibytes: int, gpus: int) -> str:
    amounts = {"cpu": cpus, "mem": mebibytes and f"{mebibytes}M", "gres/gpu": gpus}
    return ",".join(f"{name}={amount}" for name, amount in amounts.items() if amount)
