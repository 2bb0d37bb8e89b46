"""The fields of `squeue --format` and `--Format`."""

import math
from collections.abc import Callable

from zlayer_native.slurm.commands.columns import Field, constant
from zlayer_native.slurm.commands.notation import moment, short_duration, size
from zlayer_native.slurm.commands.rows import Row
from zlayer_native.slurm.commands.states import SHORT
from zlayer_native.slurm.commands.syntax import CLUSTER
from zlayer_native.slurm.facts import Fact


def _place(row: Row) -> str:
    has_reason = row.state in ("PENDING", "CONFIGURING", "FAILED", "TIMEOUT")
    return f"({row.reason})" if has_reason else row.hostlist


def _gpus(row: Row) -> str:
    return f"gres:gpu:{row.job.node_gpus}" if row.job.node_gpus else "N/A"


def _oversubscription(row: Row) -> str:
    return "NO" if "exclusive" in row.job.facts else "OK"


def _wait_status(row: Row) -> int:
    code, signal = map(int, row.exit.split(":"))
    return code << 8 | signal


def _fact(name: Fact, default: str = "(null)") -> Callable[[Row], str]:
    return lambda row: row.job.facts.get(name, default)


def _gpu_fact(name: Fact) -> Callable[[Row], str]:
    return lambda row: f"gres:gpu:{row.job.facts[name]}" if name in row.job.facts else "N/A"


def _duration(letter: str, name: str, title: str, secs: Callable[[Row], int | None]) -> Field[Row]:
    def order(row: Row) -> float:
        return math.inf if (value := secs(row)) is None else value

    return Field(letter, name, title, lambda row: short_duration(secs(row)), order, is_cut=False)


