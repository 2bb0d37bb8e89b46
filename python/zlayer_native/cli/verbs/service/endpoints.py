"""`zlayerd service endpoints`: where requests to a service may be sent."""

import json
import queue
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Annotated, Final

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.verbs.service.lookup import Name
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.endpoint_stream import follow_endpoints
from zlayer_native.errors import ZLayerError
from zlayer_native.system.backoff import backoff
lazy from zlayer_native.client.generated.documents import EndpointsShown

#: Initial and maximum delay before a failed command is retried, in seconds.
_RETRY_FIRST, _RETRY_MAX = 1.0, 30.0
#: Maximum number of warnings to print. A fleet behind one NAT has one for each node.
_NOTES_MAX = 3


def endpoints(
    remote: Remote,
    name: Name,
    port: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Name of the port; needed if the service has several."),
    ] = None,
    watch: Annotated[
        bool, typer.Option("--watch", "-w", help="Keep running, and report every change.")
    ] = False,
    command: Annotated[
        str | None,
        typer.Option(
            "--exec",
            metavar="COMMAND",
            help="Run this shell command with the endpoints on its standard input, instead of"
            " printing them.",
        ),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the host:port of each replica that can receive requests.

    With --watch, the whole list is printed at each change, followed by an empty line; -o json
    prints one document per line. With --watch and --exec, one command runs at a time, and a command
    that fails is run again until it succeeds.

    Examples:
        zlayerd service endpoints web --port http
        zlayerd service endpoints web --watch --exec ./update-proxy.sh
    """
    with remote.connect() as api:
        if watch and command is not None:
            _run_at_each_change(command, output_format, follow_endpoints(api, name, port))
        elif watch:
            for endpoints in follow_endpoints(api, name, port):
                _print_change(output_format, endpoints)
        elif command is not None:
            if failure := _run(
                command, _input(output_format, api.discovery_endpoints(name, port=port))
            ):
                raise ZLayerError(failure)
        else:
            _print(output_format, api.discovery_endpoints(name, port=port))


def _lines(endpoints: EndpointsShown) -> list[str]:
    return [item["endpoint"] for item in endpoints["items"]]


def _print(output_format: Format, endpoints: EndpointsShown) -> None:
    output.show(output_format, endpoints, _lines(endpoints), lambda wide: _draw(endpoints, wide))


def _print_change(output_format: Format, endpoints: EndpointsShown) -> None:
    if output.is_document(output_format):
        output.line(output_format, endpoints)
    else:
        _print(output_format, endpoints)
        output.plain_line()
    sys.stdout.flush()


def _draw(endpoints: EndpointsShown, wide: bool) -> None:
    if not endpoints["items"]:
        name = endpoints["service"]
        output.note(f"{name} has no endpoints; `zlayerd service ps {name}` shows its replicas")
    elif wide:
        keys: Final = ("endpoint", "replica", "version", "node")
        rows = [[Cell(item[key]) for key in keys] for item in endpoints["items"]]
        output.table([key.upper() for key in keys], rows)
    else:
        output.names(_lines(endpoints))
    _draw_notes(endpoints)


def _draw_notes(endpoints: EndpointsShown) -> None:
    notes = endpoints.get("notes", [])
    for note in notes[:_NOTES_MAX]:
        output.note(note)
    if len(notes) > _NOTES_MAX:
        output.note(f"and {len(notes) - _NOTES_MAX} more nodes; -o json lists all")


def _input(output_format: Format, endpoints: EndpointsShown) -> str:
    lines = [json.dumps(endpoints)] if output.is_document(output_format) else _lines(endpoints)
    return "".join(f"{line}\n" for line in lines)


def _run(command: str, text: str) -> str:
    """Run the command; return how it failed, or nothing."""
    code = subprocess.run(command, shell=True, input=text.encode(), check=False).returncode  # noqa: S602 - the operator's own
    ending = f"was killed by signal {-code}" if code < 0 else f"ended with exit code {code}"
    return f"the command of --exec {ending}" if code else ""


def _run_at_each_change(
    command: str, output_format: Format, changes: Iterator[EndpointsShown]
) -> None:
    """Run the command with the latest endpoints whenever they change.

    All changes that arrive while the command runs cause just one further run.
    """
    updates: queue.SimpleQueue[EndpointsShown | Exception] = queue.SimpleQueue()

    def read() -> None:
        try:
            for endpoints in changes:
                updates.put(endpoints)
        except Exception as error:  # Raised by the main thread.
            updates.put(error)

    threading.Thread(target=read, name="zlayer-endpoints", daemon=True).start()
    wanted, done = "", None
    retry: float | None = None
    delays = backoff(_RETRY_FIRST, _RETRY_MAX)
    while True:
        if (endpoints := _wait_for_latest_update(updates, retry)) is not None:
            wanted = _input(output_format, endpoints)
        if wanted == done:
            continue
        if failure := _run(command, wanted):
            done, retry = None, next(delays)
            output.note(f"{failure}; it is run again in {retry:g} s")
        else:
            done, retry, delays = wanted, None, backoff(_RETRY_FIRST, _RETRY_MAX)


def _wait_for_latest_update(
    updates: queue.SimpleQueue[EndpointsShown | Exception], secs: float | None
) -> EndpointsShown | None:
    """Wait for updates, and return the latest; None after `secs`. Re-raises the reader's error."""
    try:
        endpoints = updates.get(timeout=secs)
    except queue.Empty:
        return None
    while not updates.empty():
        endpoints = updates.get()
    if isinstance(endpoints, Exception):
        raise endpoints
    return endpoints
