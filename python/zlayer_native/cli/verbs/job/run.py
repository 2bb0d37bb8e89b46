"""`zlayerd run`: one command on the cluster, as if it were local.

The server checks the options, as the keys of a job: loading the job file's model would take longer
than a short command.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.api_client.client import Api
from zlayer_native.api_client.node_lookup import Directory
from zlayer_native.api_client.paths import workload_path
from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.verbs.inside.options import Interactive, Terminal, passes_input
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.unused_input import has_unused_input
from zlayer_native.cli.verbs.job import local_files
from zlayer_native.cli.verbs.job.attached import AttachedRun, InteractiveRun
from zlayer_native.cli.verbs.job.lookup import path_of
from zlayer_native.cli.verbs.service.display import draw_notes
from zlayer_native.config.labels import NAME_EXPECTED, is_name
from zlayer_native.errors import ApiError, ZLayerError
from zlayer_native.process import suggested
from zlayer_native.process.exits import UNKNOWN_CODE
from zlayer_native.process.limited_input import read_limited
from zlayer_native.services import requirements_file

app = options.new_app()

#: The option of each key whose name differs.
_OPTIONS = {
    "exec": "COMMAND",
    "env_from_secret": "--secret",
    "stop": "--stop-signal",
    "resources": "--cpu, --memory or --gpu",
    "resources.limit": "--hard-limits",
    "resources.cpu": "--cpu",
    "resources.memory": "--memory",
    "resources.devices.gpu": "--gpu",
    "place.max_per_node": "--max-per-node",
    "outputs": "--fetch",
    "image_secret": "--image-secret",
    "ports": "--port",
}
#: Keys that `--like` takes from a service, beside its variables.
_OF_SERVICE = ("artifact", "requirements", "files", "user", "workdir", "umask", "os", "arch")
_OF_CONTAINER = ("image", "image_digests", "image_secret", "sandbox")
#: Exit codes of interpreters and shells that can't find a file.
_FAILED = (1, 2, 127)
#: Log files of 10 MiB for a single task: it may write an archive faster than that is read.
_LOG_FILES = 50


def _option(metavar: str, help_text: str, *names: str) -> Any:
    return typer.Option(*names, metavar=metavar, help=help_text)


def _count(word: str | int) -> int:
    try:
        return int(word)
    except ValueError:
        why = f"{word!r} is not a number of tasks; 4 runs them with TASK_INDEX 0 to 3"
        raise typer.BadParameter(why) from None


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
    port: Annotated[
        list[str] | None,
        _option(
            "NAME[=NUMBER]",
            "Declare a port for `port-forward`; the task gets it in PORT_<NAME>. A number alone"
            " will do. Repeatable.",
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
            "File, folder or pattern to bring here afterwards; repeatable.",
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

    Examples:
        zlayerd run -- hostname
        zlayerd run -n 200 --retries 2 --artifact . -- python3 shard.py
        zlayerd run --artifact . --fetch model.pt -- python3 train.py
        zlayerd run -it --like web -- bash
        zlayerd run --gang -n 4 --gpu 1 --detach -- python3 -m train
    """
    if name is not None and not is_name(name):
        raise typer.BadParameter(f"expected {NAME_EXPECTED}", param_hint="--name")
    of_inputs, inputs = _inputs(each, count)
    count = of_inputs["count"]
    if not (command or image):
        raise typer.BadParameter("missing; name a program, or --image", param_hint="COMMAND")
    has_caller = interactive or terminal
    if has_caller and (count != 1 or detach or label or retries):
        raise typer.BadParameter(
            "-i and -t can't be combined with --count, --detach, --label or --retries"
        )
    job: dict[str, Any] = {
        **of_inputs,
        **({"needs": needs} if needs else {}),
        "args" if args and command else "exec": command or None,
        "parallel": parallel,
        "retries": retries,
        "timeout": timeout,
        "stop": {"signal": stop_signal} if stop_signal else {},
        "gang": gang,
        "priority": priority,
        "resources": {"cpu": cpu, "memory": memory, "devices": _gpus(gpu)},
        "select": select,
        "place": {"max_per_node": max_per_node},
        "env": _variables(env or []),
        "env_from_secret": options.labels(secret, "--secret"),
        "requirements": requirements and _requirements(requirements, artifact),
        "user": user,
        "workdir": workdir,
        "logs": {"files": _LOG_FILES} if count == 1 and not detach else {},
        "temporary": True,
        "keep_for": "1d" if detach else "1h",
    }
    # Left out unless they are given: an older server does not know them.
    job |= {
        key: value for key, value in {"outputs": fetch, "interactive": has_caller}.items() if value
    }
    if port:
        job["ports"] = dict(map(_port, port))
    if preemptible:
        job["preemptible"] = True
    contained = {"image": image, "image_secret": image_secret, "sandbox": sandbox or None}
    job |= {key: value for key, value in contained.items() if value is not None}
    if hard_limits:
        job["resources"]["limit"] = "hard"
    if requirements and artifact is None and isinstance(job["requirements"], str):
        artifact = Path(requirements)  # No list can hold it.
    chosen = name or f"run-{os.urandom(5).hex()}"
    has_input = passes_input(interactive, terminal)
    local_files.note_directives(command or ())
    with remote.connect() as api, contextlib.nullcontext() if has_input else _noting_unused_input():
        _look_up(api, job, node, like)
        if artifact is not None:
            job["artifact"] = _uploaded(api, chosen, artifact, dry_run=dry_run)
        if dry_run:
            _submit(api, chosen, job, is_generated=False, dry_run=True)
            output.plain_line(f"{chosen}: would run {count} task{'s' * (count != 1)}")
            return
        if inputs is not None:
            from zlayer_native.api_client.artifacts import upload

            upload(api, inputs, lambda _: None)
        if detach:
            _submit(api, chosen, job, is_generated=name is None)
            output.plain_line(chosen)
            return
        signals = Signals()
        with signals.handled():
            job |= {} if has_caller else {"wait_for_reader": True}
            told = _submit(api, chosen, job, is_generated=name is None)
            attached = AttachedRun(api, chosen, count=count, label=label, told=told)
            if has_caller:
                attached = InteractiveRun(
                    api, chosen, told=told, has_input=has_input, has_terminal=terminal
                )
            code = attached.follow(signals)
        if code in _FAILED and not any(map(job.get, ("artifact", "workdir", "image"))):
            local_files.note_not_shipped(command or ())
        if fetch:
            _fetch(api, chosen, count, has_failed=code != 0)
    raise SystemExit(code)


