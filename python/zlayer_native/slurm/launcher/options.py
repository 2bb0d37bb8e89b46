"""The options of `sbatch`, `salloc` and `srun`, and how each is treated.

The client checks a script with the table that `srun` later uses in the job. The manual's table
comes from here too.
"""

from __future__ import annotations

import re
from typing import Literal, NamedTuple, cast

#: An option is ignored only if the script does the same work without it.
Treatment = Literal["honoured", "ignored", "refused"]
#: The options that code refers to by name. The tables below have these, and many more.
OptionName = Literal[
    "account", "array", "begin", "chdir", "comment", "constraint", "cpus-per-gpu", "cpus-per-task",
    "dependency", "distribution", "error", "exact", "exclude", "exclusive", "export",
    "external-launcher", "get-user-env", "gpu-bind", "gpus", "gpus-per-node", "gpus-per-task",
    "gres", "help", "input", "job-name", "jobid", "kill-on-bad-exit", "label", "mem", "mem-per-cpu",
    "mem-per-gpu", "mincpus", "mpi", "nice", "no-requeue", "nodelist", "nodes", "ntasks",
    "ntasks-per-gpu", "ntasks-per-node", "open-mode", "output", "overcommit", "overlap",
    "oversubscribe", "parsable", "partition", "preserve-env", "priority", "propagate", "pty", "qos",
    "quiet", "relative", "requeue", "signal", "tasks-per-node", "test-only", "time", "unbuffered",
    "version", "wait", "wckey", "wrap",
]  # fmt: skip


class Option(NamedTuple):
    """One option.

    Attributes:
        name: its long form, without dashes.
        letter: its short form; empty if it has none.
        value: whether it takes one. An optional value must be attached to it.
        variable: the variable that sets it; empty if there is none.
        text: its effect if it is honoured, and otherwise why it is not.
    """

    name: OptionName
    letter: str
    value: Literal["required", "optional", "none"]
    variable: str
    treatment: Treatment
    text: str


def _group(treatment: Treatment, forms: str, text: str) -> list[Option]:
    """Build options from specifications such as `time,t=TIMELIMIT`, `wait,W!WAIT` and `nice?`.

    `=` marks a required value, `?` an optional one and `!` none. The text after the mark is the
    option's environment variable, without `SBATCH_`.
    """
    options = []
    for form in forms.split():
        names, mark, variable = re.split("([=?!]|$)", form, maxsplit=1)
        long, _, letter = names.partition(",")
        name = cast("OptionName", long)
        value: Literal["required", "optional", "none"]
        value = "required" if mark == "=" else "optional" if mark == "?" else "none"
        options.append(
            Option(name, letter, value, variable and f"SBATCH_{variable}", treatment, text)
        )
    return options


