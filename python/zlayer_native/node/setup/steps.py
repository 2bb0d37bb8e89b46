"""The steps of `zlayerd setup`. A step is skipped if its change is already in place.

An interrupted set-up therefore resumes where it stopped. The order makes a reboot between any two
steps safe: a unit is installed only once its daemon has its configuration and its identity.
"""

import asyncio
import contextlib
import grp
import os
import socket
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from zlayer_native.errors import ConfigError, EnrollmentError, FolderInUse, Refused, ZLayerError
from zlayer_native.node.setup import folders, joining, links, preflight, systemctl, units
from zlayer_native.node.setup.daemon import UNITS, account, installed, is_profile_loaded
from zlayer_native.node.setup.former_member_files import moves_of
from zlayer_native.node.setup.managed_file import ManagedFile
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.target import CONFIGS, Rejoin, Target, decide, proxy_file
from zlayer_native.node.setup.unit_text import GUARD_NAMES, UNIT_NAMES
from zlayer_native.node.worker.guard_folder import GuardFolder
from zlayer_native.replicas.checks.installation import check_restart
from zlayer_native.replicas.checks.node import useradd
from zlayer_native.replicas.checks.subject import Subject
from zlayer_native.replicas.guard import end_guard, socket_path
from zlayer_native.replicas.network.places import Places
from zlayer_native.system.files import presence
from zlayer_native.system.files.private_files import write_private
from zlayer_native.system.machine.fstab import missing_mount
lazy from zlayer_native.replicas.network.hub import remove_network

#: The join token for workers that the set-up of a first server writes.
JOIN_TOKEN = CONFIGS / "join.token"
_PROFILES = Path("/etc/apparmor.d")
_JOIN = "join the cluster"


@dataclass(frozen=True)
class Step:
    """One change to the machine.

    Attributes:
        text: what it does, as an imperative.
        run: performs the change.
        difference: diff of the file that it writes or deletes.
        question: must be confirmed before the first step runs; empty if there is none.
        undo: reverts the change if the cluster refuses the token.
    """

    text: str
    run: Callable[[], object]
    difference: str = ""
    question: str = ""
    undo: Callable[[], object] | None = None


def carry_out(steps: Sequence[Step], announce: Callable[[str], None]) -> None:
    """Run the steps. A token that the cluster refuses leaves the machine as it was.

    Raises:
        ZLayerError: a step has failed.
    """
    for index, step in enumerate(steps):
        announce(step.text)
        try:
            step.run()
        except OSError as error:
            raise ZLayerError(f"could not {step.text}: {error}") from error
        except ZLayerError as error:
            is_refusal = isinstance(error, EnrollmentError | Refused | ConfigError)
            if step.text != _JOIN or not is_refusal or getattr(error, "retryable", False):
                error.add_note("hint: once that is mended, the same command goes on from here")
                raise
            for undo in filter(None, (done.undo for done in reversed(steps[:index]))):
                with contextlib.suppress(ZLayerError, OSError):
                    undo()
            error.add_note("the accounts, folders and files are as they were before")
            raise


