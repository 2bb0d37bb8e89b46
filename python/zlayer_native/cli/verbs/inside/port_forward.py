"""`zlayerd port-forward`."""

import re
import sys
from typing import Annotated
lazy import asyncio

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.verbs.inside.options import Target
from zlayer_native.client.http.connection import Remote
lazy from zlayer_native.cli.following import backend_of, complete
lazy from zlayer_native.client.inside.ports import forward

app = options.new_app()

_PORTS = re.compile(r"(?:(?P<local>[0-9]{0,5}):)?(?P<far>[^:]+)")
_PORT_MAX = 65_535


@app.command()
def command(
    remote: Remote,
    target: Target,
    ports: Annotated[
        list[str],
        typer.Argument(
            metavar="[LOCAL:]PORT...",
            help="Name or number of a port that the replica declares. LOCAL is the same number by"
            " default; 0 is any free port.",
        ),
    ],
) -> None:
    """Make ports of a replica or a running task reachable on 127.0.0.1, until Ctrl-C.

    Each connection goes to the replica that runs at that time.

    Example:
        zlayerd port-forward notebook 8888:http
    """
    wanted = [*map(_parse_ports, ports)]

    async def serve() -> None:
        for local, far in wanted:
            forwarding = await forward(backend_of(api), target, far, local)
            output.plain_line(f"127.0.0.1:{forwarding.port} leads to port {far} of {target}")
            sys.stdout.flush()
        await asyncio.Event().wait()

    with remote.connect() as api:
        complete(serve())


def _parse_ports(word: str) -> tuple[int | None, str]:
    match = _PORTS.fullmatch(word)
    if match is None or int(match["local"] or 0) > _PORT_MAX:
        raise typer.BadParameter(
            f"{word!r} is not of the form 8888:http, with a port up to {_PORT_MAX}"
        )
    return None if match["local"] is None else int(match["local"] or 0), match["far"]
