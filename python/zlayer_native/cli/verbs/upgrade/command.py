"""The options of `zlayerd upgrade`, and what it prints before and after the work."""

import contextlib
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
from zlayer_native.cli.verbs.upgrade.daemons import read_servers, retried
from zlayer_native.cli.verbs.upgrade.finishing import finish_upgrade
from zlayer_native.cli.verbs.upgrade.lock import UpgradeLock
from zlayer_native.cli.verbs.upgrade.machines import (
    SSH,
    Machines,
    MachineUnavailable,
)
from zlayer_native.cli.verbs.upgrade.older_releases import refuse_older_cluster
from zlayer_native.cli.verbs.upgrade.plan import Batch
from zlayer_native.cli.verbs.upgrade.procedure import Upgrade
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.way_back import go_back, hints_after
from zlayer_native.cli.verbs.upgrade.wheel import Build, Wheel
from zlayer_native.client.generated.paths import RAFT_SNAPSHOT
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ConfigError, CoreError, ZLayerError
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
    watch: Annotated[
        str,
        options.duration(
            "How long to watch the first server and the first worker after their upgrade, and all"
            " daemons before --finish."
        ),
    ] = "30s",
    yes: options.Yes = False,
) -> None:
    """Install a wheel on all servers and workers, while their replicas keep running.

    The command checks every machine over ssh, saves a backup, and holds the feature level. Then it
    upgrades the followers, the leader and the workers. It stops as soon as an upgraded daemon
    restarts or can't start a process, or a healthy service gets worse. Workers that can't be
    reached are skipped and listed, and the exit code is then 3. A wheel that needs a newer Python
    is installed in a new environment, beside the old one.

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
    watch_secs = options.seconds(watch, "--watch")
    if watch_secs > _WAIT_SECS_MAX:
        raise typer.BadParameter("expected a duration of at most 24h", param_hint="--watch")
    if finish:
        if file is not None:
            raise typer.BadParameter("--finish is a separate step, and takes no WHEEL")
        with remote.connect() as api, (lock := UpgradeLock(api)).held(dry_run=dry_run):
            finish_upgrade(
                api, lock, wait_secs=wait_secs, watch_secs=watch_secs, dry_run=dry_run, yes=yes
            )
        return
    if file is None:
        raise typer.BadParameter("missing; name a wheel, or pass --finish", param_hint="WHEEL")
    if not backup_dir.is_dir():
        raise ConfigError(f"--backup-dir {backup_dir}: no such directory; create it first")
    wheel = Wheel.read(file)
    machines = Machines(SSH if command is None else command, wheel, wait_secs)
    kept_options = [] if command is None else ["--command", command]
    kept_options += [] if backup_dir == Path() else ["--backup-dir", str(backup_dir)]
    with contextlib.ExitStack() as stack:
        api = stack.enter_context(remote.connect())
        refuse_older_cluster(api)
        stack.enter_context((lock := UpgradeLock(api, machines)).held(dry_run=dry_run))
        run = Upgrade(api, machines, lock, wheel.build, wait_secs=wait_secs, watch_secs=watch_secs)
        batches = _prepare(run, batch_size)
        if batches:
            _show_plan(batches, wheel.build)
        has_warned = _warn(api, batches, run)
        if batches and has_warned and not (dry_run or yes) and sys.stdin.isatty():
            confirm("Continue?", refused="nothing was changed")
        if any(batch.daemons[0].role == "server" for batch in batches):
            _keep_a_way_back(api, backup_dir, dry_run=dry_run, is_going_back=run.is_going_back)
        try:
            if not dry_run:
                run.carry_out(batches)
        except ZLayerError as error:
            way_back = None if run.is_going_back else go_back(file, run.previous, kept_options)
            for hint in hints_after(error, api, way_back):
                error.add_note(f"hint: {hint}")
            raise
        finally:
            if batches and not dry_run:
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


def _warn(api: Api, batches: Sequence[Batch], run: Upgrade) -> bool:
    """Print the alarms, interruptions, breaks and skipped workers; return whether there are any."""
    alarms = retried(api.overview_cluster_health)["alarms"]
    warnings = [f"the cluster has an alarm: {alarm}" for alarm in alarms]
    voters = [server.id for server in retried(lambda: read_servers(api)) if server.is_voter]
    if batches and not voters:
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
                f"the replicas of {daemon} will restart, because the wheel can't adopt them"
            )
    warnings += run.breaks
    for warning in warnings:
        output.note(f"warning: {warning}")
    for failure in sorted(run.skipped, key=lambda failure: failure.daemon.id):
        failure.print(f"warning: {failure.daemon} will be skipped")
    return bool(warnings or run.skipped)


def _keep_a_way_back(api: Api, backup_dir: Path, *, dry_run: bool, is_going_back: bool) -> None:
    """Save a backup, and hold the feature level."""
    if dry_run:
        output.plain_line(
            f"would first save a backup in {backup_dir.absolute()}, and hold the feature level"
        )
        return
    try:
        output.plain_line(f"saved a backup as {retried(lambda: _save_backup(api, backup_dir))}")
    except ZLayerError as error:
        # The faulty version may be the cause, and the upgrade to it began with a backup.
        if not (is_going_back and retried(api.servers_feature_level)["held"]):
            error.add_note("the backup has failed, so nothing was changed")
            raise
        output.note(f"warning: going back without a new backup: {error}")
    level = retried(
        lambda: max(
            holder.servers_hold_feature_level({"held": True})["level"]
            for holder in level_holders(api)
        )
    )
    output.plain_line(f"holding feature level {level}")


def _save_backup(api: Api, folder: Path) -> Path:
    file = folder / f"before-upgrade-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.zlb"
    api.download(RAFT_SNAPSHOT, file)
    try:
        backup_frame.read_header(file)  # Verifies the checksum, whichever version wrote the file.
    except CoreError:
        file.unlink()  # A damaged file must not be taken for a backup later.
        raise
    return file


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
