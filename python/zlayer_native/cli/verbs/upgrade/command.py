"""The options of `zlayerd upgrade`, and what it prints before and after the work."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import DefaultTimeout
from zlayer_native.cli.output import Cell
from zlayer_native.cli.output.confirm import confirm
from zlayer_native.cli.verbs.upgrade.daemons import read_servers
from zlayer_native.cli.verbs.upgrade.finishing import finish_upgrade
from zlayer_native.cli.verbs.upgrade.machines import (
    SSH,
    MachineFailed,
    Machines,
    MachineUnavailable,
)
from zlayer_native.cli.verbs.upgrade.plan import Batch
from zlayer_native.cli.verbs.upgrade.procedure import Upgrade
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.wheel import Build, Wheel
from zlayer_native.client.generated.paths import RAFT_SNAPSHOT
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, ConfigError, CoreError, ZLayerError
from zlayer_native.model import backup_frame
from zlayer_native.system.processes import exits

app = options.new_app()

_BATCH_MAX = 100
_WAIT_SECS_MAX = 24 * 60 * 60
#: Seconds for a server to write a backup and send it.
_BACKUP_SECS = 60.0


@app.command()
def upgrade(
    remote: Annotated[Remote, DefaultTimeout(_BACKUP_SECS)],
    file: Annotated[
        Path | None, typer.Argument(metavar="[WHEEL]", help="Wheel of zlayer-native for Linux.")
    ] = None,
    finish: Annotated[
        bool,
        typer.Option("--finish", help="Release the feature level. You can't go back afterwards."),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Run the checks and show the plan; change nothing.")
    ] = False,
    command: Annotated[
        str | None,
        typer.Option(
            "--command",
            metavar="COMMAND",
            help="Use this command instead of ssh. It must run a Python script as root on the"
            " machine {host} or {name}, and print the script's output. The script is on standard"
            " input, and in the file {script}.",
        ),
    ] = None,
    batch_size: Annotated[
        int, options.number("Workers to upgrade at a time.", "--batch", min=1, max=_BATCH_MAX)
    ] = 10,
    backup_dir: Annotated[Path, options.folder("Directory for the backup.")] = Path(),
    wait: Annotated[str, options.duration("How long each step on a machine may take.")] = "5m",
    yes: options.Yes = False,
) -> None:
    """Install a wheel on all servers and workers, while their replicas keep running.

    The command checks every machine over ssh, saves a backup, and holds the feature level. Then it
    upgrades the followers, the leader and the workers, and stops at the first failure. Workers that
    can't be reached are skipped and listed, and the exit code is then 3.

    Run the command again to resume, or with the previous wheel to go back. When you are satisfied
    with the new version, run it with --finish to enable the new features.

    Examples:
        zlayerd upgrade zlayer_native-*.whl --dry-run
        zlayerd upgrade zlayer_native-*.whl --command 'ssh admin@{host} sudo python3'
        zlayerd upgrade --finish
    """
    wait_secs = options.seconds(wait, "--wait")
    if not 0 < wait_secs <= _WAIT_SECS_MAX:
        raise typer.BadParameter("expected a duration from 1s to 24h", param_hint="--wait")
    if finish:
        if file is not None:
            raise typer.BadParameter("--finish is a separate step, and takes no WHEEL")
        with remote.connect() as api:
            finish_upgrade(api, wait_secs, dry_run=dry_run)
        return
    if file is None:
        raise typer.BadParameter("missing; name a wheel, or pass --finish", param_hint="WHEEL")
    if not backup_dir.is_dir():
        raise ConfigError(f"--backup-dir {backup_dir}: no such directory; create it first")
    wheel = Wheel.read(file)
    machines = Machines(SSH if command is None else command, wheel, wait_secs)
    with remote.connect() as api:
        run = Upgrade(api, machines, wheel.build, wait_secs)
        batches = _prepare(run, batch_size)
        has_servers = any(batch.daemons[0].role == "server" for batch in batches)
        if batches:
            _show_plan(batches, wheel.build)
            if _warn(api, batches) and not (dry_run or yes) and sys.stdin.isatty():
                confirm("Continue?", refused="nothing was changed")
        if has_servers:
            _keep_a_way_back(api, backup_dir, dry_run=dry_run)
        try:
            if not dry_run:
                run.carry_out(batches)
        except ZLayerError as error:
            error.add_note(f"hint: {_how_to_continue(api, error)}")
            raise
        finally:
            for failure in sorted(run.skipped, key=lambda failure: failure.daemon.id):
                failure.print(f"skipped {failure.daemon}")
        if not (dry_run and batches):
            _show_result(api, wheel.build, len(run.skipped))
    if run.skipped:
        raise typer.Exit(exits.DEGRADED)


def _prepare(run: Upgrade, batch_size: int) -> list[Batch]:
    try:
        return run.prepare(batch_size)
    except ZLayerError as error:
        error.add_note("nothing was changed")
        if isinstance(error, MachineUnavailable):
            error.add_note(
                "hint: every server must be reachable without a password prompt, as root or with"
                " sudo; set the account in ~/.ssh/config, or pass --command. If a server is lost"
                " permanently, remove it from the cluster first"
            )
        raise


def _show_plan(batches: Sequence[Batch], target: Build) -> None:
    rows = []
    for step, batch in enumerate(batches, 1):
        for daemon in batch.daemons:
            role = "leader" if daemon.is_leader else daemon.role
            values = step, role, daemon.name or daemon.id, daemon.host, daemon.build, target
            rows.append([Cell(str(value)) for value in values])
    output.table(("STEP", "ROLE", "NAME", "HOST", "FROM", "TO"), rows)


def _warn(api: Api, batches: Sequence[Batch]) -> bool:
    """Print the cluster's alarms and the plan's interruptions; return whether there are any."""
    alarms = api.overview_cluster_health()["alarms"]
    warnings = [f"the cluster has an alarm: {alarm}" for alarm in alarms]
    voters = [server.id for server in read_servers(api) if server.is_voter]
    if not voters:
        warnings.append(
            "in mode static, changes pause while the leader restarts, and while fewer than act_with"
            " nodes are running"
        )
    for batch in batches:
        daemon = batch.daemons[0]
        if voters == [daemon.id]:
            warnings.append(
                f"{daemon} is the only voting server, so there will be a gap in the API, DNS and"
                " scheduling while it restarts"
            )
        if not batch.keeps_replicas:
            warnings.append(
                f"the replicas of {daemon} will restart, because the older guard can't adopt them"
            )
    for warning in warnings:
        output.note(f"warning: {warning}")
    return bool(warnings)


def _keep_a_way_back(api: Api, backup_dir: Path, *, dry_run: bool) -> None:
    """Save a backup, and hold the feature level."""
    if dry_run:
        output.plain_line(
            f"would first save a backup in {backup_dir.absolute()}, and hold the feature level"
        )
        return
    file = backup_dir / f"before-upgrade-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.zlb"
    try:
        api.download(RAFT_SNAPSHOT, file)
        backup_frame.read_header(file)  # Verifies the checksum, whichever version wrote the file.
    except ZLayerError as error:
        if isinstance(error, CoreError):  # A damaged file must not be taken for a backup later.
            file.unlink()
        error.add_note("the backup has failed, so nothing was changed")
        raise
    output.plain_line(f"saved a backup as {file}")
    level = max(
        holder.servers_hold_feature_level({"held": True})["level"] for holder in level_holders(api)
    )
    output.plain_line(f"holding feature level {level}")


def _how_to_continue(api: Api, error: ZLayerError) -> str:
    if isinstance(error, MachineFailed) and error.daemon.role == "server":
        try:
            api.overview_status()
        except ApiError:
            return (
                "the API is down too. Run the command again with the --addr of another server. If"
                " there is none, install the previous wheel on that machine with pip, and run"
                " `systemctl restart zlayerd` there"
            )
    return "run the same command again to resume, or run it with the previous wheel to go back"


def _show_result(api: Api, target: Build, skipped: int) -> None:
    if skipped:
        workers = f"{skipped} skipped worker{'s' * (skipped != 1)}"
        output.plain_line(f"the cluster runs {target}, except for {workers}")
        output.note("hint: run the same command again when the skipped workers are available")
    else:
        output.plain_line(f"the cluster runs {target}")
    if (levels := api.servers_feature_level())["held"]:
        output.note(
            f"feature level {levels['level']} is held; to stay with this version, run"
            " `zlayerd upgrade --finish`"
        )
