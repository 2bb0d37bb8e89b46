"""`zlayerd job logs`: what the tasks of a run write, in one stream."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.job.lookup import Name, Run, Task, job_and_task
from zlayer_native.cli.verbs.service.logs import Since, Tail, print_blocks, print_waiting, since_ms
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError
from zlayer_native.model.output.lines import MISSING, Piece
from zlayer_native.model.output.restarts import is_restart_note
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.client.following.output import run_output
lazy from zlayer_native.model.output.run_part import RunOutput


def logs(
    remote: Remote,
    name: Name,
    task: Task = None,
    run: Run = None,
    do_follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing until the run has ended.")
    ] = False,
    since: Since = None,
    tail: Tail = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the output of a run's tasks, or of one task with all its attempts.

    Each line begins with the job and the index of its task, or with the node if the line does not
    come from a task. Lost or unreadable output is reported on standard error, and the exit code is
    then 3. Standard error also says where a task was started again.

    Examples:
        zlayerd job logs shards 7
        zlayerd job logs nightly --run 12
        zlayerd job logs train --follow
    """
    printer = LinePrinter()
    with remote.connect() as api, contextlib.closing(printer), _suggest_service_logs(api, name):
        start_ms = 0 if since is None else since_ms(api, since)
        name, task = job_and_task(api, name, task)
        reader = RunOutputReader(follow=do_follow, run=run, task=task, since_ms=start_ms, tail=tail)
        for part in parts(api, name, reader, follow=do_follow):
            print_run_blocks(output_format, reader.take(part), printer)
            print_waiting(output_format, reader.take_waiting, printer)
    if "run" not in reader.position:
        output.note(f"{name} has not run yet")
    if not reader.is_complete:
        raise typer.Exit(exits.DEGRADED)


@contextlib.contextmanager
def _suggest_service_logs(api: Api, name: str) -> Iterator[None]:
    """If the job is not found but a service has its name, suggest the command for services."""
    try:
        yield
    except ApiError as error:
        if error.code == "job_not_found":
            with contextlib.suppress(ApiError):
                api.services_show(name)
                error.hint = (
                    f"{name} is a service, and `zlayerd service logs {name}` shows its output"
                )
        raise


def print_run_blocks(
    output_format: Format, blocks: Iterable[Piece], printer: LinePrinter | None = None
) -> None:
    """Print lines with their task or node; on standard error, what is missing or repeated."""
    printer = printer or LinePrinter()
    for block in blocks:
        if is_restart_note(block):
            printer.note(f"{block['replica']}: {block['text']}")
        else:
            print_blocks(output_format, [_with_node_name(block, output_format)], printer)


def _with_node_name(block: Piece, output_format: Format) -> Piece:
    """Add the node's name to output that comes from a job's replica itself, not from a task."""
    is_missing = block["stream"] == MISSING
    is_for_people = is_missing or not (
        output.is_document(output_format) or output_format is Format.NAME
    )
    if "task" in block or not is_for_people:
        return block
    text = f"output is missing: {block['text']}" if is_missing else block["text"]
    where = block["node_name"] and f" on {block['node_name']}"
    return {**block, "replica": block["replica"] + where, "text": text}


def parts(api: Api, name: str, reader: RunOutputReader, *, follow: bool) -> Iterator[RunOutput]:
    """Yield the parts of a run's output; with `follow`, retry while no server is reachable."""
    return each(run_output(backend_of(api), name, reader, follow=follow))
