"""The desired state of a daemon: its former settings, overridden by this set-up's options."""

import contextlib
import enum
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml

from zlayer_native.errors import ConfigError
from zlayer_native.node.config import Config, RaftPeer, WorkerTierServer
from zlayer_native.node.config.backups import DEFAULT_EVERY_SECS, DEFAULT_KEEP
from zlayer_native.node.config.display.plain import to_values
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.daemon.worker_config import WORKER_DEFAULTS
from zlayer_native.node.setup.daemon import Daemon, installed
from zlayer_native.node.setup.folders import BACKUPS_DIR, choose_folders, is_unused
from zlayer_native.node.setup.managed_file import ManagedFile
from zlayer_native.node.setup.proxy import proxy_text
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.server_addresses import own_peer, place_server
from zlayer_native.node.setup.state import State, keys_folder, read_state
from zlayer_native.node.setup.units import backup_folder, program, runs_replicas
from zlayer_native.system.files import presence
from zlayer_native.system.files.modes import chown_command
from zlayer_native.system.machine.fstab import missing_mount
from zlayer_native.system.network.own_addresses import is_own

CONFIGS = Path("/etc/zlayer")
SERVER_USER, REPLICA_USER = "zlayer", "zlayer-apps"
#: The configuration keys that define a server's cluster membership.
_MEMBERSHIP = ("cluster.mode", "cluster.role", "cluster.node_id", "cluster.peers")


class Rejoin(enum.Enum):
    """Whether a machine keeps its volumes when it rejoins the cluster under a new identity."""

    #: Keep the volumes: the former node was removed, so they may be the only copies.
    WITH_VOLUMES = enum.auto()
    #: Set all data aside: it belongs to another member, which may still be running.
    EMPTY = enum.auto()


@dataclass(frozen=True, kw_only=True)
class Target:
    """A daemon as it will be after the set-up.

    Attributes:
        daemon: the daemon as its unit will start it.
        found: its configuration.
        config_file: path of the configuration file.
        config_text: the new text of that file; None if the file stays as it is.
        state: the keys that it has already.
        moved_from: the data folder that a worker's files leave, if they move.
        joins_at: the Raft address of a server that has yet to join.
        rejoin: how it joins anew, if it gives up its identity.
        lost_cluster: the cluster that its configuration names, if its folder has no identity.
        proxy_text: the new text of `proxy_file`; empty to delete it, None if it stays as it is.
    """

    daemon: Daemon
    found: Resolved
    config_file: Path
    config_text: str | None
    state: State
    moved_from: Path | None
    joins_at: str | None
    rejoin: Rejoin | None
    lost_cluster: str | None
    proxy_text: str | None

    @property
    def config(self) -> Config:
        """The configuration that the daemon will run with."""
        return self.found.config

    @property
    def must_join(self) -> bool:
        """Whether the daemon still has to join a cluster, and so needs a token."""
        is_worker = self.daemon.role == "worker"
        return not self.state.is_member and (is_worker or self.joins_at is not None)


def proxy_file(role: str) -> Path:
    """Return the file with the variables of a daemon's proxy."""
    return CONFIGS / f"{role}-proxy.env"


