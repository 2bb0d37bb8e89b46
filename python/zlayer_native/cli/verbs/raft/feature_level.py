"""`zlayerd raft feature-level`: shows, holds and releases the cluster's feature level."""

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.http.connection import Remote
lazy from zlayer_native.client.generated.documents import FeatureLevel

app = options.new_app(
    "Show, hold or release the feature level, which controls rollback after an upgrade.", group=True
)


@app.command()
def show(remote: Remote, output_format: options.Output = Format.TABLE) -> None:
    """Show the active feature level, and the levels that each server supports.

    Example:
        zlayerd raft feature-level show
    """
    with remote.connect() as api:
        levels = api.servers_feature_level()
    _print(levels, output_format)


@app.command()
def hold(remote: Remote, output_format: options.Output = Format.TABLE) -> None:
    """Hold the feature level, so that you can roll back to the previous version.

    Run this command before you upgrade the first server. `release` ends the hold; once the level
    rises, you can no longer roll back.

    Example:
        zlayerd raft feature-level hold
    """
    _set_held(True, output_format, remote)


@app.command()
def release(remote: Remote, output_format: options.Output = Format.TABLE) -> None:
    """Let the feature level rise to the highest that all servers support. It never decreases.

    Example:
        zlayerd raft feature-level release
    """
    _set_held(False, output_format, remote)


def _set_held(held: bool, output_format: Format, remote: Remote) -> None:
    with remote.connect() as api:
        levels = api.servers_hold_feature_level({"held": held})
    _print(levels, output_format)


def _print(levels: FeatureLevel, output_format: Format) -> None:
    output.show(output_format, levels, [levels["level"]], lambda _: _draw(levels))


def _draw(levels: FeatureLevel) -> None:
    level, servers = levels["level"], levels["servers"]
    output.facts([("level", Cell(level)), ("held", Cell("yes" if levels["held"] else "no"))])
    if servers:
        output.table(
            ("SERVER", "SPEAKS"),
            [[Cell(server["id"]), Cell(f"{server['min']}-{server['max']}")] for server in servers],
        )
        common = min(server["max"] for server in servers)
        behind = [str(server["id"]) for server in servers if server["max"] == common]
        if common > level and levels["held"]:
            output.note(
                f"every server speaks level {common}; `zlayerd raft feature-level release` lets it"
                " rise, and versions that speak less can't be started from then on"
            )
        elif common < max(server["max"] for server in servers):
            output.note(f"level {common} is the highest of server {', '.join(behind)}")
