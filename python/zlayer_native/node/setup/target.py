"""What a daemon is to become: its former settings, with the options of this set-up on top."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import parse_host, split
from zlayer_native.node.config import Config, WorkerTierServer
from zlayer_native.node.config.display.plain import to_values
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.daemon.http.placement import machine_addresses
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.daemon.worker_config import WORKER_DEFAULTS
from zlayer_native.node.setup.daemon import Daemon, installed
from zlayer_native.node.setup.folders import choose_folders, is_unused
from zlayer_native.node.setup.state import State, keys_folder, read_state
from zlayer_native.node.setup.units import program, runs_replicas

CONFIGS = Path("/etc/zlayer")
SERVER_USER, REPLICA_USER = "zlayer", "zlayer-apps"
_RAFT_PORT, API_PORT = 3671, 3669


@dataclass(frozen=True, kw_only=True)
class Request:
    """The options of `zlayerd setup`.

    Attributes:
        role: `server` or `worker`.
        config: a configuration file to use.
        user: the daemon's account.
        advertise: the address at which other machines reach a server.
        servers: the worker ports of the cluster to join.
        token_file: holds the token to join with; `-` is standard input.
        changes: configuration values by dotted key.
    """

    role: str
    config: Path | None = None
    user: str | None = None
    advertise: str | None = None
    servers: Sequence[str] = ()
    token_file: Path | None = None
    changes: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Target:
    """A daemon as it will be.

    Attributes:
        daemon: as its unit will start it.
        found: its configuration.
        config_file: where that is kept.
        config_text: the new text of that file; None if the file stays as it is.
        state: the keys that it has already.
        moved_from: the data folder that a worker's files leave, if they move.
        joins_at: the Raft address of a server that has yet to join.
    """

    daemon: Daemon
    found: Resolved
    config_file: Path
    config_text: str | None
    state: State
    moved_from: Path | None
    joins_at: str | None

    @property
    def config(self) -> Config:
        """The configuration that the daemon will run with."""
        return self.found.config

    @property
    def must_join(self) -> bool:
        """Whether it needs a token."""
        is_worker = self.daemon.role == "worker"
        return not self.state.is_member and (is_worker or self.joins_at is not None)


def decide(request: Request) -> Target:
    """Work out the daemon's settings. Nothing is changed.

    Raises:
        ConfigError: the options are wrong, or contradict what this machine has.
    """
    role, before = request.role, installed(request.role)
    base, file = _base(request, before)
    changes = dict(request.changes)
    if role == "worker" and base.config_file is None and not (before or request.servers):
        raise ConfigError("a new worker needs --server HOST:3670 and --token-file FILE")
    old_dir, data_dir = choose_folders(before, base, changes)
    changes["data_dir"] = str(data_dir)
    found = base.resolve(changes)
    if found.config.cluster.is_worker_tier_worker() != (role == "worker"):
        raise ConfigError(f"{found.what}: cluster.mode and cluster.role are not those of a {role}")
    is_moved = role == "worker" and old_dir != data_dir and (old_dir / "worker").exists()
    present = base.resolve(changes | {"data_dir": str(old_dir)}) if is_moved else found
    state = read_state(role, keys_folder(present.config))
    former = _former(base)
    if state.is_member and former and (before or base.config_file):
        _check_same_mode(former.config, found.config)
    joins_at = _place_server(request, base, found, state, changes) if role == "server" else None
    user = _user(request, before, state, found.config)
    is_new = before is None and not state.is_member
    if is_new and user == "root" and runs_replicas(found.config):
        changes["services.user"] = found.config.services.user or REPLICA_USER
    found = base.resolve(changes)
    if not state.is_member:
        _check_new(before, found.config, user, is_joining=role == "worker" or bool(joins_at))
    options = [pair for pair in base.options if not _is_for_joining(role, pair[0])]
    text = None
    if not (base.config_file and former and _is_same(former, found)):
        text = _config_text(file, base.resolve(changes | _role_keys(role)), former, changes)
        keeps_raft = "cluster.peers" not in changes
        options = [pair for pair in options if pair[0] == "--raft" and keeps_raft]
        options.insert(0, ("--config", str(file)))
    daemon = replace(base, user=user, options=options, program=program(base.program))
    if before and before.is_overridden and (options != before.options or user != before.user):
        raise ConfigError(
            f"a drop-in of {daemon.unit} sets ExecStart= or User=, so a change here would have no"
            f" effect: remove those lines with `systemctl edit {daemon.unit}`"
        )
    return Target(
        daemon=daemon,
        found=found,
        config_file=file,
        config_text=text,
        state=state,
        moved_from=old_dir if is_moved else None,
        joins_at=joins_at,
    )


def _base(request: Request, before: Daemon | None) -> tuple[Daemon, Path]:
    """Return the daemon with the configuration file that it has, and where that is or will be."""
    base = before or Daemon(role=request.role)
    file = (request.config or base.config_file or CONFIGS / f"{request.role}.yaml").absolute()
    if file != base.config_file and (request.config or (before is None and file.exists())):
        others = [pair for pair in base.options if pair[0] != "--config"]
        base = replace(base, options=[("--config", str(file)), *others])
    return base, file


def _former(base: Daemon) -> Resolved | None:
    """Return the configuration without this set-up's options; None if it is not whole so."""
    with contextlib.suppress(ConfigError):
        return base.resolve()
    return None


