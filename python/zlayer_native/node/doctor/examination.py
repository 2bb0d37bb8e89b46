"""Finds this machine's daemons, and checks each under its own account."""

import asyncio
import contextlib
import os
import pwd
from collections.abc import Iterable, Iterator
from dataclasses import asdict
from pathlib import Path

from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.node.setup import systemctl
from zlayer_native.node.setup.daemon import Daemon, account, installed
from zlayer_native.node.setup.folders import data_dir_of, is_shared
from zlayer_native.node.setup.proxy import proxy_in, shell_proxy
from zlayer_native.node.setup.unit_text import UNIT_NAMES
from zlayer_native.node.setup.units import backup_folder, program, runs_replicas
from zlayer_native.replicas.checks.installation import check_installation, check_restart
from zlayer_native.replicas.checks.node import check_replicas, useradd
from zlayer_native.replicas.checks.subject import Check, Subject, command, failed, passed, warned
from zlayer_native.system.machine.fstab import missing_mount

_CHECK_DAEMON = "zlayer_native.node.doctor.membership:check_daemon"
#: The checks of `check_replicas` that are meaningless without a daemon.
_DAEMON_ONLY_CHECKS = ("replica-account", "hard-limits")
_ESSENTIAL_CHECKS = ("addresses", "servers", "peers", "packets", "executables")
_JOIN_AGAIN = {
    "worker": "zlayerd setup worker --token-file FILE",
    "server": "zlayerd setup server --as-new --advertise IP --server HOST:3670 --token-file FILE",
}


def examine(config: Path | None = None) -> dict[str, list[Check]]:
    """Return the checks of each daemon by its role, or those of `machine` if there is none.

    Args:
        config: the configuration of a daemon that this account starts without a unit.

    Raises:
        ConfigError: that file is invalid.
    """
    if config is not None:
        user = pwd.getpwuid(os.geteuid()).pw_name
        options = [("--config", str(config.absolute()))]
        role = _detect_role(options)
        daemon = Daemon(role=role, user=user, options=options, env=dict(os.environ))
        return {role: _check_as_daemon_user(daemon, 0)}
    if by_role := {role: checks for role in UNIT_NAMES if (checks := examine_unit(role))}:
        return by_role
    reason = "no daemon is set up here: see `zlayerd setup worker --help`, or pass --config FILE"
    checks = asyncio.run(check_replicas(Subject(role="worker", data_dir="/nonexistent")))
    checks = [check for check in checks if check["name"] not in _DAEMON_ONLY_CHECKS]
    checks += [check_installation("nobody")] if os.geteuid() == 0 else []
    return {"machine": [warned("unit", reason), *checks]}


def examine_unit(role: str) -> list[Check]:
    """Return the checks of the daemon that has this role; none if it has no unit."""
    try:
        if (daemon := installed(role)) is None:
            return []
    except ConfigError as error:
        return [failed("unit", str(error))]
    with contextlib.suppress(ConfigError):  # The check of the configuration reports it.
        if point := missing_mount(folder := data_dir_of(daemon)):
            # Other checks would give advice about the empty mount point.
            fix = f"{command('mount', point)} && systemctl restart {daemon.unit}"
            return [failed("mount", f"{folder} is on {point}, which is not mounted", fix)]
    checks = [*_unit_checks(daemon), *_check_proxy(daemon), *_check_backup_disk(daemon)]
    if not (shared := _check_shared_folder(daemon)):
        return checks
    # Replace the ordinary `data-folder` check, whose suggested `chown` would take the files away
    # from the other daemon.
    return [*(check for check in checks if check["name"] != shared["name"]), shared]


def obstacles(checks: Iterable[Check]) -> list[Check]:
    """Return the failed checks that make a running daemon unusable for the rest of the cluster."""
    return [
        check
        for check in checks
        if check["status"] == "failed" and check["name"] in _ESSENTIAL_CHECKS
    ]


def _check_proxy(daemon: Daemon) -> Iterator[Check]:
    with contextlib.suppress(ConfigError):
        # Only root can read the daemon's variables.
        if os.geteuid() != 0 or not runs_replicas(daemon.resolve().config):
            return
        if proxy_in(daemon.env):
            yield passed("proxy", "downloads go through the proxy of the unit")
        elif shell_proxy():
            reason = f"this shell has a proxy and {daemon.unit} has none, so its downloads may fail"
            yield warned("proxy", reason, command("zlayerd", "setup", daemon.role, "--proxy"))


