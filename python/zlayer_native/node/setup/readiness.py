"""Checks whether a daemon has joined its cluster, and waits until it has."""

import asyncio
import contextlib
import re
import time
from collections.abc import Callable
from pathlib import Path

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.target import ADMIN_FILE, secret_in
from zlayer_native.errors import ApiError, ConfigError, Unreachable, ZLayerError
from zlayer_native.identity.authority_files import CA_PEM
from zlayer_native.model.generated.admin import Member
from zlayer_native.model.scalars.addresses import is_wildcard, split
from zlayer_native.node.config import Config
from zlayer_native.node.serving.addresses import Addresses
from zlayer_native.node.setup import systemctl
from zlayer_native.node.setup.links import without_links
from zlayer_native.node.setup.probes import why_closed
from zlayer_native.node.setup.state import keys_folder, read_state
from zlayer_native.system.files.folders import Folder

#: A worker's status for systemd while it has a session.
_CONNECTED = re.compile(r"node \d+, connected\b")
#: Minimum and maximum seconds between polls of the daemon. The interval grows with the wait.
_POLL_MIN_SECS, _POLL_MAX_SECS = 0.25, 3.0
#: Seconds between progress messages.
_NOTE_SECS = 10.0


def local_api(config: Config) -> Api:
    """Return a client of this machine's server, with its admin secret.

    Raises:
        ApiError: the server does not listen, or the secret can't be read.
    """
    if (addresses := Addresses.read(config.data_dir)) is None:
        raise Unreachable("the server does not listen yet")
    host, port = split(addresses.api.partition("://")[2])
    url = addresses.api
    if is_wildcard(host):  # With the cluster's own certificate, loopback needs no TLS.
        url = f"https://localhost:{port}" if config.http.cert_file else f"http://127.0.0.1:{port}"
    ca = local_ca(config, url)
    return Remote(url, ca=ca, token=_admin_secret(config), ignores_project=True).connect()


def local_ca(config: Config, url: str) -> Path | None:
    """Return the file that a client of this machine's server has to trust, if it needs one."""
    is_issued = url.startswith("https:") and not config.http.cert_file
    return keys_folder(config) / CA_PEM if is_issued else None


def _admin_secret(config: Config) -> str:
    """Read the admin secret without following symlinks that the server's account owns."""
    path = config.data_dir / ADMIN_FILE
    try:
        resolved = without_links(path)
        with Folder(resolved.parent) as folder, folder.read(resolved.name) as file:
            return secret_in(file, str(path)).value
    except ConfigError as error:
        raise Unreachable(str(error)) from None
    except OSError as error:
        reason = f"the API secret can't be read: {path}: {error.strerror}"
        raise ApiError(reason, status=401, code="no_token") from None


def server_status(config: Config) -> tuple[bool, str]:
    """Return whether this machine's server has a leader and a vote, and a short description.

    Raises:
        ApiError: the API can't be queried, as with a revoked admin secret or a certificate for
            another name.
    """
    try:
        with local_api(config) as api:
            if not api.is_ready():
                return False, "it has no leader"
            state = read_state("server", keys_folder(config))
            if config.cluster.mode in ("single-node", "static"):
                return True, f"cluster {state.cluster_id}"
            members = api.get("/api/v1/raft/peers")
    except ApiError as error:
        if isinstance(error, Unreachable) or error.status >= 500:
            return False, str(error)
        raise
    if members["leader"] is None:
        return False, "it can't reach the leader"
    if state.joined is None:
        return True, f"cluster {state.cluster_id}"
    if state.joined.node_id not in (member["id"] for member in members["items"] if member["voter"]):
        return False, "it is catching up with the other servers"
    return True, f"server {state.joined.node_id} of cluster {state.cluster_id}"


def known_servers(config: Config) -> list[Member]:
    """Return the servers that this machine's server knows; none if it can't be queried."""
    with contextlib.suppress(ApiError, ConfigError), local_api(config) as api:
        return list(api.get("/api/v1/raft/peers")["items"])
    return []


def _closed_ports(config: Config) -> list[str]:
    return [
        f"the Raft port of server {member['id']}, {address}, can't be reached ({reason}): start"
        " that server, or open its firewall"
        for member in known_servers(config)
        if (address := member["raft_addr"]) and (reason := asyncio.run(why_closed(address)))
    ]


def wait_until_joined(unit: str, config: Config, secs: float, note: Callable[[str], None]) -> str:
    """Wait until a worker is connected, or a server is ready; return a line that says so.

    Raises:
        ZLayerError: the unit has stopped, or the timeout expired.
    """
    began = noted_at = time.monotonic()
    while True:
        state = systemctl.state_of(unit)
        if state.state in ("inactive", "failed"):
            error = ZLayerError(f"{unit} has ended")
            break
        if config.cluster.is_worker_tier_worker():
            if state.is_active and _CONNECTED.match(status := state.status):
                return f"the worker has joined: {status}"
            status = state.status or "it is starting"
        else:
            try:
                is_ready, status = server_status(config)
            except ApiError as refusal:
                return f"the server runs, but can't be asked whether it is ready: {refusal}"
            if is_ready:
                return f"the server is ready: {status}"
            if time.monotonic() - began > min(secs, _NOTE_SECS):
                status = "; ".join(
                    [status, *(_closed_ports(config) or filter(None, [state.status]))]
                )
        if (now := time.monotonic()) - began > secs:
            error = Unreachable(f"{unit} keeps trying, but has not joined in {secs:g} s: {status}")
            break
        if now - noted_at > _NOTE_SECS:
            noted_at = now
            note(f"waiting for {unit}: {status}")
        time.sleep(min(_POLL_MAX_SECS, _POLL_MIN_SECS + (now - began) / 10))
    for line in systemctl.last_log_lines(unit):
        error.add_note(f"  {line}")
    error.add_note("hint: `zlayerd doctor` looks for the cause")
    raise error
