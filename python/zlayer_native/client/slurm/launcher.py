"""The program that starts a batch script on its node, and then becomes that script.

It is sent as a file, so that workers of any version can run it. It imports only the standard
library, and keeps to what Python 3.9 has.
"""

from __future__ import annotations

import json
import os
import re
import signal
import sys
import time
import zlib
from typing import Any, NoReturn

assert sys.platform == "linux"  # noqa: S101 - for the type checker; a client only reads this file

#: What Slurm has for `%a` outside an array.
_NO_INDEX = "4294967294"
#: The worker's variables that Slurm does not set, and that a script may use for itself.
_NOT_OF_SLURM = ("JOB_", "TASK_", "REPLICA_", "PYTHONUNBUFFERED")
#: Variables that describe the node, so the caller's would be wrong.
_OF_NODE = ("CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER")


def fail(why: str, code: int = 1) -> NoReturn:
    """End the task with a message."""
    print(f"sbatch: error: {why}", file=sys.stderr, flush=True)
    sys.exit(code)


def task_variables() -> dict[str, str]:
    """Return the variables that this process started with; Python may have added a locale."""
    with open("/proc/self/environ", "rb") as file:
        items = os.fsdecode(file.read()).split("\0")
    return dict(item.split("=", 1) for item in items if "=" in item)


def slurm_variables(plan: dict[str, Any], task: dict[str, str]) -> dict[str, str]:
    """Return Slurm's variables: those of the job, and those that only its node knows."""
    import pwd

    found, job, host = dict(plan["slurm"]), task["JOB_NAME"], os.uname().nodename
    if plan["array"]:
        position = int(task["TASK_INDEX"])
        for first, stop, step in plan["array"]:
            if position < len(indices := range(first, stop, step)):
                break
            position -= len(indices)
        index = indices[position]
        found.update(SLURM_ARRAY_JOB_ID=job, SLURM_ARRAY_TASK_ID=str(index))
        job += f"{index:07d}"  # Each task has a number of its own, far above those of other jobs.
    try:
        user = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        user = str(os.getuid())
    node = host.partition(".")[0]
    found.update(SLURM_JOB_ID=job, SLURM_JOBID=job, SLURM_TASK_PID=str(os.getpid()))
    found.update(SLURM_JOB_USER=user, SLURM_JOB_UID=str(os.getuid()))
    found.update(SLURM_JOB_GID=str(os.getgid()), HOSTNAME=host, ENVIRONMENT="BATCH")
    found.update(SLURM_JOB_NODELIST=node, SLURM_NODELIST=node, SLURMD_NODENAME=node)
    if "ZLAYER_DEVICES_GPU_INDICES" in task:
        found["SLURM_JOB_GPUS"] = task["ZLAYER_DEVICES_GPU_INDICES"]
    return found


def environment(plan: dict[str, Any], task: dict[str, str]) -> dict[str, str]:
    """Return the script's variables."""
    found = {name: one for name, one in task.items() if not name.startswith(_NOT_OF_SLURM)}
    found.update(plan["variables"])
    found.update((name, task[name]) for name in _OF_NODE if name in task)
    if not os.access(found.get("TMPDIR", ""), os.W_OK):  # The caller's, of another machine.
        found["TMPDIR"] = task["TMPDIR"]
    return {**found, "PWD": os.getcwd(), **slurm_variables(plan, task)}