def decide(request: Request, rejoin: Rejoin | None = None) -> Target:
    """Work out the daemon's settings. Nothing is changed.

    Raises:
        ConfigError: the options are wrong, or contradict what this machine has.
    """
    role = request.role
    before = installed(role)
    base, file = _base_daemon(request, before)
    changes = dict(request.changes)
    if role == "worker" and base.config_file is None and not (before or request.servers):
        raise ConfigError("a new worker needs --server HOST:3670 and --token-file FILE")
    old_dir, data_dir = choose_folders(before, base, changes)
    if point := missing_mount(data_dir):
        raise ConfigError(f"{data_dir} is on {point}, which is not mounted: run `mount {point}`")
    changes["data_dir"] = str(data_dir)
    resolved = base.resolve(changes)
    if resolved.config.cluster.is_worker_tier_worker() != (role == "worker"):
        raise ConfigError(
            f"{resolved.what}: cluster.mode and cluster.role are not those of a {role}"
        )
    is_moved = role == "worker" and old_dir != data_dir and presence.exists(old_dir / "worker")
    present = base.resolve(changes | {"data_dir": str(old_dir)}) if is_moved else resolved
    state = read_state(role, keys_folder(present.config))
    former = _former_config(base)
    if state.is_member and former and (before or base.config_file):
        _check_same_mode(former.config, resolved.config)
    user = _choose_user(request, before, state, resolved.config)
    is_new = before is None and not state.is_member
    lost_cluster = None if state.is_member else resolved.config.cluster_id
    former_peer = _former_peer(base, former, state)
    if rejoin:
        _check_rejoin(request, resolved.config, is_moved=is_moved)
        state = State(folder=state.folder)
    if not state.is_member and (stale := _stale_keys(request, resolved, bool(before or rejoin))):
        base, changes = _drop_stale_keys(stale, base, resolved)
        resolved = base.resolve(changes)
    joins_at = None
    if role == "server":
        addresses, joins_at = place_server(request, base, resolved, state, former_peer)
        changes |= addresses
        changes |= {} if presence.exists(file) else _default_backups(resolved)
    if is_new and user == "root" and runs_replicas(resolved.config):
        changes["services.user"] = resolved.config.services.user or REPLICA_USER
    resolved = base.resolve(changes)
    if not state.is_member:
        is_joining = role == "worker" or bool(joins_at)
        _check_new(before, resolved.config, user, is_joining=is_joining, is_lost=bool(lost_cluster))
    options = [pair for pair in base.options if not _is_for_joining(role, pair[0])]
    text = None
    keeps_file = bool(base.config_file and former and _is_config_unchanged(former, resolved))
    if _can_record_cluster(role, resolved.config, state):
        changes["cluster_id"] = state.cluster_id
        if not (keeps_file and ManagedFile.read(file).is_edited):
            keeps_file = False
        elif not base.is_overridden:  # The operator's own file keeps its comments and its format.
            options.append(("--set", f"cluster_id={state.cluster_id}"))
    if not keeps_file:
        text = _config_text(file, base.resolve(changes | _role_keys(role)), former, changes)
        keeps_raft = "cluster.peers" not in changes
        options = [pair for pair in options if pair[0] == "--raft" and keeps_raft]
        options.insert(0, ("--config", str(file)))
    daemon = replace(base, user=user, options=options, program=program(base.program))
    proxy = proxy_text(request.proxy, is_new=is_new and runs_replicas(resolved.config))
    daemon = _with_proxy(daemon, proxy)
    if before and before.is_overridden and (options != before.options or user != before.user):
        raise ConfigError(
            f"a drop-in of {daemon.unit} sets ExecStart= or User=, so a change here would have no"
            f" effect: remove those lines with `systemctl edit {daemon.unit}`"
        )
    return Target(
        daemon=daemon,
        found=resolved,
        config_file=file,
        config_text=text,
        state=state,
        moved_from=old_dir if is_moved else None,
        joins_at=joins_at,
        rejoin=rejoin,
        lost_cluster=lost_cluster,
        proxy_text=proxy,
    )


def _default_backups(resolved: Resolved) -> dict[str, Any]:
    """Return the keys of the block `backups` that a new configuration file still lacks."""
    defaults = {"every": DEFAULT_EVERY_SECS, "keep": DEFAULT_KEEP, "dir": str(BACKUPS_DIR)}
    unset = (key for key, value in resolved.config.backups if value is None)
    return {f"backups.{key}": defaults[key] for key in unset}


def _former_peer(base: Daemon, former: Resolved | None, state: State) -> RaftPeer | None:
    if former and (state.joined or base.option("--raft") or is_chosen(former, "cluster", "peers")):
        return own_peer(former, state)
    return None


def _check_rejoin(request: Request, config: Config, *, is_moved: bool) -> None:
    if is_moved:
        raise ConfigError("a worker can't move its files and become a new node in one set-up")
    if config.advertise and "advertise" not in request.changes and not is_own(config.advertise):
        raise ConfigError(
            f"the former node advertised {config.advertise}, which is no address of this machine:"
            " pass --advertise for the new one"
        )


def _stale_keys(request: Request, resolved: Resolved, was_member: bool) -> set[str]:
    """Return the keys that describe a former membership, for a daemon that has none now."""
    stale = {"cluster_id"} if resolved.config.cluster_id else set()
    cluster = resolved.config.cluster
    is_joining = isinstance(cluster, WorkerTierServer) and request.token_file is not None
    is_given = request.config or {"cluster.node_id", "cluster.peers"} & request.changes.keys()
    is_former = was_member or stale or len(getattr(cluster, "peers", ())) == 1
    if is_joining and is_chosen(resolved, "cluster", "peers") and is_former and not is_given:
        stale.update(_MEMBERSHIP)
    return stale


def _drop_stale_keys(
    stale: set[str], base: Daemon, resolved: Resolved
) -> tuple[Daemon, dict[str, Any]]:
    """Return a daemon and the changes that reproduce this configuration without `stale`."""
    values = {key: value for key, value in _explicit_values(resolved).items() if key not in stale}
    if stale == {"cluster_id"} and resolved.origin_of(("cluster_id",)).kind == "flag":
        options = [pair for pair in base.options if not pair[1].startswith("cluster_id=")]
        return replace(base, options=options), values
    env = {name: value for name, value in base.env.items() if name != "ZLAYER_CONFIG"}
    options = [pair for pair in base.options if pair[0] == "--raft" and stale == {"cluster_id"}]
    return replace(base, options=options, env=env), values


def _can_record_cluster(role: str, config: Config, state: State) -> bool:
    """Whether `cluster_id` is unset, and the daemon has all the data that it would require."""
    has_started = role == "worker" or any(config.data_dir.glob("control/*"))
    return bool(state.is_member and state.cluster_id and has_started and not config.cluster_id)