_HONOURED = {
    "job-name,J=JOB_NAME": (
        "the job's name, for `SLURM_JOB_NAME` and for `%x` in file names; by default the script's"
        " name"
    ),
    "output,o=OUTPUT error,e=ERROR input,i=INPUT": (
        "the script's output, error and input files. Their names may contain `%A`, `%a`, `%J`,"
        " `%j`, `%N`, `%n`, `%s`, `%t`, `%u`, `%x` and widths such as `%3a`. Missing folders are"
        " created"
    ),
    "open-mode=OPEN_MODE": "whether to `append` to existing output files or `truncate` them",
    "chdir,D=": "the folder in which the script starts; by default the current one",
    "export=EXPORT": (
        "which of your [variables](#variables) the script gets: `ALL` (the default), `NONE`, or a"
        " list such as `HOME,MODE=fast`. `ALL,MODE=fast` passes all of them, and also sets `MODE`"
    ),
    "get-user-env?GET_USER_ENV": "the script also gets the variables of a login shell on its node",
    "propagate?": "which of your `ulimit` values the script gets; by default all",
    "time,t=TIMELIMIT": "the time limit, rounded up to minutes",
    "signal=SIGNAL": (
        "`USR1@90` sends SIGUSR1 to the tasks of all steps 90 s before the time limit, or when the"
        " job is preempted. `B:USR1@90` sends it to the script instead"
    ),
    "ntasks,n= ntasks-per-node= tasks-per-node= ntasks-per-gpu=": (
        "the number of tasks that `srun` starts; the script itself runs once"
    ),
    "cpus-per-task,c= cpus-per-gpu=CPUS_PER_GPU mincpus=": "cores; by default one for each task",
    "nodes,N= use-min-nodes!USE_MIN_NODES": (
        "the number of nodes. With a range such as `2-4`, the job gets the smallest number in the"
        " range that can hold it, even without `--use-min-nodes`"
    ),
    "mem=MEM_PER_NODE mem-per-cpu=MEM_PER_CPU mem-per-gpu=MEM_PER_GPU": (
        "memory for each node, core or GPU, in MiB unless the number ends in `K`, `G` or `T`."
        " `--mem=0` reserves [all of a node's memory](#whole-nodes)"
    ),
    "exclusive?EXCLUSIVE": "reserves all cores and GPUs of [the job's nodes](#whole-nodes)",
    "gres=GRES gpus,G=GPUS gpus-per-node=GPUS_PER_NODE gpus-per-task=GPUS_PER_TASK": (
        "the GPUs to reserve. A type such as `a100` is matched against the node labels"
        " `zlayer.io/gpu-model` and `gpu`"
    ),
    "distribution,m=DISTRIBUTION gpu-bind=GPU_BIND": (
        "the defaults for the same options of [`srun`](srun.md#options) in the script"
    ),
    "array,a=ARRAY_INX": (
        "the array's indices: `1-9:2,20%4` means every second index from 1 to 9, and 20, with at"
        " most 4 tasks running at once"
    ),
    "dependency,d=": (
        "`afterok`, `afterany` and `afternotok`, each with jobs or array tasks such as `41_3`; and"
        " `singleton`. Other kinds of dependency are refused"
    ),
    "partition,p=PARTITION": (
        "selects nodes by their label `partition`; ignored if no node has that label"
    ),
    "constraint,C=CONSTRAINT": (
        "features that the nodes must have; a feature is the key or the value of a node's label"
    ),
    "nodelist,w= exclude,x=": "the nodes to choose from, or to avoid, as in `gpu[01-03],cpu7`",
    "nice? priority=": "the job's priority; `--nice=100` is the priority -100",
    "requeue!REQUEUE no-requeue!NO_REQUEUE": (
        "whether the script starts again after an interruption, such as a preemption or the loss"
        " of a node; by default it does"
    ),
    "comment=": "a text that `squeue` and `sacct` show",
    "wrap=": "runs this command with `/bin/sh`, in place of a script",
    "parsable": "prints only the job's number",
    "quiet,Q": "prints only errors and warnings",
    "wait,W!WAIT": "waits for the job, and exits with its highest exit code",
    "test-only": "checks the job, and submits nothing",
    "version,V": "prints the version",
}
_IGNORED = {
    "mail-type= mail-user=": "no mail is sent",
    "account,A=ACCOUNT qos,q=QOS wckey=WCKEY reservation=RESERVATION clusters,M=CLUSTERS"
    " cluster-constraint=CLUSTER_CONSTRAINT": "the token's project decides the limits",
    "licenses,L= tmp=": "licences and disk space are not reserved",
    "hint=HINT threads-per-core=THREADS_PER_CORE cores-per-socket="
    " sockets-per-node= ntasks-per-core= ntasks-per-socket= extra-node-info,B= mem-bind=MEM_BIND"
    " gres-flags=GRES_FLAGS tres-bind=TRES_BIND cpu-freq=CPU_FREQ_REQ"
    " gpu-freq=GPU_FREQ core-spec,S=CORE_SPEC thread-spec=THREAD_SPEC": (
        "processes are not bound to cores"
    ),
    "contiguous spread-job!SPREAD_JOB switches=REQ_SWITCH network=NETWORK": (
        "nodes are chosen without regard to the network"
    ),
    "no-kill,k?NO_KILL wait-all-nodes=WAIT_ALL_NODES": "a job's nodes start and end together",
    "time-min= prefer= oversubscribe,s overcommit,O!OVERCOMMIT": (
        "the job gets exactly what it asks for"
    ),
    "kill-on-invalid-dep=": "a job whose dependency can't be met is always cancelled",
    "verbose,v!DEBUG profile=PROFILE acctg-freq=ACCTG_FREQ ignore-pbs!IGNORE_PBS"
    " delay-boot=DELAY_BOOT power=POWER mcs-label=": "there is no equivalent here",
}
_REFUSED = {
    "nodefile,F= batch=BATCH": "choose nodes with --constraint, --partition or --nodelist",
    "begin,b= deadline= hold,H": (
        "a job starts when there is room; for a set time, use a job file with `schedule`"
    ),
    "gpus-per-socket=GPUS_PER_SOCKET tres-per-task=TRES_PER_TASK": (
        "use --ntasks, --cpus-per-task and --gpus"
    ),
    "export-file=": "use --export",
    "uid= gid=": "the token or its project decides the account",
    "container=CONTAINER container-image= container-mounts=": (
        "to run in a container, use a job file with `image`"
    ),
    "bb=BURST_BUFFER bbf= reboot": (
        "there are no burst buffers, and nodes are not rebooted for a job"
    ),
}

