"""`zlayerd volume export`, `import` and `move`."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, BinaryIO

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.transfer import transfer_bar
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, Refused, ZLayerError
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

if TYPE_CHECKING:
    from zlayer_native.client.following.volumes import Tell, TransferProgress
    from zlayer_native.client.generated.documents import VolumeCopied, VolumeSummary
    from zlayer_native.client.http.volumes import HttpVolumes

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
    from zlayer_native.cli.following import backend_of
    from zlayer_native.cli.verbs.inside.signals import Signals
    from zlayer_native.client.http.volumes import HttpVolumes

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
) -> None:
    """Write a volume to standard output as a tar archive, with owners, modes and links.

    The copy of a volume in use may be inconsistent, unless you use --stop. The replica starts
    again when the export ends, however it ends.

    Examples:
        zlayerd volume export db.0.data --stop > db.tar
        zlayerd volume export db.0.data --file db.tar
    """
    from zlayer_native.cli.following import complete
    from zlayer_native.system.files.whole_file import whole_file

    if file is None and sys.stdout.isatty():
        raise typer.BadParameter("an archive is not for a terminal: redirect it, or use --file")
    with (
        remote.connect() as api,
        _transfers(api) as (volumes, progress_callback),
        whole_file(file) if file else contextlib.nullcontext(sys.stdout.buffer) as archive,
    ):

        async def write(chunk: bytes) -> None:
            archive.write(chunk)

        complete(volumes.export(name, write, progress_callback(name), stop=stop))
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
    from zlayer_native.cli.following import complete
    from zlayer_native.client.following.volumes import read_chunks, size_of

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
    Exit code 3 means that the volume has moved, but a replica fails on the new node, or has not
    started there after five minutes.

    A shared volume stops all services and jobs that name it, and their other volumes move with it.

    Example:
        zlayerd volume move db.0.data --to worker-2
    """
    from zlayer_native.cli.following import complete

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
    from zlayer_native.cli.following import backend_of, complete
    from zlayer_native.client.following.waits import start_trouble

    if before["node_id"] == done["node_id"]:
        return True
    project = done["project"]
    in_project = api.in_project(project)
    for service, slot in _users_of(in_project, done["names"]):
        if trouble := complete(
            start_trouble(backend_of(in_project), service, slot, done["node_id"])
        ):
            name, node_id = before["name"], before["node_id"]
            back = f"`zlayerd volume move {name} --to {node_id} --project {project}` moves it back"
            output.note(f"warning: {trouble}; {back}")
            return False
    return True


def _users_of(api: Api, volume_names: list[str]) -> list[tuple[str, int | None]]:
    """Return the services and slots that use these volumes; None stands for all slots."""
    users: list[tuple[str, int | None]] = []
    for volume in map(api.volumes_show, volume_names):
        if volume.get("shared"):
            users += [(user, None) for user in volume["users"] if _is_service(api, user)]
        elif volume["state"] != "unused":
            users.append((volume["service"], volume["slot"]))
    return list(dict.fromkeys(users))


def _is_service(api: Api, name: str) -> bool:
    """Whether a user of a shared volume is a service, and not a job."""
    try:
        api.services_show(name)
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return False
    return True


def _move_message(done: VolumeCopied) -> str:
    return f"{', '.join(done['names'])}: on node {done['node']}, {text.size(done['bytes'])} moved"


def move_all(api: Api, node_ids: list[int]) -> bool:
    """Move all volumes off these nodes; return whether all have moved, and no replica fails."""
    from zlayer_native.cli.following import each
    from zlayer_native.client.following.volumes import move_off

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
