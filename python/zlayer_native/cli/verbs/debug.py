"""`zlayerd debug`: collects diagnostics for a bug report."""

import time
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text
lazy from zlayer_native.cli.verbs.debug_bundle import Bundle
lazy from zlayer_native.system.files.new_file import NewFile

app = options.new_app("Collect diagnostic information for a bug report.", group=True)


@app.callback()
def _group() -> None:
    """Keep `bundle` a command of its own, though it is the only one."""


@app.command()
def bundle(
    remote: Remote,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="FILE",
            help="New .tar.gz file to write; the default name contains the current time.",
        ),
    ] = None,
    config: options.ConfigFile = None,
    logs: Annotated[
        list[str] | None,
        options.file("Log file to include, - for standard input; repeatable.", "--log"),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Write a support bundle with the state of the cluster, one server and this machine.

    The bundle contains no secrets: keys, tokens, stored values, and the arguments and environment
    variables of services are left out. It does contain names, addresses and labels, so review it
    before you share it. Anything that could not be collected, such as the state of an unreachable
    server, is noted in the bundle.

    Examples:
        zlayerd debug bundle -c /etc/zlayer/server.yaml
        journalctl -u zlayerd --since -1h | zlayerd debug bundle --log -
    """
    collected = Bundle()
    collected.add_machine(config)
    # Add the cluster first: that collects the values of its services' variables, which are then
    # redacted from the logs.
    collected.add_cluster(remote)
    for log in logs or ():
        collected.add_log(log)
    target = file or Path(time.strftime("zlayerd-debug-%Y%m%dT%H%M%SZ.tar.gz", time.gmtime()))
    with NewFile(target) as new:
        new.write(collected.packed())
    missing = f", {len(collected.problems)} are missing" if collected.problems else ""
    message = f"{target}: {text.size(new.size)}, {len(collected.files)} files{missing}"
    report = {"file": str(target), "files": sorted(collected.files), "problems": collected.problems}
    output.outcome(output_format, report, target, message)
    if not output.is_document(output_format):
        for name, problem in collected.problems.items():
            output.note(f"{name}: {problem}")
