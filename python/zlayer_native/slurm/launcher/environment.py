"""The variables of a script, and those that a node adds to the tasks of a step."""

from __future__ import annotations

import os

from zlayer_native.slurm.launcher.layout import Host
from zlayer_native.slurm.launcher.plan import Plan, Refusal

#: The variable that holds the path of the launcher's directory on this node.
FOLDER = "ZLAYER_SBATCH_DIR"
#: The variable that holds the user's own `BASH_ENV`, which the launcher's file reads in turn.
USERS_BASH_ENV = "ZLAYER_SBATCH_BASH_ENV"
VISIBLE_GPUS, GPU_NUMBERS = "CUDA_VISIBLE_DEVICES", "ZLAYER_DEVICES_GPU_INDICES"
#: The worker's variables that Slurm does not set, and that a script may use for itself.
_NOT_OF_SLURM = (
    *("JOB_", "TASK_", "REPLICA_", "PYTHONUNBUFFERED", "SBATCH_"),
    *("RANK", "WORLD_SIZE", "NODE_RANK", "NNODES", "LOCAL_", "MASTER_", "PORT_MASTER"),
)
#: Variables that describe the node, so the caller's would be wrong.
_OF_NODE = (VISIBLE_GPUS, "CUDA_DEVICE_ORDER", "ZLAYER_")
#: Seconds for a login's profile, which may load modules from a slow file system.
_LOGIN_SECS = 120


def read_variables(path: str = "/proc/self/environ") -> dict[str, str]:
    """Return the variables that this process started with; Python may have added a locale."""
    with open(path, "rb") as file:
        items = os.fsdecode(file.read()).split("\0")
    return dict(item.split("=", 1) for item in items if "=" in item[1:] and item[0] != "=")


def node_variables(plan: Plan, task: dict[str, str], folder: str) -> dict[str, str]:
    """Return the variables from the worker (`task`) that are passed on to the job's programs."""
    result = {name: value for name, value in task.items() if not name.startswith(_NOT_OF_SLURM)}
    if plan.get("as_slurm") and GPU_NUMBERS in task:
        result[VISIBLE_GPUS] = task[GPU_NUMBERS]
    return {**result, FOLDER: folder}


def slurm_variables(plan: Plan, task: dict[str, str]) -> dict[str, str]:
    """Return Slurm's variables, except for those that depend on the other nodes."""
    import pwd

    result = dict(plan["slurm"])
    job = task["JOB_NAME"]
    host = os.uname().nodename
    if plan["array"]:
        position = int(task["TASK_INDEX"])
        for first, stop, step in plan["array"]:
            if position < len(indices := range(first, stop, step)):
                break
            position -= len(indices)
        index = indices[position]
        result.update(SLURM_ARRAY_JOB_ID=job, SLURM_ARRAY_TASK_ID=str(index))
        # Give each array task its own job id, far above the numbers of ordinary jobs.
        job += f"{index:07d}"
    try:
        user = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        user = str(os.getuid())
    result.update(SLURM_JOB_ID=job, SLURM_JOBID=job, SLURMD_NODENAME=host.partition(".")[0])
    result.update(SLURM_JOB_USER=user, SLURM_JOB_UID=str(os.getuid()))
    result.update(SLURM_JOB_GID=str(os.getgid()), HOSTNAME=host, ENVIRONMENT="BATCH")
    if GPU_NUMBERS in task:
        result["SLURM_JOB_GPUS"] = task[GPU_NUMBERS]
    if task.get("TASK_RESTARTS", "0") != "0":
        result["SLURM_RESTART_COUNT"] = task["TASK_RESTARTS"]
    return result


def host_variables(hosts: list[Host]) -> dict[str, str]:
    """Return those of Slurm's variables that describe the job's nodes."""
    names = ",".join(host.name for host in hosts)
    return {
        **dict.fromkeys(("SLURM_JOB_NODELIST", "SLURM_NODELIST"), names),
        "SLURMD_NODENAME": hosts[0].name,
    }


def script_variables(plan: Plan, node: dict[str, str]) -> dict[str, str]:
    """Return the script's variables, without Slurm's."""
    result = {**node, **(_login_variables(node) if plan.get("login") else {})}
    if plan.get("keeps_path"):
        result["PATH"] = node.get("PATH", os.defpath)
    result = _on_node({**result, **plan["variables"]}, node)
    path = result.get("PATH", os.defpath)
    commands = f"{node[FOLDER]}/bin"
    result["PATH"] = f"{commands}:{path}" if plan.get("as_slurm") else f"{path}:{commands}"
    if "BASH_ENV" in result:
        result[USERS_BASH_ENV] = result["BASH_ENV"]
    return {**result, "BASH_ENV": f"{node[FOLDER]}/bash_env", "PWD": os.getcwd()}


def step_variables(exported: dict[str, str], node: dict[str, str]) -> dict[str, str]:
    """Return the variables that `srun` exported, adjusted for this node."""
    result = _on_node(exported, node)
    # Keep the script's own choice. If the job has GPUs, `Tasks.start` overrides it.
    if VISIBLE_GPUS in exported:
        result[VISIBLE_GPUS] = exported[VISIBLE_GPUS]
    for name in ("PATH", "BASH_ENV"):
        if name in exported and FOLDER in exported:
            result[name] = exported[name].replace(exported[FOLDER], node[FOLDER])
    return result


def _on_node(variables: dict[str, str], node: dict[str, str]) -> dict[str, str]:
    result = {
        **variables,
        **{name: value for name, value in node.items() if name.startswith(_OF_NODE)},
    }
    if not os.access(result.get("TMPDIR", ""), os.W_OK):  # The path belongs to another machine.
        result["TMPDIR"] = node["TMPDIR"]
    return result


def _login_variables(node: dict[str, str]) -> dict[str, str]:
    """Return what the account's login shell exports. Its `PATH` ends with the worker's."""
    import subprocess

    path = f"{node[FOLDER]}/login"
    # An account for services has `nologin`, and a profile may replace its shell with another.
    for shell in filter(os.path.exists, (node.get("SHELL", ""), "/bin/bash", "/bin/sh")):
        try:
            subprocess.run(  # noqa: S603
                [f"-{os.path.basename(shell)}", "-c", f"/bin/cat /proc/self/environ >'{path}'"],
                executable=shell,
                env=node,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                timeout=_LOGIN_SECS,
                check=False,
            )
            result = read_variables(path)
        except OSError:
            continue
        except subprocess.TimeoutExpired:
            reason = f"the profile of {shell} has not ended within {_LOGIN_SECS} s"
            raise Refusal(f"{reason}; repair it, or submit with --export=ALL") from None
        folders = f"{result.get('PATH', '')}:{node.get('PATH', '')}".split(":")
        return {**result, "PATH": ":".join(filter(None, dict.fromkeys(folders)))}
    print("sbatch: warning: no login shell could be run, so its variables are missing", flush=True)
    return {}
