"""`zlayerd run`: one command on the cluster, as if it were local.

The server checks the options, as the keys of a job: loading the job file's model would take longer
than a short command.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.verbs.inside.options import Interactive, Terminal, passes_input
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.unused_input import has_unused_input
from zlayer_native.cli.verbs.job import local_files, results, run_keys
from zlayer_native.cli.verbs.job.attached import AttachedRun, InteractiveRun
from zlayer_native.cli.verbs.job.submitting import repeat_of, submit, uploaded
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
lazy from zlayer_native.client.generated.documents import Job
lazy from zlayer_native.client.http.artifacts import upload

app = options.new_app()

#: Exit codes of interpreters and shells that can't find a file.
_FAILED = (1, 2, 127)
#: Number of 10 MiB log files that are kept for a single task. The task may write an archive to its
#: output faster than this command reads it.
_LOG_FILES = 50


def _option(metavar: str, help_text: str, *names: str) -> Any:
    return typer.Option(*names, metavar=metavar, help=help_text)


def _count(word: str | int) -> int:
    try:
        return int(word)
    except ValueError:
        message = f"{word!r} is not a number of tasks; 4 runs them with TASK_INDEX 0 to 3"
        raise typer.BadParameter(message) from None


@app.command(context_settings={"allow_interspersed_args": False})
def run(
    remote: ChangingRemote,
    command: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="COMMAND", help="The program and its arguments; optional with --image."
        ),
    ] = None,
    count: Annotated[
        int,
        typer.Option(
            "--count",
            "-n",
            metavar="N",
            parser=_count,
            help="Number of tasks; each gets its index in TASK_INDEX.",
        ),
    ] = 1,
    each: Annotated[
        Path | None, _option("FILE", "Run one task for each line, which it gets in TASK_INPUT.")
    ] = None,
    split: Annotated[
        bool,
        typer.Option(
            "--split",
            help="With --each: append the line's words to COMMAND. Quotes group words.",
        ),
    ] = False,
    only: Annotated[
        str | None,
        _option(
            "TASKS",
            "Repeat the run called --name with this command and code, for just these tasks:"
            " `failed`, or indexes such as 166,180-186. The other tasks keep their results.",
        ),
    ] = None,
    needs: Annotated[
        list[str] | None,
        _option("NAME", "Wait for this job's success, or this service's health; repeatable."),
    ] = None,
    parallel: Annotated[
        int | None,
        _option("N", "Maximum number of tasks that run at once; by default as many as fit."),
    ] = None,
    retries: Annotated[int | None, _option("N", "Number of times to retry a failed task.")] = None,
    timeout: Annotated[
        str | None, _option("DURATION", "Time limit for each attempt of a task.")
    ] = None,
    stop_signal: Annotated[
        str | None,
        _option(
            "SIGNAL",
            "Signal that stops a task, also on Ctrl-C; SIGTERM by default. SIGINT"
            " raises Python's KeyboardInterrupt.",
        ),
    ] = None,
    gang: Annotated[
        bool,
        typer.Option(
            "--gang", help="Start all tasks together or not at all; each gets RANK and MASTER_ADDR."
        ),
    ] = False,
    priority: Annotated[
        int | None, _option("N", "Runs with a higher priority are scheduled first.")
    ] = None,
    preemptible: Annotated[
        bool,
        typer.Option(
            "--preemptible", help="Let a higher priority stop its tasks; they start again later."
        ),
    ] = False,
    cpu: Annotated[str | None, _option("CORES", "Cores to reserve for each task.")] = None,
    memory: Annotated[str | None, _option("SIZE", "Memory to reserve for each task.")] = None,
    gpu: Annotated[
        str | None, _option("N", "GPUs for each task; a fraction shares one GPU.")
    ] = None,
    select: Annotated[
        str | None, _option("SELECTOR", "Run only on nodes with these labels.")
    ] = None,
    max_per_node: Annotated[
        int | None, _option("N", "Maximum number of running tasks per node.")
    ] = None,
    env: Annotated[
        list[str] | None,
        _option(
            "NAME[=VALUE]",
            "Set an environment variable; NAME alone copies its local value. Repeatable.",
            "--env",
            "-e",
        ),
    ] = None,
    secret: Annotated[
        list[str] | None,
        _option("NAME=SECRET", "Set an environment variable from a secret; repeatable."),
    ] = None,
    allow_plaintext: Annotated[
        list[str] | None,
        _option(
            "NAME",
            "Accept a password in this variable, or with `exec` in COMMAND; repeatable.",
        ),
    ] = None,
    port: Annotated[
        list[str] | None,
        _option(
            "NAME[=NUMBER]",
            "Declare a port for `port-forward`; the task gets it in PORT_<NAME>. A number alone"
            " will do. Repeatable.",
        ),
    ] = None,
    volume: Annotated[
        list[str] | None,
        _option(
            "PATH[:AT][:ro]",
            "Folder of the node, which the task finds in VOLUME_1, VOLUME_2 and so on. In an image"
            " or a sandbox it appears at AT, and ro makes it read-only. Repeatable.",
            "--volume",
            "-v",
        ),
    ] = None,
    artifact: Annotated[
        Path | None,
        _option("PATH", "Folder or file to upload; the command starts in its unpacked copy."),
    ] = None,
    requirements: Annotated[
        str | None,
        _option(
            "FILE",
            "Requirements file or pyproject.toml: a path in the artifact, or a local path if there"
            " is no artifact.",
        ),
    ] = None,
    image: Annotated[
        str | None, _option("REFERENCE", "Run in this image; COMMAND replaces its entrypoint.")
    ] = None,
    args: Annotated[
        bool, typer.Option("--args", help="Pass COMMAND to the image's entrypoint instead.")
    ] = False,
    image_secret: Annotated[
        str | None, _option("SECRET", "Login for the image's registry.")
    ] = None,
    sandbox: Annotated[
        bool, typer.Option("--sandbox", help="Hide all of the node but its system folders.")
    ] = False,
    network: Annotated[
        list[str] | None,
        _option("NAME", "Private network to run in, with --image or --sandbox; repeatable."),
    ] = None,
    user: Annotated[str | None, _option("NAME", "Account to run as.")] = None,
    workdir: Annotated[str | None, _option("PATH", "Working directory on the node.")] = None,
    name: Annotated[
        str | None, _option("NAME", "Name of the job; generated by default.", "--name")
    ] = None,
    node: Annotated[
        str | None, _option("NODE", "Run only on the node with this name or ID.")
    ] = None,
    like: Annotated[
        str | None,
        _option("SERVICE", "Take the program, variables, secrets and account of a service."),
    ] = None,
    hard_limits: Annotated[
        bool, typer.Option("--hard-limits", help="Enforce --cpu and --memory as limits.")
    ] = False,
    fetch: Annotated[
        list[str] | None,
        _option(
            "PATH",
            "File, folder or pattern to download afterwards into the current folder, or with"
            " several tasks into 0/, 1/ and so on; repeatable. If that is inside --artifact, list"
            " the results in .zlayerignore.",
        ),
    ] = None,
    checkpoint: Annotated[
        list[str] | None,
        _option(
            "PATH",
            "File, folder or pattern that the next attempt starts with, if this one fails or is"
            " interrupted; repeatable.",
        ),
    ] = None,
    keep_for: Annotated[
        str | None,
        _option(
            "DURATION",
            "Time for which a run is kept if it has left files, or outputs that nobody has"
            " fetched; 7d by default.",
        ),
    ] = None,
    interactive: Interactive = False,
    terminal: Terminal = False,
    label: Annotated[
        bool,
        typer.Option(
            "--label", "-l", help="Prefix each line of output with the index of its task."
        ),
    ] = False,
    detach: Annotated[
        bool, typer.Option("--detach", "-d", help="Print the job's name and return at once.")
    ] = False,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Check the options and list the artifact's files; run nothing."
        ),
    ] = False,
) -> None:
    """Run a command on the cluster, and show its output as if it were local.

    The exit code is the command's: 128+N after signal N, 124 after --timeout, 127 if it could not
    be started. With several tasks, the most frequent failure determines the exit code. Ctrl-C
    cancels the run. Standard input is passed on only with -i; such a task is never started again.
    Files that the command leaves stay on its node, and `zlayerd cp NAME.0:PATH .` copies them.

    The exit code is 3 if somebody else cancelled the run or if output is missing, and 141 if the
    reader of the output has gone, as under `| head`.

    --like takes a service's artifact, image, requirements, variables, secrets, files, shared
    volumes, networks, account, workdir, umask, os and arch. Its ports get free numbers, and other
    options override it.

    Examples:
        zlayerd run -- hostname
        zlayerd run -n 200 --retries 2 --artifact . -- python3 shard.py
        zlayerd run --name sweep --each options.txt --split --artifact . -- python3 train.py
        zlayerd run --name shards --only failed -n 200 --artifact . -- python3 shard.py
        zlayerd run --artifact src --fetch model.pt -- python3 train.py
        zlayerd run -it --like web -- bash
        zlayerd run --gang -n 4 --gpu 1 --detach -- python3 -m train
    """
    if name is not None and not is_name(name):
        raise typer.BadParameter(f"expected {NAME_EXPECTED}", param_hint="--name")
    if only is not None and name is None:
        raise typer.BadParameter("--only needs --name, with the name of the run to repeat")
    if split and (each is None or args or not command):
        raise typer.BadParameter(
            "--split needs --each and a COMMAND, and can't be used with --args"
        )
    of_inputs, inputs = run_keys.inputs_of(each, count, split=split)
    count = of_inputs["count"]
    if not (command or image):
        raise typer.BadParameter("missing; name a program, or --image", param_hint="COMMAND")
    has_caller = interactive or terminal
    if has_caller and (count != 1 or detach or label or retries):
        raise typer.BadParameter(
            "-i and -t can't be combined with --count, --detach, --label or --retries"
        )
    unchecked = {
        **of_inputs,
        **({"needs": needs} if needs else {}),
        "args" if args and command else "exec": [*run_keys.SPLITTER, *(command or ())]
        if split
        else command or None,
        "parallel": parallel,
        "retries": retries,
        "timeout": timeout,
        "stop": {"signal": stop_signal} if stop_signal else {},
        "gang": gang,
        "priority": priority,
        "resources": {"cpu": cpu, "memory": memory, "devices": run_keys.gpus_of(gpu)},
        "select": select,
        "place": {"max_per_node": max_per_node},
        "env": run_keys.variables_of(env or []),
        "env_from_secret": options.labels(secret, "--secret"),
        "requirements": requirements and run_keys.requirements_of(requirements, artifact),
        "user": user,
        "workdir": workdir,
        "logs": {"files": _LOG_FILES} if count == 1 and not detach else {},
        **run_keys.retention_keys(keep_for, is_detached=detach),
    }
    job = cast("Job", unchecked)  # The server parses the values, and takes null as unset.
    if fetch:
        job["outputs"] = [item.replace(os.sep, "/") for item in fetch]
    if checkpoint:
        job["checkpoint"] = [item.replace(os.sep, "/") for item in checkpoint]
    if has_caller:
        job["interactive"] = True
    if port:
        job["ports"] = dict(map(run_keys.port_of, port))
    if preemptible:
        job["preemptible"] = True
    if image is not None:
        job["image"] = image
    if allow_plaintext:
        job["allow_plaintext"] = allow_plaintext
    if image_secret is not None:
        job["image_secret"] = image_secret
    if sandbox:
        job["sandbox"] = True
    if network:
        job["network"] = network
    if hard_limits:
        job["resources"]["limit"] = "hard"
    if requirements and artifact is None and isinstance(job["requirements"], str):
        artifact = Path(requirements)  # The file can't be expressed as a list, so upload it.
    chosen = name or f"run-{os.urandom(5).hex()}"
    has_input = passes_input(interactive, terminal)
    local_files.note_directives(command or ())
    local_files.note_backslashes(command or ())
    with remote.connect() as api, contextlib.nullcontext() if has_input else _noting_unused_input():
        run_keys.resolve_node_and_like(api, job, node, like)
        repeat = None if only is None else repeat_of(api, chosen, only)
        if volume:
            job["volumes"] = job.get("volumes", {}) | run_keys.volumes_of(volume, job)
        if artifact is not None:
            job["artifact"] = uploaded(api, chosen, artifact, dry_run=dry_run)
        if dry_run:
            submit(api, chosen, job, is_generated=False, dry_run=True, repeat=repeat)
            tasks = f"{count} task{'s' * (count != 1)}" if only is None else _tasks_text(only)
            output.plain_line(f"{chosen}: would run {tasks}")
            return
        if inputs is not None:
            upload(api, inputs, lambda _: None)
        if detach:
            submit(api, chosen, job, is_generated=name is None, repeat=repeat)
            output.plain_line(chosen)
            if keep_for or fetch:
                results.warn_if_retention_ignored(api, chosen)
            return
        signals = Signals()
        with signals.handled():
            if not has_caller:
                job["wait_for_reader"] = True
            new = submit(api, chosen, job, is_generated=name is None, repeat=repeat)
            if repeat is not None and count > 1:
                output.note(f"{chosen}: repeating {_tasks_text(repeat.only)}")
            earlier = repeat.fences if repeat else frozenset()
            attached = AttachedRun(
                api, chosen, new, count=count, label=label, earlier_fences=earlier
            )
            if has_caller:
                attached = InteractiveRun(
                    api, chosen, new, has_input=has_input, has_terminal=terminal
                )
            code = attached.follow(signals)
        if code in _FAILED and not any(map(job.get, ("artifact", "workdir", "image"))):
            local_files.note_not_shipped(command or ())
        has_failed_tasks = attached.run is not None and attached.run["failed"] > 0
        if has_failed_tasks and count > 1 and not gang and only is None:
            flags = "--only failed" if name else f"--name {chosen} --only failed"
            output.note(
                f"after a fix, repeat this command with {flags} before `--` and the program, to run"
                " only the failed tasks"
            )
        if fetch:
            results.download_outputs(api, chosen, (new.run, count), artifact, has_failed=code != 0)
        if attached.run is not None:
            results.note(chosen, attached.run, are_outputs_fetched=True)
            if repeat is not None and count > 1:
                succeeded = attached.run["succeeded"]
                output.note(f"{chosen}: {succeeded} of {count} tasks have now succeeded")
    raise SystemExit(code)


def _tasks_text(only: str) -> str:
    return "the failed tasks" if only == "failed" else f"the tasks {only}"


@contextlib.contextmanager
def _noting_unused_input() -> Iterator[None]:
    """Say once that input is not used: at the start, or at the end if it came late."""
    message = (
        "standard input is not passed to the command: add -i to pass it on, or </dev/null to"
        " hide this warning"
    )
    if is_told := has_unused_input():
        output.note(message)
    yield
    if not is_told and has_unused_input():
        output.note(message)