def _is_same(former: Resolved, found: Resolved) -> bool:
    return is_chosen(former, "data_dir") and to_values(former.config) == to_values(found.config)


def _is_for_joining(role: str, option: str) -> bool:
    return option in ("--join", "--token-file") or (role, option) == ("server", "--server")


def _role_keys(role: str) -> dict[str, str]:
    """Return what `config validate` needs to know a worker's file as one."""
    return WORKER_DEFAULTS if role == "worker" else {}


def _check_same_mode(former: Config, wanted: Config) -> None:
    if former.cluster.mode != wanted.cluster.mode:
        raise ConfigError(
            f"{former.data_dir} holds a cluster of mode {former.cluster.mode}, and a set-up does"
            f' not change that to {wanted.cluster.mode}: see "The other modes" in the manual'
        )


def _check_new(before: Daemon | None, config: Config, user: str, *, is_joining: bool) -> None:
    """Check a daemon that has no keys yet."""
    if before and not is_joining and is_unused(config.data_dir):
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


def _user(request: Request, before: Daemon | None, state: State, config: Config) -> str:
    owner = state.owner
    if request.user and owner and request.user not in (owner, before and before.user):
        raise ConfigError(
            f"--user {request.user}: the daemon's files belong to {owner}; to change its account,"
            f" stop it, run `chown -R {request.user}: {config.data_dir}`, and try again"
        )
    default = "root" if runs_replicas(config) else SERVER_USER
    return request.user or (before.user if before else owner) or default


def _place_server(
    request: Request, base: Daemon, found: Resolved, state: State, changes: dict[str, Any]
) -> str | None:
    """Add a server's addresses to `changes`; return its Raft address if it has yet to join."""
    cluster, host = found.config.cluster, _host(request.advertise)
    wants_to_join = bool(request.servers or request.token_file)
    if not isinstance(cluster, WorkerTierServer):
        if wants_to_join:
            raise ConfigError(f"mode {cluster.mode} has no join: leave out --server and the token")
        if host and cluster.mode == "single-node":
            changes["advertise"] = host.strip("[]")
            if not is_chosen(found, "http", "bind"):
                changes["http.bind"] = f"[::]:{API_PORT}" if ":" in host else f"0.0.0.0:{API_PORT}"
        elif host:
            raise ConfigError(f"--advertise: mode {cluster.mode} has its address in cluster.peers")
        return None
    own: Any = state.joined or next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    is_placed = is_chosen(found, "cluster", "peers") or base.option("--raft") is not None
    is_joining = not state.is_member and (wants_to_join or base.option("--join") is not None)
    if is_joining and not (request.servers and request.token_file):
        raise ConfigError(
            "a further server needs both --server HOST:3670 and --token-file FILE, with a token"
            " from `zlayerd token create --role server`"
        )
    if host is None and not (is_placed or state.is_member):
        raise ConfigError(
            "a new server needs --advertise, the address at which other machines reach it; this"
            f" machine has {', '.join(machine_addresses()) or 'only 127.0.0.1'}"
        )
    is_there = host is None or own.raft_addr.rpartition(":")[0] == host
    if is_there and (is_placed or state.is_member):
        return own.raft_addr if is_joining else None
    if state.joined or len(cluster.peers) > 1:
        raise ConfigError(
            f"--advertise {host}: this server is at {own.raft_addr}; see \"Change a server's"
            ' address" in the manual'
        )
    raft_addr = f"{host}:{split(own.raft_addr)[1] or _RAFT_PORT}"
    changes.setdefault("cluster.worker_advertise", f"{host}:{split(cluster.worker_grpc_addr)[1]}")
    if is_joining:  # The cluster chooses its id, and the server keeps its addresses itself.
        return raft_addr
    api_addr = f"{host}:{split(own.api_addr)[1]}"
    changes |= {"cluster.mode": cluster.mode, "cluster.role": "server"}
    changes["cluster.node_id"] = cluster.node_id
    changes["cluster.peers"] = [{"id": own.id, "raft_addr": raft_addr, "api_addr": api_addr}]
    return None


def _host(advertise: str | None) -> str | None:
    if advertise is None:
        return None
    try:
        is_bare = advertise.count(":") > 1 and not advertise.startswith("[")
        return parse_host(f"[{advertise}]" if is_bare else advertise)
    except ValueError as error:
        raise ConfigError(f"--advertise {advertise!r}: {error}") from None


def _config_text(
    file: Path, found: Resolved, former: Resolved | None, changes: Mapping[str, Any]
) -> str:
    """Return a file with all values that the former file, the former unit and the options set."""
    if file.suffix not in (".yaml", ".yml"):
        raise ConfigError(f"{file}: a set-up writes only YAML; set {', '.join(changes)} there")
    before = to_values(former.config) if former else {}
    document: dict[str, Any] = {}
    for key, value in to_values(found.config).items():
        path = tuple(key.split("."))
        if former and (origin := former.origin_of(path)).kind == "env" and value != before[key]:
            raise ConfigError(f"{key} is set by {origin} in the daemon's unit: change it there")
        if found.origin_of(path).kind in ("file", "flag"):
            (document.setdefault(path[0], {}) if path[1:] else document)[path[-1]] = value
    return yaml.safe_dump(document, sort_keys=False)
