"""`zlayerd doctor`: checks what this machine can run, and suggests fixes."""

from itertools import chain
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.checks import print_checks
from zlayer_native.system.processes import exits
lazy from zlayer_native.node.doctor.examination import examine

app = options.new_app()


@app.command()
def doctor(
    config: Annotated[
        Path | None,
        options.file("Check the daemon with this file, which has no unit.", "--config", "-c"),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Check this machine's daemons, and print the command that fixes each problem.

    As root, the checks run with the account and the variables of each daemon's systemd unit. They
    start a test container, and change nothing. The exit code is 3 if a check has failed; a warning
    leaves it 0.

    Examples:
        zlayerd doctor
        zlayerd doctor -o json
    """
    findings = examine(config)
    checks = [{"daemon": role, **check} for role, results in findings.items() for check in results]
    failures = [check["name"] for check in chain(*findings.values()) if check["status"] == "failed"]

    def draw(_: bool) -> None:
        for role, results in findings.items():
            output.plain_line(f"{role}:")
            print_checks(results)

    output.show(output_format, {"ok": not failures, "checks": checks}, failures, draw)
    if failures:
        raise typer.Exit(exits.DEGRADED)