def _look_up(api: Api, job: dict[str, Any], node: str | None, like: str | None) -> None:
    """Add what `--node` and `--like` stand for. Other options win over the service's keys."""
    if node is not None:
        job["place"]["node"] = Directory(api).node(node)["id"]
    if like is not None:
        service = api.get(workload_path("services", like))["spec"]
        own = job["env"].keys() | job["env_from_secret"].keys()
        for key in ("env", "env_from_secret"):
            job[key] |= {name: one for name, one in service.get(key, {}).items() if name not in own}
        job |= {key: service[key] for key in _OF_SERVICE if service.get(key) and not job.get(key)}
        # For their addresses. Not its jobs: a failed migration is a reason to open a shell.
        if needed := [name for name in service.get("needs", ()) if _is_service(api, name)]:
            job["needs"] = [*job.get("needs", ()), *needed]
        if "image" not in job:
            job |= {
                key: service[key] for key in _OF_CONTAINER if key in service.keys() - job.keys()
            }
        # Its variables may name them.
        job["ports"] = dict.fromkeys(service["ports"], "auto") | job.get("ports", {})
        if volumes := ", ".join(service.get("volumes", ())):
            output.note(
                f"the task lacks the volumes of {like} ({volumes}):"
                f" `zlayerd exec {like} -- COMMAND` has them"
            )


def _inputs(file: Path | None, count: int) -> tuple[dict[str, Any], Any]:
    """Return the keys that say which tasks there are, and the file to upload for `--each`."""
    if file is None:
        return {"count": count}, None
    from zlayer_native.services.inputs import pack_inputs, read_inputs

    if count != 1:
        raise typer.BadParameter("--each can't be combined with --count")
    try:
        return pack_inputs(read_inputs(Path("/dev/stdin") if str(file) == "-" else file))
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--each") from None


def _is_service(api: Api, name: str) -> bool:
    try:
        return bool(api.get(workload_path("services", name)))
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return False


def _fetch(api: Api, name: str, count: int, *, has_failed: bool) -> None:
    from zlayer_native.cli.following import backend_of, complete
    from zlayer_native.inside.outputs import fetch

    try:
        fetched = complete(fetch(backend_of(api), name, Path(), 0 if count == 1 else None, 1))
        for warning in fetched.warnings:
            output.note(warning)
    except ZLayerError as error:
        if not (has_failed and getattr(error, "code", "") == "no_outputs"):
            error.add_note(
                f"the outputs are kept for an hour: `zlayerd job get {name}` tries again"
            )
            raise
        output.note(f"nothing was fetched: {error}")


@contextlib.contextmanager
def _noting_unused_input() -> Iterator[None]:
    """Say once that input is not used: at the start, or at the end if it came late."""
    told = (
        "standard input is not passed to the command: add -i to pass it on, or </dev/null to"
        " hide this warning"
    )
    if is_told := has_unused_input():
        output.note(told)
    yield
    if not is_told and has_unused_input():
        output.note(told)


