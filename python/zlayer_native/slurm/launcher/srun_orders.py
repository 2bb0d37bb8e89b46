"""What `srun` tells each node to start: the program, and each task's variables and GPUs."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING

from zlayer_native.slurm.launcher.channel import Message
from zlayer_native.slurm.launcher.environment import FOLDER
from zlayer_native.slurm.launcher.hostlists import counts_text
from zlayer_native.slurm.launcher.layout import Host, Share
from zlayer_native.slurm.launcher.plan import Refusal
from zlayer_native.slurm.launcher.srun_options import Options

if TYPE_CHECKING:
    from zlayer_native.slurm.launcher.messages import StepProgram, StepTask


def start_orders(
    options: Options, env: dict[str, str], limits: dict[str, int], placed: Message
) -> list[Message]:
    """Return an order for each node of a step that has been placed."""
    given, hosts = options.given, [Host(*host) for host in placed["hosts"]]
    shares = [Share(*share) for share in placed["shares"]]
    if given.get("jobid", job := placed["slurm"]["SLURM_JOB_ID"]) != job:
        raise Refusal(f"--jobid: a step can only be started in the current job, which is {job}")
    os.umask(umask := os.umask(0o077))
    folder = os.path.join(os.getcwd(), given.get("chdir", ""))
    command = [_find_program(options.command[0], folder, env), *options.command[1:]]
    program: StepProgram = {"command": command, "folder": folder, "umask": umask, "limits": limits}
    exported, is_bare = _exported(given.get("export", "ALL"), env)
    for name, value in placed["slurm"].items():
        if name.startswith("SLURM_JOB_"):  # Snakemake removes them before it calls srun.
            exported.setdefault(name, value)
    exported.update(
        _step_variables(options, str(placed["step"]), shares, hosts), SLURM_UMASK=f"{umask:04o}"
    )
    source = given.get("input", "all").lower()
    if source.isdecimal() and int(source) >= sum(len(share.ranks) for share in shares):
        raise Refusal(f"--input: the step has no task {source}")
    orders: list[Message] = []
    for position, share in enumerate(shares):
        host = hosts[share.node]
        gpus = [*range(host.gpus)] if share.gpus is None else share.gpus
        is_exact = given.keys() & {"exact", "exclusive", "cpus-per-task"}
        of_node = {
            "SLURMD_NODENAME": host.name,
            "SLURM_NODEID": str(position),
            "SLURM_GTIDS": ",".join(map(str, share.ranks)),
            "SLURM_CPUS_ON_NODE": str(share.cpus if is_exact else host.cpus),
            **({"SLURM_GPUS_ON_NODE": str(len(gpus))} if host.gpus else {}),
        }
        tasks: list[StepTask] = [
            {
                "rank": rank,
                "env": {"SLURM_PROCID": str(rank), "SLURM_LOCALID": str(local)},
                "gpus": _gpus_of_task(options, gpus, local),
                "has_input": int(source) == rank if source.isdecimal() else source != "none",
            }
            for local, rank in enumerate(share.ranks)
        ]
        order: Message = {"kind": "start", "node": share.node, "program": program}
        orders.append({**order, "is_bare": is_bare, "env": {**exported, **of_node}, "tasks": tasks})
    return orders


def _find_program(program: str, folder: str, env: dict[str, str]) -> str:
    """Find a program on the `PATH` of `srun`, which may not be exported, or else in the folder."""
    for place in () if "/" in program else (*os.get_exec_path(env), "."):
        path = os.path.join(folder, place, program)
        if os.path.isfile(path) and os.access(path, os.X_OK):
            # Leave a Slurm command unresolved, because its path differs on each node.
            return program if place == f"{env.get(FOLDER)}/bin" else path
    return program


def _exported(text: str, env: dict[str, str]) -> tuple[dict[str, str], bool]:
    """Return the variables that `--export` chooses, and whether it leaves any out."""
    words = re.findall(r"""(?:"[^"]*"|'[^']*'|[^,])+""", text)
    is_bare = "ALL" not in map(str.upper, words)
    kept = ("SLURM", FOLDER) if is_bare else ""
    result = {name: value for name, value in env.items() if name.startswith(kept) or name in words}
    result.update(word.split("=", 1) for word in words if "=" in word)
    if "" in result:
        raise Refusal("--export: a variable has no name")
    return result, is_bare


def _step_variables(
    options: Options, step: str, shares: list[Share], hosts: list[Host]
) -> dict[str, str]:
    counts = [len(share.ranks) for share in shares]
    tasks = str(sum(counts))
    nodes = str(len(shares))
    per_node = counts_text(counts)
    result = {
        **dict.fromkeys(("SLURM_STEP_ID", "SLURM_STEPID"), step),
        **dict.fromkeys(("SLURM_LAUNCH_NODE_IPADDR", "SLURM_SRUN_COMM_HOST"), hosts[0].address),
        "SLURM_STEP_NODELIST": ",".join(hosts[share.node].name for share in shares),
        "SLURM_DISTRIBUTION": "cyclic" if tasks == nodes else "block",
        "SLURM_STEP_NUM_NODES": nodes,
        "SLURM_STEP_NUM_TASKS": tasks,
        "SLURM_STEP_TASKS_PER_NODE": per_node,
    }
    if "preserve-env" not in options.given:
        result.update(SLURM_NTASKS=tasks, SLURM_NPROCS=tasks, SLURM_NNODES=nodes)
        result["SLURM_TASKS_PER_NODE"] = per_node
    for name in options.given.keys() & {
        "cpus-per-task",
        "ntasks-per-node",
        "job-name",
        "distribution",
    }:
        result[f"SLURM_{name.upper().replace('-', '_')}"] = options.given[name]
    if "unbuffered" in options.given:
        result["PYTHONUNBUFFERED"] = "1"
    return result


def _gpus_of_task(options: Options, gpus: list[int], local: int) -> list[int]:
    """Return those of the step's GPUs on a node that the task with this local rank sees."""
    item = options.number("gpus-per-task")
    sharers = options.number("ntasks-per-gpu")
    if binding := options.given.get("gpu-bind", "").lower():
        item = options.number("gpu-bind") if "per_task" in binding else None
        sharers = options.number("gpu-bind") if "single" in binding else None
    if gpus and (mapped := binding.partition("map_gpu:")[2]):
        positions = [*map(int, mapped.split(","))]
        if (position := positions[local % len(positions)]) >= len(gpus):
            raise Refusal(f"--gpu-bind: the step's GPUs on a node are 0 to {len(gpus) - 1}")
        return [gpus[position]]
    if gpus and item:
        return [gpus[(local * item + at) % len(gpus)] for at in range(min(item, len(gpus)))]
    return [gpus[local // sharers % len(gpus)]] if gpus and sharers else gpus
