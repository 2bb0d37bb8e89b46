"""`zlayerd service logs`: what the replicas of a service write, in one stream."""

import sys
from collections.abc import Callable, Hashable, Iterable
from contextlib import closing, suppress
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.service.guard_notes import readable
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, ZLayerError
from zlayer_native.model.output.lines import MISSING, Piece, is_progress_bar, lines_of
from zlayer_native.model.output.service_reader import TAIL_MAX, OutputReader
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.client.following.output import merged, service_output

Since = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION", help="Show only output newer than this duration, such as 10m."
    ),
]
Tail = Annotated[
    int | None,
    typer.Option(
        "--tail",
        "-n",
        metavar="N",
        min=0,
        max=TAIL_MAX,
        help="Begin with the last N lines of each replica or lane.",
    ),
]


def logs(
    remote: Remote,
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="NAME...", autocompletion=suggestions.services, help="Names of the services."
        ),
    ],
    do_follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new output until Ctrl-C.")
    ] = False,
    since: Since = None,
    tail: Tail = None,
    replica: Annotated[
        int | None, typer.Option(min=0, metavar="SLOT", help="Show only this replica: 3 for web.3.")
    ] = None,
    previous: Annotated[
        bool,
        typer.Option(
            "--previous",
            help="Show the output of the replicas that exited most recently, such as failed ones.",
        ),
    ] = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the output of the replicas of services. This works through any server.

    The lines of each service are merged by time. -o json prints one JSON document per line; -o name
    prints the replica that wrote each line. Lost or unreadable output is reported on standard
    error, and the exit code is then 3.

    Examples:
        zlayerd service logs web --follow --since 10m
        zlayerd service logs web --previous --replica 3
        zlayerd service logs web mail --follow --tail 20
    """
    readers = [(name, OutputReader(tail)) for name in dict.fromkeys(names)]
    printer = LinePrinter()
    errors = []
    with remote.connect() as api:
        which = {"since_ms": since and since_ms(api, since), "slot": replica, "previous": previous}
        flows = [
            service_output(backend_of(api), *item, which, follow=do_follow) for item in readers
        ]
        if do_follow and not previous:
            _note_rollbacks(api, names)
        try:
            with closing(each(merged(flows))) as parts:
                for index, part in parts:
                    name, reader = readers[index]
                    if isinstance(part, ZLayerError):
                        errors.append(part)
                        if len(readers) > 1:
                            printer.note(f"{name}: {part}")
                        elif isinstance(part, ApiError) and not reader.cursors:
                            _explain_absence(api, name, part)
                        continue
                    print_blocks(output_format, reader.take(part), printer)
                    if do_follow:
                        print_waiting(output_format, reader.take_waiting, printer)
        finally:
            for _, reader in readers:
                print_blocks(output_format, reader.end(), printer)
        if not (do_follow or previous or errors):
            _note_rollbacks(api, names)
    if errors:
        raise errors[0] if len(readers) == 1 else typer.Exit(exits.code_of(errors[0]))
    if not all(reader.is_complete for _, reader in readers):
        raise typer.Exit(exits.DEGRADED)


def _note_rollbacks(api: Api, names: Iterable[str]) -> None:
    """Point to the output of failed updates, which the current replicas do not have."""
    for name in dict.fromkeys(names):
        with suppress(ZLayerError):  # Reading the logs reports the error.
            service = api.services_show(name)
            if service["phase"] == "rolled_back" and service["former"]:
                output.note(
                    f"{name}: its last update was rolled back; `zlayerd service logs {name}"
                    " --previous` shows the output of the replicas that ended"
                )


def _explain_absence(api: Api, name: str, error: ApiError) -> None:
    """Add to the error about a missing service that the name is a job's, or was removed."""
    if error.code != "service_not_found":
        return
    try:
        api.jobs_show(name, max_lanes=0)
    except ApiError:
        error.add_note("if the service was removed, its logs went with it")
    else:
        error.hint = f"{name} is a job, and `zlayerd job logs {name}` shows its output"


def since_ms(api: Api, since: str) -> int:
    """Return the time that `--since` stands for, in Unix milliseconds."""
    age = options.seconds(since, "--since")
    return max(0, int((api.now() - age) * 1000))


def print_blocks(
    output_format: Format, blocks: Iterable[Piece], printer: LinePrinter | None = None
) -> None:
    """Print lines with the name of their replica; on standard error, what is missing."""
    printer = printer or LinePrinter()
    for block in blocks:
        replica = block["replica"]
        if block["stream"] == MISSING:
            printer.note(f"{replica}: {block['text']}")
        elif output.is_document(output_format):
            for line in lines_of(block):
                output.line(output_format, line)
        elif output_format is Format.NAME:
            output.names(replica for _ in lines_of(block))
        elif block["stream"] == "guard":
            printer.lines(writer_of(block), f"{replica} * ", readable(block["text"]), sys.stdout)
        else:
            printer.lines(writer_of(block), f"{replica} | ", block["text"], sys.stdout)


def print_waiting(
    output_format: Format,
    take: Callable[[Callable[[Piece], bool]], list[Piece]],
    printer: LinePrinter,
) -> None:
    """Print the lines that have no newline yet.

    With `-o json`, `-o yaml` or `-o name`, only progress bars are printed; other lines wait for
    their newline.
    """
    if output.is_document(output_format) or output_format is Format.NAME:
        print_blocks(output_format, take(is_progress_bar))
        return
    for line in take(lambda line: line["stream"] != "guard"):
        printer.unfinished(writer_of(line), f"{line['replica']} | ", line["text"], sys.stdout)


def writer_of(block: Piece) -> Hashable:
    """Return a key that identifies the replica and the stream that wrote a block."""
    return block.get("fence", block["replica"]), block["stream"]