def file_name(pattern: str, env: dict[str, str]) -> str:
    """Replace `%j` and its kin. A backslash anywhere turns that off, as under Slurm."""
    if "\\" in pattern:
        return pattern.replace("\\", "")
    job = env["SLURM_JOB_ID"]
    numbers = {"A": env.get("SLURM_ARRAY_JOB_ID", job), "J": job, "j": job, "n": "0", "t": "0"}
    numbers["a"] = env["SLURM_ARRAY_TASK_ID"] if "SLURM_ARRAY_JOB_ID" in env else _NO_INDEX
    texts = {"N": env["SLURMD_NODENAME"], "u": env["SLURM_JOB_USER"], "x": env["SLURM_JOB_NAME"]}
    texts.update({"s": "batch", "%": "%"})

    def replaced(found: re.Match[str]) -> str:
        if found[2] in numbers:
            return numbers[found[2]].zfill(min(int(found[1] or 0), 10))
        return texts.get(found[2], found[0])

    return re.sub("%([0-9]{0,9})(.)", replaced, pattern)


def open_files(plan: dict[str, Any], env: dict[str, str]) -> list[int]:
    """Open the script's input, output and error files, and name the output in the task's log."""
    source, *targets = (file_name(plan[key], env) for key in ("input", "output", "error"))
    source, *targets = map(os.path.abspath, (source, *targets))
    mode = os.O_WRONLY | os.O_CREAT | os.O_APPEND | (0 if plan["appends"] else os.O_TRUNC)
    try:
        opened = [os.open(source, os.O_RDONLY)]
        for path in targets:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            opened.append(os.open(path, mode, 0o666))
    except OSError as error:
        who = f"{env['SLURM_JOB_USER']} on {env['SLURMD_NODENAME']}"
        fail(f"{error.filename} can't be opened by {who}: {error.strerror}")
    index = f"array index {env['SLURM_ARRAY_TASK_ID']}: " if plan["array"] else ""
    print(f"{index}the output is in {' and '.join(dict.fromkeys(targets))}", flush=True)
    return opened


def write_script(text: str, temporary: str) -> str:
    """Write the script into the task's own folder, which is deleted at its end; return its path."""
    path = os.path.join(temporary, ".sbatch", "slurm_script")
    os.mkdir(os.path.dirname(path), 0o700)
    with open(path, "wb") as file:
        file.write(os.fsencode(text))
    os.chmod(path, 0o700)
    return path


def signal_later(number: int, seconds: int) -> None:
    """Have this process signalled by one that is not its child: a script may wait for those."""
    target = os.getpid()
    if child := os.fork():
        os.waitpid(child, 0)
        return
    try:
        if not os.fork():
            time.sleep(seconds)  # The worker stops it when the script ends.
            os.kill(target, number)
    finally:
        os._exit(0)


def read_packed(name: str) -> Any:
    """Return the document in a file beside this one."""
    with open(os.path.join(os.path.dirname(__file__), name), "rb") as file:
        return json.loads(zlib.decompress(file.read()))


def main() -> NoReturn:
    """Run the script of a plan, which `request.py` describes."""
    plan = read_packed("plan")
    if plan.get("inherits"):
        plan["variables"].update(read_packed("variables"))
    task = task_variables()
    env = environment(plan, task)
    try:
        script = write_script(plan["script"], task["TMPDIR"])
    except OSError as error:
        fail(f"the script can't be written to {task['TMPDIR']}: {error.strerror}")
    os.umask(plan["umask"])
    opened = open_files(plan, env)
    if plan["signal"]:
        signal_later(*plan["signal"])
    log = os.dup(2)
    for standard, descriptor in enumerate(opened):
        os.dup2(descriptor, standard)
    for ignored in (signal.SIGPIPE, signal.SIGXFSZ):  # By Python.
        signal.signal(ignored, signal.SIG_DFL)
    # As the kernel reads it, which would refuse a script on a file system with `noexec`.
    interpreter = plan["script"].partition("\n")[0][2:].strip().split(None, 1)
    try:
        os.execve(interpreter[0], [*interpreter, script, *plan["arguments"]], env)  # noqa: S606
    except OSError as error:
        why = f"the script's interpreter {interpreter[0]} can't be started: {error.strerror}"
        os.write(log, os.fsencode(f"sbatch: error: {why}\n"))
        fail(why, 127)


if __name__ == "__main__":
    main()