def _with_proxy(daemon: Daemon, text: str | None) -> Daemon:
    file = proxy_file(daemon.role)
    setting = f"EnvironmentFile=-{file}"
    lines = [line for line in daemon.variable_lines if line != setting]
    has_proxy = presence.exists(file) if text is None else bool(text)
    return replace(daemon, variable_lines=[*lines, setting] if has_proxy else lines)


def _base_daemon(request: Request, before: Daemon | None) -> tuple[Daemon, Path]:
    """Return the daemon's settings before any changes, and the path of its configuration file."""
    base = before or Daemon(role=request.role)
    file = (request.config or base.config_file or CONFIGS / f"{request.role}.yaml").absolute()
    if file != base.config_file and (request.config or (before is None and presence.exists(file))):
        others = [pair for pair in base.options if pair[0] != "--config"]
        base = replace(base, options=[("--config", str(file)), *others])
    return base, file


def _former_config(base: Daemon) -> Resolved | None:
    """Return the configuration without this set-up's options; None if it is invalid then."""
    with contextlib.suppress(ConfigError):
        return base.resolve()
    return None


def _is_config_unchanged(former: Resolved, resolved: Resolved) -> bool:
    before, after = to_values(former.config), to_values(resolved.config)
    if former.origin_of(("cluster_id",)).kind == "flag":  # It is in the unit, not in the file.
        before["cluster_id"] = after["cluster_id"]
    return is_chosen(former, "data_dir") and before == after


def _is_for_joining(role: str, option: str) -> bool:
    return option in ("--join", "--token-file") or (role, option) == ("server", "--server")


def _role_keys(role: str) -> dict[str, str]:
    """Return the keys by which `config validate` recognizes a worker's file."""
    return WORKER_DEFAULTS if role == "worker" else {}


def _check_same_mode(former: Config, wanted: Config) -> None:
    if former.cluster.mode != wanted.cluster.mode:
        raise ConfigError(
            f"{former.data_dir} holds a cluster of mode {former.cluster.mode}, and a set-up does"
            f' not change that to {wanted.cluster.mode}: see "The other modes" in the manual'
        )


def _check_new(
    before: Daemon | None, config: Config, user: str, *, is_joining: bool, is_lost: bool
) -> None:
    """Check a daemon that has no keys yet."""
    if before and not is_joining and (is_lost or is_unused(config.data_dir)):
        raise ConfigError(
            f"{before.unit} is installed, but its folder {config.data_dir} is missing or empty:"
            " mount or restore that."
            " To begin a new cluster, run `zlayerd setup server --remove` first"
        )
    if config.cluster.is_worker_tier_worker() and runs_replicas(config):
        server = installed("server")
        if server and server.user == (config.services.user or user):
            raise ConfigError(
                f"replicas would run as {server.user}, and could read the keys of this machine's"
                " server: name another account, such as --user zlayer-apps"
            )


def _choose_user(request: Request, before: Daemon | None, state: State, config: Config) -> str:
    owner = state.owner
    if request.user and owner and request.user not in (owner, before and before.user):
        backups = backup_folder(config)
        # Any other folder of backups may be shared with other accounts.
        owned = [config.data_dir, *([BACKUPS_DIR] if backups == BACKUPS_DIR else [])]
        chown = shlex.join(chown_command(f"{request.user}:", owned))
        raise ConfigError(
            f"--user {request.user}: the daemon's files belong to {owner}; to change its account,"
            f" stop it, run `{chown}`, and try again"
        )
    default = "root" if runs_replicas(config) else SERVER_USER
    return request.user or (before.user if before else owner) or default


def _explicit_values(resolved: Resolved) -> dict[str, Any]:
    """Return the values that a file or an option has set, by dotted key."""
    return {
        key: value
        for key, value in to_values(resolved.config).items()
        if resolved.origin_of(tuple(key.split("."))).kind in ("file", "flag")
    }


def _config_text(
    file: Path, resolved: Resolved, former: Resolved | None, changes: Mapping[str, Any]
) -> str:
    """Return a file with all values that the former file, the former unit and the options set."""
    if file.suffix not in (".yaml", ".yml"):
        raise ConfigError(f"{file}: a set-up writes only YAML; set {', '.join(changes)} there")
    before = to_values(former.config) if former else {}
    document: dict[str, Any] = {}
    for key, value in to_values(resolved.config).items():
        path = tuple(key.split("."))
        if former and (origin := former.origin_of(path)).kind == "env" and value != before[key]:
            raise ConfigError(f"{key} is set by {origin} in the daemon's unit: change it there")
    for key, value in _explicit_values(resolved).items():
        block, _, name = key.rpartition(".")
        (document.setdefault(block, {}) if block else document)[name] = value
    return yaml.safe_dump(document, sort_keys=False)
