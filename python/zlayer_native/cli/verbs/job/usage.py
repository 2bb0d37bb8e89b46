"""`zlayerd usage`."""

from typing import Annotated

import typer

from zlayer_native.cli import options, output, projects
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import UsageReport

app = options.new_app()


def _hours(seconds: float) -> Cell:
    """Return a cell with the time in hours. Short times get more decimals, to not show as 0."""
    return Cell(f"{seconds / 3600:.{2 if seconds >= 360 else 4}f}" if seconds else 0)


def _draw(report: UsageReport) -> None:
    items = report["items"]
    kinds = sorted({"gpu"}.union(*(item["device_seconds"] for item in items)))
    rows = [
        [
            Cell(item["project"]),
            Cell(item["owner"]),
            _hours(item["cpu_seconds"]),
            _hours(item["memory_gib_seconds"]),
            *(_hours(item["device_seconds"].get(kind, 0)) for kind in kinds),
        ]
        for item in items
    ]
    hours = (f"{unit.upper()} HOURS" for unit in ("cpu", "memory gib", *kinds))
    output.table(("PROJECT", "OWNER", *hours), rows)
    message = "reserved" if items else "no CPU, memory or device was reserved"
    output.note(f"{message} since {text.local_time(report['since_ms'])}")


@app.command()
def command(
    remote: Remote,
    since: Annotated[str, typer.Option(metavar="DURATION", help="How far to look back.")] = "7d",
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show the CPU, memory and GPU time that was reserved, by project and owner.

    The start is rounded down to the hour, and beyond two days to the day in UTC. Usage is kept for
    at least 100 days. Without a project, it covers all that the token may see. `zlayerd top` shows
    what programs really use.

    Examples:
        zlayerd usage
        zlayerd usage --since 30d --project vision -o json
    """
    seconds = options.seconds(since, "--since")
    with remote.connect(all_projects=all_projects) as api:
        since_ms = max(0, int(api.now() - seconds) * 1000)
        report = api.queue_accounting(since_ms=since_ms)
    output.show(
        output_format, report, (item["owner"] for item in report["items"]), lambda _: _draw(report)
    )
    projects.note_limit(api, all_projects, unless_named=True)