def _check_backup_disk(daemon: Daemon) -> Iterator[Check]:
    with contextlib.suppress(ConfigError):
        if (folder := backup_folder(daemon.resolve().config)) and (point := missing_mount(folder)):
            detail = f"no backups are made: {folder} is on {point}, which is not mounted"
            yield warned("backups", detail, f"{command('mount', point)} && zlayerd setup server")


def _check_shared_folder(daemon: Daemon) -> Check | None:
    other = "worker" if daemon.role == "server" else "server"
    with contextlib.suppress(ConfigError, OSError):  # Other checks report these.
        if installed(other) and is_shared(folder := data_dir_of(daemon), other):
            detail = f"the {other} uses {folder} too, and a unit's start takes all files in it"
            return failed("data-folder", detail, "zlayerd setup worker && zlayerd setup server")
    return None


def _detect_role(options: list[tuple[str, str]]) -> str:
    """Return `worker` if the file is a complete worker's configuration, even without a mode."""
    try:
        resolved = Daemon(role="worker", options=options, env=os.environ).resolve()
    except ConfigError:
        return "server"
    return "worker" if resolved.config.cluster.is_worker_tier_worker() else "server"


def _unit_checks(daemon: Daemon) -> Iterator[Check]:
    pid = 0
    if systemctl.has_systemd():
        state = systemctl.state_of(daemon.unit)
        pid = state.pid
        yield _check_unit(daemon, state)
    try:
        uid = account(daemon.user).pw_uid
    except KeyError:
        fix = f"{command(*useradd(daemon.user))} && systemctl restart {daemon.unit}"
        yield failed("account", f"the unit's account {daemon.user} does not exist", fix)
        return
    if os.geteuid() not in (0, uid):
        yield warned("account", f"only root can run the other checks as {daemon.user}")
        if pid:
            yield check_restart(Subject(role=daemon.role, data_dir="", unit=daemon.unit, pid=pid))
        return
    if uid != os.geteuid():
        yield (installation := check_installation(daemon.user))
        if installation["status"] != "ok":
            return
    yield from _check_as_daemon_user(daemon, pid)


def _check_as_daemon_user(daemon: Daemon, pid: int) -> list[Check]:
    try:
        return list(asyncio.run(daemon.call(_CHECK_DAEMON, fields=asdict(daemon), pid=pid)))
    except ZLayerError as error:
        return [failed("account", f"the checks can't run as {daemon.user}: {error}")]


def _check_unit(daemon: Daemon, state: systemctl.UnitState) -> Check:
    unit, setup = daemon.unit, command("zlayerd", "setup", daemon.role)
    if not os.access(daemon.program[0], os.X_OK) and os.geteuid() == 0:
        return failed("unit", f"{unit} starts {daemon.program[0]}, which is gone", setup)
    if not state.is_active:
        detail = f"{unit} is {state.state}"
        if state.pid:  # It is starting or stopping, and a restart would wait as well.
            return failed("unit", f"{detail}: {state.status}" if state.status else detail)
        if last := systemctl.last_error(unit):
            detail += f"; its log says: {last}"
        if state.is_refused:  # A restart would be refused too.
            advice = f"To join again, run `{_JOIN_AGAIN[daemon.role]}` with a new token."
            if daemon.role == "worker":
                advice += " On a clone, add --name, or it may get the name of the original."
            return failed("unit", f"{detail}\n{advice}")
        return failed("unit", detail, f"systemctl enable {unit} && systemctl restart {unit}")
    if not state.is_enabled:
        detail = f"{unit} is not enabled, so it will not start at the next boot"
        return failed("unit", detail, f"systemctl enable {unit}")
    if state.needs_reload:
        return warned("unit", f"{unit} was changed, and systemd has not read it again", setup)
    if program(daemon.program) != list(daemon.program):
        return warned("unit", f"{unit} runs {daemon.program[0]}, which is not this installation")
    if "RequiresMountsFor=" not in Path(daemon.files[0]).read_text(errors="replace"):
        return warned("unit", f"{unit} does not wait for its disks at a boot", setup)
    return passed("unit", f"{unit} is enabled and runs")