#: The options that share a text, in the manual's order.
GROUPS = [
    *(_group("honoured", *one) for one in _HONOURED.items()),
    *(_group("ignored", *one) for one in _IGNORED.items()),
    *(_group("refused", *one) for one in _REFUSED.items()),
]
BY_NAME: dict[str, Option] = {option.name: option for group in GROUPS for option in group}

#: `salloc` and `srun` have the options of `sbatch`, except these.
_ONLY_OF_SBATCH = (
    "array", "batch", "export-file", "ignore-pbs", "kill-on-invalid-dep", "no-requeue", "parsable",
    "requeue", "test-only", "version", "wait", "wrap",
)  # fmt: skip
_NOT_OF_SALLOC = ("output", "error", "input", "open-mode")
_NOT_OF_SRUN = ("get-user-env", "wait-all-nodes", "tasks-per-node")
_FOREGROUND = [
    *(option for option in BY_NAME.values() if option.name not in _ONLY_OF_SBATCH),
    *_group("honoured", "help,h", "prints the options"),
    *_group("refused", "immediate,I?", "a request waits until there is room"),
    *_group("refused", "x11?", "X11 is not forwarded"),
]
_OF_SALLOC = [
    *(
        option._replace(variable=option.variable.replace("SBATCH_", "SALLOC_"))
        for option in _FOREGROUND
        if option.name not in _NOT_OF_SALLOC
    ),
    *_group("ignored", "bell no-bell", "the terminal's bell never rings"),
    *_group("ignored", "kill-command,K?", "the command always ends with its allocation"),
    *_group("refused", "no-shell", "an allocation ends with its command"),
]
_OF_SRUN = [
    *(option for option in _FOREGROUND if option.name not in _NOT_OF_SRUN),
    *_group(
        "honoured",
        "label,l unbuffered,u kill-on-bad-exit,K? wait,W= overlap exact overcommit,O relative,r="
        " mpi= preserve-env,E external-launcher pty jobid=",
        "see the reference of `srun`",
    ),
    *_group("ignored", "cpu-bind= accel-bind= whole", "processes are not bound to cores"),
    *_group(
        "ignored",
        "disable-status,X quit-on-interrupt msg-timeout= slurmd-debug= threads,T=",
        "there is no equivalent here",
    ),
    *_group("refused", "multi-prog het-group=", "call srun once for each program"),
    *_group("refused", "prolog= epilog= task-prolog= task-epilog=", "run it from a script"),
    *_group("refused", "bcast? bcast-exclude= send-libs?", "use a folder that the nodes share"),
]
#: The options of each command, by name.
OF_COMMAND: dict[str, dict[str, Option]] = {
    "sbatch": BY_NAME,
    "salloc": {option.name: option for option in _OF_SALLOC},
    "srun": {option.name: option for option in _OF_SRUN},
}