FIELDS: tuple[Field[Row], ...] = (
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
    Field("a", "Account", "ACCOUNT", _fact("account")),
    Field("q", "QOS", "QOS", _fact("qos")),
    Field("k", "Comment", "COMMENT", _fact("comment")),
    Field("o", "Command", "COMMAND", _fact("command")),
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
    Field("S", "StartTime", "START_TIME", lambda row: moment(row.expected_start_ms, "N/A")),
    Field("e", "EndTime", "END_TIME", lambda row: moment(row.expected_end_ms, "N/A")),
    _duration("M", "TimeUsed", "TIME", lambda row: row.elapsed_secs),
    _duration("l", "TimeLimit", "TIME_LIMIT", lambda row: row.job.limit_secs),
    _duration("L", "TimeLeft", "TIME_LEFT", lambda row: row.left_secs),
    Field("", "NumTasks", "TASKS", lambda row: row.job.task_count),
    Field("", "RestartCnt", "RESTART_COUNT", lambda row: row.restarts),
    Field("", "STDOUT", "STDOUT", lambda row: row.file("output")),
    Field("", "STDERR", "STDERR", lambda row: row.file("error")),
    Field("", "tres-alloc", "TRES_ALLOC", lambda row: row.job.resources),
    Field("", "STDIN", "STDIN", lambda row: row.file("input")),
    Field("c", "MinCpus", "MIN_CPUS", lambda row: row.job.cpus // row.job.node_count),
    Field("", "MaxCPUs", "MAX_CPUS", lambda row: row.job.cpus),
    Field("", "MaxNodes", "MAX_NODES", lambda row: row.job.node_count),
    Field("E", "Dependency", "DEPENDENCY", lambda row: row.dependencies or "(null)"),
    Field("h", "OverSubscribe", "OVER_SUBSCRIBE", _oversubscription),
    Field("y", "Nice", "NICE", lambda row: -row.job.view["priority"]),
    Field("", "Requeue", "REQUEUE", lambda row: int(row.job.facts.get("requeue") != "no")),
    Field("", "BatchFlag", "BATCH_FLAG", lambda row: int(row.job.facts.get("batch") != "no")),
    Field("", "exit_code", "EXIT_CODE", _wait_status),
    Field("", "EligibleTime", "ELIGIBLE_TIME", lambda row: moment(row.eligible_ms, "N/A")),
    Field("", "AccrueTime", "ACCRUE_TIME", lambda row: moment(row.eligible_ms, "N/A")),
    Field("", "PendingTime", "PENDING_TIME", lambda row: row.pending_secs),
    Field("", "system_comment", "SYSTEM_COMMENT", lambda row: row.job.run["message"] or "(null)"),
    Field("f", "Feature", "FEATURES", _fact("constraint")),
    Field("n", "ReqNodes", "REQ_NODES", _fact("nodelist", "")),
    Field("x", "ExcNodes", "EXC_NODES", _fact("exclude", "")),
    Field("w", "WCKey", "WCKEY", _fact("wckey")),
    Field("U", "UserID", "UID", _fact("uid", "N/A")),
    Field("G", "GroupID", "GROUP", _fact("gid", "N/A")),
    Field("g", "GroupName", "GROUP", _fact("group", "N/A")),
    Field("", "AllocNodes", "ALLOC_NODES", _fact("host")),
    Field("", "cpus-per-task", "CPUS_PER_TASK", _fact("cpus_per_task", "1")),
    Field("", "NTPerNode", "NTASKS_PER_NODE", _fact("ntasks_per_node", "0")),
    Field("", "tres-per-job", "TRES_PER_JOB", _gpu_fact("gpus")),
    Field("", "tres-per-task", "TRES_PER_TASK", _gpu_fact("gpus_per_task")),
    Field("", "cpus-per-tres", "CPUS_PER_TRES", _gpu_fact("cpus_per_gpu")),
    Field("", "mem-per-tres", "MEM_PER_TRES", _gpu_fact("mem_per_gpu")),
    *constant(CLUSTER, "Cluster=CLUSTER"),
    *constant("(null)", "%Y,SchedNodes=SCHEDNODES"),
    # The cluster does not record these.
    *constant(
        "N/A",
        "AllocSID=ALLOC_SID AssocID=ASSOC_ID DerivedEC=DERIVED_EC LastSchedEval=LAST_SCHED_EVAL"
        " PreemptTime=PREEMPT_TIME tres-bind=TRES_BIND",
    ),
    # Features that do not exist here have Slurm's value for a job that does not use them.
    *constant(
        "(null)",
        "%v,Reservation=RESERVATION %W,Licenses=LICENSES admin_comment=ADMIN_COMMENT"
        " BurstBuffer=BURST_BUFFER BurstBufferState=BURST_BUFFER_STATE Container=CONTAINER"
        " ClusterFeature=CLUSTER_FEATURES MCSLabel=MCSLABEL Network=NETWORK Prefer=PREFER",
    ),
    *constant(
        "N/A",
        "%X,CoreSpec=CORE_SPEC Deadline=DEADLINE HetJobID=HET_JOB_ID HetJobIDSet=HET_JOB_ID_SET"
        " HetJobOffset=HET_JOB_OFFSET NTPerCore=NTASKS_PER_CORE NTPerSocket=NTASKS_PER_SOCKET"
        " ResizeTime=RESIZE_TIME tres-freq=TRES_FREQ tres-per-socket=TRES_PER_SOCKET",
    ),
    *constant(
        0,
        "%d,MinTmpDisk=MIN_TMP_DISK %O,Contiguous=CONTIGUOUS BoardsPerNode=BOARDS_PER_NODE"
        " NTPerBoard=NTASKS_PER_BOARD Reboot=REBOOT ReqSwitch=REQ_SWITCH"
        " SPerBoard=SOCKETS_PER_BOARD",
    ),
    *constant(
        "*", "%H,Sockets=SOCKETS_PER_NODE %I,Cores=CORES_PER_SOCKET %J,Threads=THREADS_PER_CORE"
    ),
    *constant("*:*:*", "%z,SCT=S:C:T"),
    *constant("0:00", "DelayBoot=DELAY_BOOT MinTime=TIME_MIN"),
    *constant("NotSet", "Profile=PROFILE"),
    *constant("", "%s,SelectJobInfo="),
)