def plan_setup(request: Request, target: Target) -> list[Step]:
    """Check the machine, and return the steps that lead to the target. Nothing is changed.

    Raises:
        ZLayerError: the daemon can't be set up as requested.
    """
    daemon = target.daemon
    state = systemctl.state_of(daemon.unit)
    is_running = state.state not in ("inactive", "failed")
    unit_files = list(_unit_files(target))
    line = preflight.check(request, target, is_running=is_running)
    # One process at a time may use an identity.
    is_stopped = bool(line and daemon.files)
    new_folders = list(_folder_steps(target))
    steps = [*account_steps(_account_names(target)), *new_folders, *_move_steps(target)]
    steps += _stop_to_join(target, state) if is_stopped else []
    steps += _set_aside(target)
    config = list(_proxy_steps(target))
    if target.config_text is not None:
        file = ManagedFile.read(target.config_file)
        config.append(replace(_write_step(file, target.config_text), undo=file.restore))
    steps += config
    if line is not None:
        steps.append(_join_step(target, line, request.servers))
    written = [_write_step(file, text) for file, text in unit_files if not file.is_based_on(text)]
    steps += written
    name = _profile_name(daemon.role)
    if units.needs_profile(target.config, daemon.user) and not is_profile_loaded(name):
        load = partial(systemctl.run, "apparmor_parser", "--replace", str(_PROFILES / name))
        steps.append(Step(f"load the AppArmor profile {name}", load))
    guard = GUARD_NAMES[daemon.role] if units.runs_replicas(target.config) else None
    states = {daemon.unit: state} | ({guard: systemctl.state_of(guard)} if guard else {})
    if written or any(state.needs_reload for state in states.values()):
        steps.append(Step("reload systemd", partial(systemctl.run, "systemctl", "daemon-reload")))
    is_moved = target.moved_from is not None
    for unit, unit_state in states.items():
        has_new_mount = any(unit in step.text and ".mount" in step.difference for step in written)
        is_disabled = is_moved or (is_stopped and target.must_join and unit == daemon.unit)
        if is_disabled or has_new_mount or not unit_state.is_enabled:
            steps.append(_systemctl_step("enable", unit))
    subject = Subject(
        role=daemon.role,
        data_dir=str(target.config.data_dir),
        runs_replicas=guard is not None,
        pid=state.pid,
        files=(str(target.config_file), *daemon.files),
    )
    # A unit can write only to the folders that existed when it started.
    is_changed = config or line or new_folders or any(daemon.unit in step.text for step in written)
    if is_moved or is_stopped or not is_running:
        steps.append(_systemctl_step("start", daemon.unit))
    elif is_changed or not state.is_active or check_restart(subject)["status"] != "ok":
        steps.append(_systemctl_step("restart", daemon.unit))
    elif guard and not _is_listening(subject.guard_folder):
        steps.append(_systemctl_step("start", guard))
    return steps


def plan_record(role: str) -> list[Step]:
    """Return the step that pins a daemon and its guard to the cluster that it just joined."""
    target = decide(Request(role=role))
    *others, with_id = _unit_files(target)
    if target.config_text is not None:
        with_id = ManagedFile.read(target.config_file), target.config_text
    files = [with_id, *((file, text) for file, text in others if file.path.parent == UNITS)]
    files = [(file, text) for file, text in files if not (file.is_edited or file.is_based_on(text))]
    if not files:
        return []

    def record() -> None:
        for file, text in files:
            before = file.path.stat()
            file.write(text)
            # The running daemon is in that cluster, so `check_restart` has no change to report.
            os.utime(links.without_links(file.path), ns=(before.st_atime_ns, before.st_mtime_ns))
        if any(file.path.parent == UNITS for file, _ in files):
            systemctl.run("systemctl", "daemon-reload")

    return [Step(f"record the cluster's id in {files[0][0].path}", record)]


def _join_step(target: Target, line: str, servers: Sequence[str]) -> Step:
    daemon = target.daemon
    raft = [("--raft", target.joins_at)] if target.joins_at else []
    run = partial(joining.join, replace(daemon, options=[*daemon.options, *raft]), line, servers)
    if not target.must_join:
        return Step("renew the expired certificate", run)
    question = (
        f"{target.state.folder} has lost its identity in cluster {target.lost_cluster}. If its disk"
        f" is only missing, mount that instead. Join as a new {daemon.role}?"
    )
    return Step(_JOIN, run, question=question if target.lost_cluster else "")


def _stop_to_join(target: Target, state: systemctl.UnitState) -> Iterator[Step]:
    unit = target.daemon.unit
    for present in _present_units(target.daemon.role) if target.must_join else [unit]:
        was_active = present == unit and state.is_active
        yield replace(
            _systemctl_step("stop", present),
            undo=_systemctl_step("start", unit).run if was_active else None,
        )
    if target.must_join and state.is_enabled:  # At a boot, an empty server would found a cluster.
        yield replace(_systemctl_step("disable", unit), undo=_systemctl_step("enable", unit).run)


