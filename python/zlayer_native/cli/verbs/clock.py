"""`zlayerd clock`: compares the servers' wall clocks with the cluster's time."""

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.admin.clocks import ClockReading, Clocks, read_clocks
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text

app = options.new_app()

_HEADERS = ("SERVER", "WALL CLOCK", "SKEW", "MEASURED WITHIN", "STATE")
_STYLES = {"right": "green", "wrong": "yellow", "unknown": "dim"}


@app.command()
def clock(remote: Remote, output_format: options.Output = Format.TABLE) -> None:
    """Show each server's wall clock, its offset from cluster time, and how to fix a wrong clock.

    Cluster time is the time on which a majority of the servers' clocks agree. A clock that is off
    by more than 5 seconds is reported as wrong.

    Example:
        zlayerd clock
    """
    with remote.connect() as api:
        clocks = read_clocks(api)
    output.show(
        output_format,
        clocks,
        (server["id"] for server in clocks["servers"]),
        lambda _: _print(clocks),
    )


def _print(clocks: Clocks) -> None:
    output.table(_HEADERS, [_row(server) for server in clocks["servers"]])
    output.note(f"the cluster's time is {text.local_time(clocks['time_ms'])}")
    for line in clocks["advice"]:
        output.note(line)


def signed_span(skew_ms: int) -> str:
    """Format a skew: `+` is ahead of the cluster's time."""
    return f"{'+' if skew_ms > 0 else '-' if skew_ms < 0 else ''}{text.span(abs(skew_ms))}"


def _row(server: ClockReading) -> list[Cell]:
    skew_ms = server["skew_ms"]
    return [
        Cell(server["id"]),
        Cell(text.local_time(server["wall_ms"])),
        Cell(None if skew_ms is None else signed_span(skew_ms)),
        Cell(text.span(server["rtt_ms"])),
        Cell(server["state"], _STYLES[server["state"]]),
    ]