def _port(word: str) -> tuple[str, int | str]:
    """Read `NAME`, `NAME=NUMBER` or `NUMBER`."""
    name, _, number = (f"p{word}={word}" if word.isdecimal() else word).partition("=")
    return name, int(number) if number.isdecimal() and len(number) < 10 else number or "auto"


def _gpus(gpu: str | None) -> dict[str, str]:
    return {} if gpu in (None, "0") else {"gpu": str(gpu)}


def _variables(values: list[str]) -> dict[str, str]:
    """Read `NAME=VALUE`, and `NAME` for this process's own value."""
    found = {}
    for value in values:
        name, equals, wanted = value.partition("=")
        if not equals and name not in os.environ:
            raise typer.BadParameter(f"{name} is not set; write {name}=VALUE", param_hint="--env")
        found[name] = wanted if equals else os.environ[name]
    return found


def _requirements(file: str, artifact: Path | None) -> str | list[str]:
    """Return the job's `requirements`. A file in the artifact may be given by its local path."""
    if artifact is None:
        return _packages(file)
    given = Path(file)
    # ValueError: it is outside the artifact. The worker reports a file that it can't find.
    with contextlib.suppress(OSError, ValueError):
        if given.is_file() and (given.is_absolute() or not (artifact / given).exists()):
            return (given.parent.resolve().relative_to(artifact.resolve()) / given.name).as_posix()
    return file


def _packages(file: str) -> str | list[str]:
    """Read a local file of requirements as a list; return its name if it has to go as it is."""
    try:
        content = read_limited(Path(file).absolute(), requirements_file.FILE_BYTES_MAX)
        lines = requirements_file.lines_of(requirements_file.text_of(content, file))
    except OSError as error:
        raise typer.BadParameter(f"{file}: {error.strerror}", param_hint="--requirements") from None
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--requirements") from None
    names_files = re.compile(r"-[rc]|--(requirement|constraint)|(-e|--editable)?[\s=]*\.").match
    if re.search(r"(pyproject\.toml|setup\.(py|cfg)|(uv|poetry)\.lock)$", file) or any(
        names_files(line) and "://" not in line for line in lines
    ):
        told = f"{file} needs other files of its project: add --artifact {Path(file).parent}"
        raise typer.BadParameter(told, param_hint="--requirements")
    is_entry = re.compile(rf"(?!-|.* --)[ -~]{{1,{requirements_file.ENTRY_BYTES_MAX}}}").fullmatch
    is_list = len(lines) <= requirements_file.ENTRIES_MAX and all(map(is_entry, lines))
    return lines if is_list and not file.endswith(".toml") else Path(file).name


def _uploaded(api: Api, name: str, path: Path, *, dry_run: bool) -> dict[str, Any]:
    """Pack an artifact, and upload it or list its files; return its key."""
    from zlayer_native.api_client.artifacts import admit
    from zlayer_native.cli.verbs.service import uploading
    from zlayer_native.services.packing import pack

    packed = pack(path, lambda contents: admit(api, contents))
    uploading.warn(name, packed)
    if dry_run:
        uploading.show_files(name, packed)
    else:
        uploading.upload(api, name, packed)
    return {"sha256": packed.sha256, "size": packed.size, "name": packed.name}


def _submit(
    api: Api, name: str, job: dict[str, Any], *, is_generated: bool, dry_run: bool = False
) -> str:
    """Create the job, and return the last note on it. An error about a key names its option."""
    try:
        if is_generated:  # The same declaration again starts no second run.
            answer = api.put_repeatable(path_of(name), job)
        else:
            query = {"if_revision": "0"} | ({"dry_run": "true"} if dry_run else {})
            answer = api.put(path_of(name), job, query)
    except UnicodeEncodeError:
        raise typer.BadParameter("the command and its variables must be valid UTF-8") from None
    except ApiError as error:
        if "wait_for_reader" in str(error) and job.pop(
            "wait_for_reader", False
        ):  # An older server.
            return _submit(api, name, job, is_generated=is_generated)
        if error.code == UNKNOWN_CODE:
            error.add_note(f"`zlayerd job ps {name}` shows whether it runs")
        if error.code == "revision_mismatch":
            told = f"{name} exists already; choose another name, or `zlayerd job rm {name}`"
            raise typer.BadParameter(suggested.completed(told), param_hint="--name") from None
        key, _, problem = str(error).partition(": ")
        top = key.partition(".")[0]
        if error.code != "invalid_request" or top not in job:
            raise
        option = _OPTIONS.get(key) or _OPTIONS.get(top, f"--{top}")
        raise typer.BadParameter(problem, param_hint=option) from None
    draw_notes(answer)
    return str(answer["notes"][-1]) if answer["notes"] else ""
