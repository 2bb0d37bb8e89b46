"""The options of Slurm's `sbatch`, and what becomes of each. The manual's table is made of them."""

from __future__ import annotations

from typing import Literal, NamedTuple

#: An option is ignored only if the script does the same work without it.
Treatment = Literal["honoured", "ignored", "refused"]


class Option(NamedTuple):
    """One option.

    Attributes:
        name: its long form, without dashes.
        letter: its short form; empty if it has none.
        value: whether it takes one. An optional value must be attached to it.
        variable: the variable that sets it; empty if there is none.
        text: its effect if it is honoured, and otherwise why it is not.
    """

    name: str
    letter: str
    value: Literal["required", "optional", "none"]
    variable: str
    treatment: Treatment
    text: str


def _group(treatment: Treatment, forms: str, text: str) -> list[Option]:
    """Make options of forms such as `time,t=TIMELIMIT`, `wait,W` and `nice?`.

    `=` marks a required value and `?` an optional one. What follows is the end of its variable.
    """
    options = []
    for form in forms.split():
        names, mark, variable = form.partition("?" if "?" in form else "=")
        name, _, letter = names.partition(",")
        value: Literal["required", "optional", "none"]
        value = "required" if mark == "=" else "optional" if mark else "none"
        options.append(
            Option(name, letter, value, variable and f"SBATCH_{variable}", treatment, text)
        )
    return options


_HONOURED = {
    "job-name,J=JOB_NAME": "`SLURM_JOB_NAME` and `%x`; by default the script's name",
    "output,o=OUTPUT error,e=ERROR input,i=INPUT": (
        "files, with `%A`, `%a`, `%J`, `%j`, `%N`, `%n`, `%s`, `%t`, `%u`, `%x` and widths such as"
        " `%3a`; missing folders are created"
    ),
    "open-mode=OPEN_MODE": "`append` or `truncate`",
    "chdir,D=": "the folder in which the script starts; by default the current one",
    "export=EXPORT": "`ALL`, `NONE`, or a list of `NAME` and `NAME=VALUE`, which may have `ALL`",
    "time,t=TIMELIMIT": "the time limit, rounded up to minutes",
    "signal=SIGNAL": (
        "`B:SIGNAL@SECONDS` signals the script before its time limit; without `B:` it is ignored"
    ),
    "cpus-per-task,c= ntasks,n= ntasks-per-node= tasks-per-node= cpus-per-gpu= mincpus=": (
        "the cores of all tasks are reserved on one node, where the script runs once"
    ),
    "nodes,N=": "1, or a range from 1; more nodes are refused",
    "mem=MEM_PER_NODE mem-per-cpu=MEM_PER_CPU mem-per-gpu=MEM_PER_GPU": (
        "memory is reserved, in MiB unless `K`, `G` or `T` follows; 0 is refused"
    ),
    "gres=GRES gpus,G=GPUS gpus-per-node=GPUS_PER_NODE gpus-per-task=GPUS_PER_TASK": (
        "GPUs; a type such as `a100` is looked for in the labels `zlayer.io/gpu-model` and `gpu`"
    ),
    "array,a=ARRAY_INX": "ranges, steps, lists and a limit, as in `1-9:2,20%4`",
    "dependency,d=": "`afterok`, `afterany`, `afternotok` and `singleton`; the others are refused",
    "partition,p=PARTITION": "selects by the label `partition`; ignored if no node has that label",
    "constraint,C=CONSTRAINT": (
        "features are keys or values of labels; alternatives must be values of one label"
    ),
    "nodelist,w=": "one node, by its name",
    "nice? priority=": "the job's priority; `--nice=100` is the priority -100",
    "requeue": "always so: a task whose node is lost starts again",
    "wrap=": "runs this command with `/bin/sh`, in place of a script",
    "parsable": "prints only the job's number",
    "quiet,Q": "prints only errors and warnings",
    "wait,W": "waits for the job, and exits with its highest exit code",
    "test-only": "checks the job, and submits nothing",
}
_IGNORED = {
    "mail-type= mail-user=": "no mail is sent",
    "account,A=ACCOUNT qos,q=QOS wckey= reservation= clusters,M= cluster-constraint=": (
        "the token's project decides the limits"
    ),
    "licenses,L= tmp=": "licences and disk space are not reserved",
    "hint= distribution,m= threads-per-core= cores-per-socket= sockets-per-node= ntasks-per-core="
    " ntasks-per-socket= extra-node-info,B= mem-bind= gpu-bind= gres-flags= tres-bind= cpu-freq="
    " gpu-freq= core-spec,S= thread-spec=": "processes are not bound to cores or devices",
    "contiguous spread-job switches= network= use-min-nodes no-kill,k? wait-all-nodes=": (
        "a script has one node"
    ),
    "time-min= prefer= oversubscribe,s overcommit,O": "the job gets exactly what it asks for",
    "kill-on-invalid-dep=": "a job whose dependency can't be met is always cancelled",
    "get-user-env? propagate?": "no login shell is run, and resource limits are the worker's",
    "comment= verbose,v profile= acctg-freq= ignore-pbs": "it has no use here",
}
_REFUSED = {
    "exclusive?": "whole nodes are not reserved; ask for their cores with --cpus-per-task",
    "exclude,x= nodefile,F=": "choose nodes with --constraint, --partition or --nodelist",
    "no-requeue": "a task whose node is lost always starts again",
    "begin,b= deadline= hold,H": "a job starts when there is room; a job file can have a schedule",
    "ntasks-per-gpu= gpus-per-socket= tres-per-task=": "use --ntasks, --cpus-per-task and --gpus",
    "export-file=": "use --export",
    "uid= gid=": "the token or its project decides the account",
    "container= container-image= container-mounts=": "a job file can have an image",
    "bb= bbf= reboot": "nodes are not prepared for a job",
}

#: The options that share a text, in the manual's order.
GROUPS = [
    *(_group("honoured", *one) for one in _HONOURED.items()),
    *(_group("ignored", *one) for one in _IGNORED.items()),
    *(_group("refused", *one) for one in _REFUSED.items()),
]
BY_NAME = {option.name: option for group in GROUPS for option in group}
BY_LETTER = {option.letter: option for option in BY_NAME.values() if option.letter}
