"""`zlayerd volume export`, `import` and `move`."""

import contextlib
import functools
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, BinaryIO

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.transfer import transfer_bar
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import Refused, ZLayerError
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, complete, each
lazy from zlayer_native.cli.verbs.inside.signals import Signals
lazy from zlayer_native.client.following.volumes import (
    Tell,
    TransferProgress,
    move_failure,
    move_off,
    read_chunks,
    size_of,
)
lazy from zlayer_native.client.following.waits import start_failure
lazy from zlayer_native.client.generated.documents import VolumeCopied, VolumeSummary
lazy from zlayer_native.client.http.volumes import HttpVolumes
lazy from zlayer_native.system.files.whole_file import undone_on_error, whole_file

Name = Annotated[
    str,
    typer.Argument(
        metavar="VOLUME",
        autocompletion=suggestions.volumes,
        help="Service, slot and name of the volume, such as db.0.data; or the name of a"
        " shared one.",
    ),
]
_UNCHANGED = "nothing was changed"


def node_option(flag: str, about: str) -> Any:
    """Return an option that takes a node's ID or name."""
    return typer.Option(flag, metavar="NODE", autocompletion=suggestions.nodes, help=about)


@contextlib.contextmanager
def _transfers(api: Api) -> Iterator[tuple[HttpVolumes, Callable[[str], Tell]]]:
    """Yield the volume backend, and a factory for progress callbacks by label."""

    def progress_callback(label: str) -> Tell:
        async def tell(news: TransferProgress) -> None:
            if "note" in news:
                output.note(news["note"])
            elif "done" in news:
                show(label, news["done"], news["whole"])

        return tell

    signals = Signals()
    with transfer_bar() as show, signals.handled():
        signals.release()
        try:
            yield HttpVolumes(backend_of(api)), progress_callback
        except BrokenPipeError:
            raise
        except OSError as error:
            subject = error.filename or "the archive"
            raise Refused(f"{subject}: {error.strerror}", code="failed") from None


def export(
    remote: Remote,
    name: Name,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file",
            "-f",
            metavar="FILE",
            help="Write to this file, which is created only if the export succeeds.",
        ),
    ] = None,
    stop: Annotated[
        bool, typer.Option("--stop", help="Stop the volume's replica during the export.")
    ] = False,
    live: Annotated[
        bool,
        typer.Option("--live", help="Accept an inconsistent copy if files change meanwhile."),
    ] = False,
) -> None:
    """Write a volume to standard output as a tar archive, with owners, modes and links.

    The export fails if a file changes meanwhile, unless you use --stop or --live. After --stop, the
    replica starts again when the export ends, however it ends.

    Examples:
        zlayerd volume export db.0.data --stop --file db.tar
        zlayerd volume export uploads --live > uploads.tar
    """
    if file is None and sys.stdout.isatty():
        raise typer.BadParameter("an archive is not for a terminal: redirect it, or use --file")
    with (
        remote.connect() as api,
        _transfers(api) as (volumes, progress_callback),
        whole_file(file) if file else undone_on_error(sys.stdout.buffer) as archive,
    ):

        async def write(chunk: bytes) -> None:
            archive.write(chunk)

        complete(volumes.export(name, write, progress_callback(name), stop=stop, live=live))
        archive.flush()
    if file:
        output.note(f"{name}: exported to {file}")