def _set_aside(target: Target) -> Iterator[Step]:
    role, data_dir = target.daemon.role, target.config.data_dir
    volumes = " Its volumes stay, and can be adopted."
    if target.rejoin is Rejoin.EMPTY:
        volumes = " That includes its volumes, which the new node will not have."
        if role == "worker":  # A daemon that has crashed has left them running.
            guard = GuardFolder(data_dir).path
            yield Step("stop the former node's replicas", lambda: asyncio.run(end_guard(guard)))
    for move in moves_of(target):
        folder = move.place.parent
        question = f"Join as a new {role}? All in {folder} is kept in {move.place.name} there."
        question += volumes if role == "worker" else ""
        text = f"move the files of {folder} to {move.place}"
        yield Step(text, move.run, question=question, undo=move.undo)


def _proxy_steps(target: Target) -> Iterator[Step]:
    """Yield the step for the proxy file. It may hold a password, so no diff is shown."""
    file = ManagedFile.read(proxy_file(target.daemon.role))
    text = target.proxy_text
    if text is None or text == (file.text or ""):
        return

    def write(content: str | None) -> None:
        if content:
            links.make_public_folder(file.path.parent)
            write_private(file.path, content.encode())
        else:
            file.path.unlink(missing_ok=True)

    what = f"copy this shell's proxy to {file.path}" if text else f"delete {file.path}"
    yield Step(what, partial(write, text), undo=partial(write, file.text))


def plan_removal(role: str) -> list[Step]:
    """Return the steps that remove a daemon's units. Its data, configuration and accounts stay."""
    present = _present_units(role)
    steps = [*_stop_steps(present), *_remove_networks(role)]
    if (profile := ManagedFile.read(_PROFILES / _profile_name(role))).text is not None:
        if is_profile_loaded(profile.path.name):
            unload = partial(systemctl.run, "apparmor_parser", "--remove", str(profile.path))
            steps.append(Step(f"unload the AppArmor profile {profile.path.name}", unload))
        steps.append(_delete_step(profile))
    steps += [_delete_step(ManagedFile.read(UNITS / unit)) for unit in reversed(present)]
    if present:
        steps.append(Step("reload systemd", partial(systemctl.run, "systemctl", "daemon-reload")))
    if role == "server" and presence.exists(JOIN_TOKEN):
        steps.append(Step(f"delete {JOIN_TOKEN}", JOIN_TOKEN.unlink))
    return steps


def _remove_networks(role: str) -> Iterator[Step]:
    """Yield the step that removes private networks, which a crashed daemon leaves behind."""
    try:
        if (daemon := installed(role)) is None:
            return
        guard_folder = Subject(role=role, data_dir=str(folders.data_dir_of(daemon))).guard_folder
    except ConfigError, OSError:  # The units of a broken daemon can still be removed.
        return

    def remove() -> None:
        if not _is_listening(guard_folder):  # A guard outside the units still has replicas.
            remove_network(guard_folder)

    if presence.exists(Places(guard_folder).folder):
        yield Step("remove the links and rules of private networks", remove)


def _profile_name(role: str) -> str:
    return UNIT_NAMES[role].removesuffix(".service")


def _unit_files(target: Target) -> Iterator[tuple[ManagedFile, str]]:
    daemon, name = target.daemon, _profile_name(target.daemon.role)
    has_profile = units.needs_profile(target.config, daemon.user)
    unit = units.build_unit(
        daemon.role,
        target.found,
        target.config.data_dir,
        command=[*daemon.program, daemon.role, *(word for pair in daemon.options for word in pair)],
        user=daemon.user,
        profile=name if has_profile else None,
        variable_lines=daemon.variable_lines,
        # A worker joins before its first start, but a first server makes its keys then.
        identity=target.state.folder if daemon.role == "worker" or target.state.is_member else None,
    )
    if has_profile:
        yield ManagedFile.read(_PROFILES / name), units.PROFILE.format(name=name)
    if unit.stop_secs is not None:
        yield ManagedFile.read(UNITS / GUARD_NAMES[daemon.role]), units.guard_text(unit)
    yield ManagedFile.read(UNITS / daemon.unit), unit.text()


