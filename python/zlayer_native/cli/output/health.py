"""Cells that show the core's verdicts."""

from zlayer_native.cli.output import Cell
from zlayer_native.model.text import suggested
from zlayer_native.model.views.verdicts import Assessed, verdict_of, verdict_text

_STYLES = {"ok": "green", "updating": "cyan", "stopped": "dim", "down": "red", "failed": "red"}


def health_cell(judged: Assessed) -> Cell:
    """Make the cell of the health of a service, job, run, node or server."""
    health = verdict_of(judged)["health"]
    return Cell(health, _STYLES.get(health, "yellow"))


def verdict_cell(judged: Assessed) -> Cell:
    """Make a table cell that shows a verdict: the health and its reason."""
    return Cell(suggested.completed(verdict_text(verdict_of(judged))), health_cell(judged).style)


def reason_cell(judged: Assessed) -> Cell:
    """Make a table cell that shows a verdict's reason."""
    return advice_cell(verdict_of(judged)["reason"])


def advice_cell(message: object, style: str = "") -> Cell:
    """Make the cell of a server's message, which may suggest commands."""
    return Cell(suggested.completed(str(message)) if message else None, style)
