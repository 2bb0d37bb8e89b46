"""`zlayerd raft feature-level`: shows, holds and releases the cluster's feature level."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.http.connection import Remote

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import FeatureLevel

app = options.new_app(
    "Show, hold or release the feature level, which controls rollback after an upgrade.", group=True
)


@app.command()
def show(remote: Remote, form: options.Output = Format.TABLE) -> None:
    """Show the active feature level, and the levels that each server supports.

    Example:
        zlayerd raft feature-level show
    """
    with remote.connect() as api:
        found = api.servers_feature_level()
    _print(found, form)


@app.command()
def hold(remote: Remote, form: options.Output = Format.TABLE) -> None:
    """Hold the feature level, so that you can roll back to the previous version.

    Run this command before you upgrade the first server. `release` ends the hold; once the level
    rises, you can no longer roll back.

    Example:
        zlayerd raft feature-level hold
    """
    _set_held(True, form, remote)


@app.command()
def release(remote: Remote, form: options.Output = Format.TABLE) -> None:
    """Let the feature level rise to the highest that all servers support. It never decreases.

    Example:
        zlayerd raft feature-level release
    """
    _set_held(False, form, remote)


def _set_held(held: bool, form: Format, remote: Remote) -> None:
    with remote.connect() as api:
        found = api.servers_hold_feature_level({"held": held})
    _print(found, form)


def _print(found: FeatureLevel, form: Format) -> None:
    output.show(form, found, [found["level"]], lambda _: _draw(found))


def _draw(found: FeatureLevel) -> None:
    level, servers = found["level"], found["servers"]
    output.facts([("level", Cell(level)), ("held", Cell("yes" if found["held"] else "no"))])
    if servers:
        output.table(
            ("SERVER", "SPEAKS"),
            [[Cell(each["id"]), Cell(f"{each['min']}-{each['max']}")] for each in servers],
        )
        common = min(each["max"] for each in servers)
        behind = [str(each["id"]) for each in servers if each["max"] == common]
        if common > level and found["held"]:
            output.note(
                f"every server speaks level {common}; `zlayerd raft feature-level release` lets it"
                " rise, and versions that speak less can't be started from then on"
            )
        elif common < max(each["max"] for each in servers):
            output.note(f"level {common} is the highest of server {', '.join(behind)}")
