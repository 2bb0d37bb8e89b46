"""`zlayerd debug`: what somebody else needs to find a fault."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output, text
from zlayer_native.cli.output import Format

app = options.new_app("Collect what somebody else needs to find a fault.", group=True)


@app.callback()
def _group() -> None:
    """Keep `bundle` a command of its own, though it is the only one."""


@app.command()
def bundle(
    file: Annotated[
        Path | None,
        typer.Argument(metavar="FILE", help="A new .tar.gz; named after the time unless given."),
    ] = None,
    config: options.ConfigFile = None,
    logs: Annotated[
        list[str] | None,
        typer.Option(
            "--log", metavar="FILE", help="A log to add, - for standard input; repeatable."
        ),
    ] = None,
    form: options.Output = Format.TABLE,
    addr: options.Addr = options.DEFAULT_ADDR,
    token_file: options.TokenFile = None,
    ca: options.Ca = None,
    timeout: options.Timeout = 10.0,
) -> None:
    """Write a file with the state of a cluster, of a server and of this machine; no secrets.

    Keys, tokens, values, and the arguments and variables of services are left out. Names, addresses
    and labels are in it: look into it before you pass it on. What can't be had, such as the state
    of a server that does not answer, is noted there.

    Examples:
        zlayerd debug bundle -c /etc/zlayer/server.yaml
        journalctl -u zlayerd --since -1h | zlayerd debug bundle --log -
    """
    from zlayer_native.cli.debug_bundle import Bundle
    from zlayer_native.cli.new_file import NewFile

    made = Bundle()
    made.add_machine(config)
    for log in logs or ():
        made.add_log(log)
    made.add_cluster(addr, token_file, ca, timeout)
    target = file or Path(time.strftime("zlayerd-debug-%Y%m%dT%H%M%SZ.tar.gz", time.gmtime()))
    with NewFile(target) as new:
        new.write(made.packed())
    missing = f", {len(made.problems)} are missing" if made.problems else ""
    told = f"{target}: {text.size(new.size)}, {len(made.files)} files{missing}"
    found = {"file": str(target), "files": sorted(made.files), "problems": made.problems}
    output.outcome(form, found, target, told)
    if not output.is_document(form):
        for name, problem in made.problems.items():
            output.note(f"{name}: {problem}")
