"""The checks of a machine, as `doctor`, `setup` and `node inspect` print them."""

from collections.abc import Iterable

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell
lazy from zlayer_native.client.generated.documents import NodeCheck

_STYLES = {"ok": "green", "warning": "yellow", "failed": "red"}
_WIDTHS = (0, 7, 15, 0)


def print_checks(checks: Iterable[NodeCheck]) -> None:
    """Print a line for each check, followed by the command that fixes it."""
    blank = Cell(" ")
    for check in checks:
        first, *rest = check["detail"].split("\n")
        status = Cell(check["status"], _STYLES.get(check["status"], ""))
        output.fixed([blank, status, Cell(check["name"]), Cell(first)], _WIDTHS)
        for line in [*rest, *([f"fix: {check['fix']}"] if check["fix"] else [])]:
            output.fixed([blank, blank, blank, Cell(line)], _WIDTHS)