def import_(
    remote: Remote,
    name: Name,
    file: Annotated[
        Path | None,
        typer.Option("--file", "-f", metavar="FILE", help="Read this file, not standard input."),
    ] = None,
    node: Annotated[
        str | None,
        node_option("--node", "Node for a volume that does not exist yet, or whose node is lost."),
    ] = None,
    yes: options.Yes = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Replace a volume's data with a tar archive from standard input.

    The archive is unpacked next to the volume while the replica runs. Once that is complete, the
    replica restarts on the new data. A truncated or damaged archive changes nothing.

    Examples:
        zlayerd volume import db.0.data < db.tar
        zlayerd volume import db.0.data --file db.tar --node worker-2 --yes
    """
    if file is None and sys.stdin.isatty():
        raise typer.BadParameter("expected a tar archive on standard input, or --file")
    with remote.connect() as api:
        if not yes:
            project = api.project_query.get("project")
            _ask_terminal(
                f"Replace all data of volume {name}{f' in project {project}' if project else ''}?"
            )
        with _transfers(api) as (volumes, progress_callback), _open_archive(file) as archive:
            chunks = read_chunks(archive.read)
            size = size_of(archive)
            done = complete(
                volumes.import_(name, chunks, progress_callback(name), node=node, size=size)
            )
    message = f"{name}: imported {text.size(done['bytes'])} on node {done['node']}"
    output.outcome(output_format, done, name, message)


def _open_archive(file: Path | None) -> BinaryIO:
    """Open the archive unbuffered: a blocked reader would hold the buffer's lock at exit."""
    return open(file or sys.stdin.fileno(), "rb", buffering=0, closefd=file is not None)


def _ask_terminal(question: str) -> None:
    """Ask on the terminal itself: standard input may be the archive."""
    archive = sys.stdin
    with contextlib.ExitStack() as stack:
        if not archive.isatty() and sys.stderr.isatty():
            with contextlib.suppress(OSError):
                sys.stdin = stack.enter_context(Path("/dev/tty").open())
        try:
            check_can_ask(yes=False)
            confirm(question, refused=_UNCHANGED)
        finally:
            sys.stdin = archive


def move(
    remote: Remote,
    name: Name,
    to: Annotated[
        str | None,
        node_option("--to", "Node to move it to; by default, any that can run its replica."),
    ] = None,
    yes: options.Yes = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Move a volume to another node, with the other volumes of its slot.

    The replica is stopped during the copy, and starts on the new node once the copy is complete.
    The old copy is then deleted. If the move is interrupted, the replica restarts where it was.
    The command waits until the replica has been healthy for `update.healthy_for`. Exit code 3 means
    that the volume has moved, but a replica fails there, or has not started after five minutes.

    A shared volume stops all services and jobs that name it, and their other volumes move with it.

    Example:
        zlayerd volume move db.0.data --to worker-2
    """
    check_can_ask(yes)
    with remote.connect() as api:
        item = api.volumes_show(name)
        if not yes:
            size = "size unknown" if item["size_bytes"] is None else text.size(item["size_bytes"])
            stop = f"{item['service']}.{item['slot']}"
            if item.get("shared"):
                stop = ", ".join(item["users"]) or "nothing"
            confirm(
                f"Stop {stop} of project {item['project']}, and move"
                f" {name} ({size}) from {item['node'] or item['node_id']}"
                f" to {to or 'another node'}?",
                refused=_UNCHANGED,
            )
        with _transfers(api) as (volumes, progress_callback):
            done = complete(volumes.move(name, progress_callback(name), to=to))
        output.outcome(output_format, done, name, _move_message(done))
        if not _watch_start(api, item, done):
            raise typer.Exit(exits.DEGRADED)


def _watch_start(api: Api, before: VolumeSummary, done: VolumeCopied) -> bool:
    """Watch the users of the moved volumes start; warn and return False if one does not."""
    backend = backend_of(api.in_project(done["project"]))
    watch = functools.partial(start_failure, backend, node_id=done["node_id"])
    if failure := complete(move_failure(HttpVolumes(backend), before, done, watch)):
        output.note(f"warning: {failure}")
    return failure is None


def _move_message(done: VolumeCopied) -> str:
    return f"{', '.join(done['names'])}: on node {done['node']}, {text.size(done['bytes'])} moved"


def move_all(api: Api, node_ids: list[int]) -> bool:
    """Move all volumes off these nodes; return whether all have moved, and no replica fails."""
    succeeded = True
    with _transfers(api) as (volumes, progress_callback):
        for node_id in node_ids:
            for volume, done in each(move_off(volumes, node_id, progress_callback)):
                message = (
                    f"not moved: {done}" if isinstance(done, ZLayerError) else _move_message(done)
                )
                project = "" if volume["project"] == "default" else f"project {volume['project']}: "
                output.note(project + message)
                succeeded &= not isinstance(done, ZLayerError) and _watch_start(api, volume, done)
    return succeeded
