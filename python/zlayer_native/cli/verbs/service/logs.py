"""`zlayerd service logs`: what the replicas of a service write, in one stream."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Annotated, Any, cast

import typer

from zlayer_native.api_client.client import Api, Query
from zlayer_native.api_client.connection import Remote
from zlayer_native.api_client.patient_reader import PatientReader
from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.service.guard_notes import readable
from zlayer_native.cli.verbs.service.lookup import Name, path_of
from zlayer_native.errors import ApiError
from zlayer_native.process import exits
from zlayer_native.services.lines import MISSING, Output, Piece, is_progress_bar, lines_of
from zlayer_native.services.output_reader import OutputReader

#: Seconds between two looks for more output. Chosen: people read no faster.
_PERIOD_SECS = 0.5

Since = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION", help="Show only output newer than this duration, such as 10m."
    ),
]


def logs(
    remote: Remote,
    name: Name,
    do_follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new output until Ctrl-C.")
    ] = False,
    since: Since = None,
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
    form: options.Output = Format.TABLE,
) -> None:
    """Print the output of a service's replicas, merged by time. This works through any server.

    -o json prints one JSON document per line; -o name prints the replica that wrote each line. Lost
    or unreadable output is reported on standard error, and the exit code is then 3.

    Examples:
        zlayerd service logs web --follow --since 10m
        zlayerd service logs web --previous --replica 3
    """
    query: dict[str, str | int] = {}
    if since is not None:
        query["since_ms"] = since_ms(since)
    if replica is not None:
        query["slot"] = replica
    if previous:
        query["previous"] = "true"
    reader, printer = OutputReader(), LinePrinter()
    with remote.connect() as api:
        path = f"{path_of(name)}/logs"
        try:
            if do_follow:
                _follow(api, path, query, reader, form, printer)
            else:
                _read_to_end(api, path, query, reader, form)
        except ApiError as error:
            if error.code == "service_not_found":
                print_blocks(form, _last_blocks(api, path, query, reader), printer)
                if not reader.cursors:
                    output.note("if the service was removed, its logs went with it")
            raise
        finally:
            print_blocks(form, reader.end(), printer)
    if not reader.is_complete:
        raise typer.Exit(exits.DEGRADED)


def since_ms(since: str) -> int:
    """Return the time that `--since` stands for, in Unix milliseconds."""
    return max(0, int((time.time() - options.seconds(since, "--since")) * 1000))


def _read_to_end(api: Api, path: str, query: Query, reader: OutputReader, form: Format) -> None:
    """Print what has been written so far. The next part is fetched while one is printed."""
    from concurrent.futures import ThreadPoolExecutor

    blocks = [*reader.take(cast("Output", api.get(path, query)))]
    with ThreadPoolExecutor(1) as fetcher:
        while not reader.is_at_end:
            fetching = fetcher.submit(api.get, path, {**query, "cursors": reader.cursors})
            print_blocks(form, blocks)
            blocks = [*reader.take(cast("Output", fetching.result()))]
    print_blocks(form, blocks)


def _follow(
    api: Api, path: str, query: Query, reader: OutputReader, form: Format, printer: LinePrinter
) -> None:
    """Print what is written until the service is removed, also while servers are away."""
    patient = PatientReader(api)
    part: dict[str, Any] | None = api.get(path, query)
    while True:
        if part is not None:
            print_blocks(form, reader.take(cast("Output", part)), printer)
            print_waiting(form, reader.take_waiting, printer)
        if part is None or not part["items"]:
            time.sleep(_PERIOD_SECS)
        part = patient.get(path, {**query, "cursors": reader.cursors})


def _last_blocks(api: Api, path: str, query: Query, reader: OutputReader) -> Iterator[Piece]:
    """Yield what the replicas of a service that was removed wrote last."""
    for replica in reader.unfinished():
        place = {"node_id": replica["node_id"], "slot": replica["slot"], "fence": replica["fence"]}
        cursors, has_more = reader.cursors, True
        while has_more:
            part = cast("Output", api.get(path, {**query, **place, "cursors": cursors}))
            yield from reader.take_last(replica, part)
            cursors, has_more = part["cursors"], part["cursors"] != cursors


def print_blocks(form: Format, blocks: Iterable[Piece], printer: LinePrinter | None = None) -> None:
    """Print lines with the name of their replica; on standard error, what is missing."""
    printer = printer or LinePrinter()
    for block in blocks:
        replica = block["replica"]
        if block["stream"] == MISSING:
            printer.note(f"{replica}: {block['text']}")
        elif output.is_document(form):
            for line in lines_of(block):
                output.line(form, line)
        elif form is Format.NAME:
            output.names(replica for _ in lines_of(block))
        elif block["stream"] == "guard":
            printer.lines(writer_of(block), f"{replica} * ", readable(block["text"]), sys.stdout)
        else:
            printer.lines(writer_of(block), f"{replica} | ", block["text"], sys.stdout)


def print_waiting(
    form: Format, take: Callable[[Callable[[Piece], bool]], list[Piece]], printer: LinePrinter
) -> None:
    """Print the lines that have no end yet. Documents are whole lines, but for a progress bar."""
    if output.is_document(form) or form is Format.NAME:
        print_blocks(form, take(is_progress_bar))
        return
    for line in take(lambda line: line["stream"] != "guard"):
        printer.unfinished(writer_of(line), f"{line['replica']} | ", line["text"], sys.stdout)


def writer_of(block: Piece) -> Hashable:
    """Return what tells a block's lines from those of other replicas and streams."""
    return block.get("fence", block["replica"]), block["stream"]