def _write_step(file: ManagedFile, text: str) -> Step:
    question = f"Replace {file.path}? A copy of it is kept." if file.is_edited else ""
    return Step(f"write {file.path}", partial(file.write, text), file.difference(text), question)


def _delete_step(file: ManagedFile) -> Step:
    question = f"Delete {file.path}? A copy of it is kept." if file.is_edited else ""
    return Step(f"delete {file.path}", file.remove, file.difference(""), question)


def _systemctl_step(verb: str, unit: str) -> Step:
    def run() -> None:
        try:
            systemctl.run("systemctl", verb, unit)
        except ZLayerError as error:
            for line in systemctl.last_log_lines(unit):
                error.add_note(f"  {line}")
            raise

    return Step(f"{verb} {unit}", run)


def _stop_steps(present: Sequence[str]) -> list[Step]:
    """Return the steps that stop the units, the daemon first so that its replicas can move."""
    return [_systemctl_step(verb, unit) for unit in present for verb in ("stop", "disable")]


def _account_names(target: Target) -> list[str]:
    config = target.config
    replica_user = config.services.user if units.runs_replicas(config) else None
    return [*dict.fromkeys(filter(None, (target.daemon.user, replica_user)))]


def account_steps(names: Sequence[str]) -> Iterator[Step]:
    """Yield the steps that create those of the accounts that do not exist."""
    for name in names:
        try:
            account(name)
        except KeyError:
            words = useradd(name)
            has_group = any(group.gr_name == name for group in grp.getgrall())
            words[1:1] = ["--gid", name] if has_group else ["--user-group"]
            undo = partial(systemctl.run, "userdel", "--", name)
            yield Step(f"create the account {name}", partial(systemctl.run, *words), undo=undo)


def _folder_steps(target: Target) -> Iterator[Step]:
    data_dir, user = target.config.data_dir, target.daemon.user
    keys = [] if target.state.is_member else [target.state.folder]
    wanted = [data_dir, *(key for key in keys if not key.is_relative_to(data_dir))]
    if (backups := units.backup_folder(target.config)) and not missing_mount(backups):
        wanted.append(backups)
    for folder in wanted:
        make = partial(folders.make_folder, folder, user)
        if not presence.exists(folder):
            # Never delete a folder that a move has filled.
            undo = None if target.moved_from else partial(links.delete, folder)
            yield Step(f"create {folder}", make, undo=undo)
        elif folders.is_unused(folder) and not _is_owner(user, folder):
            yield Step(f"give {folder} to {user}", make)


def _is_owner(user: str, folder: Path) -> bool:
    with contextlib.suppress(KeyError):
        return folder.stat().st_uid == account(user).pw_uid
    return False


def _move_steps(target: Target) -> Iterator[Step]:
    if (old := target.moved_from) is None:
        return
    new = target.config.data_dir

    def move() -> None:
        if _is_listening(old / "worker" / "services"):
            raise FolderInUse(f"replicas still run in {old}: start the worker, and stop it again")
        folders.move_worker(old, new, target.daemon.user)

    yield from _stop_steps(_present_units("worker"))
    question = f"Move the worker's files from {old} to {new}? Its replicas stop for that."
    yield Step(f"move {old / 'worker'} to {new / 'worker'}", move, question=question)


def _present_units(role: str) -> list[str]:
    return [unit for unit in (UNIT_NAMES[role], GUARD_NAMES[role]) if presence.exists(UNITS / unit)]


def _is_listening(guard_folder: Path) -> bool:
    with (
        contextlib.suppress(OSError),
        socket_path(guard_folder) as path,
        socket.socket(socket.AF_UNIX) as guard,
    ):
        guard.connect(str(path))
        return True
    return False
