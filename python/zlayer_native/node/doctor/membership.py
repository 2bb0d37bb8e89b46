"""The checks that need a daemon's configuration and keys. They run as the daemon's account."""

import asyncio
import contextlib
from collections.abc import Iterator
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from cryptography import x509

from zlayer_native.enrollment.dial import Trust
from zlayer_native.enrollment.retry import ClockSkew
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.errors import ApiError, ConfigError, IdentityError
from zlayer_native.identity.authority_files import CA_PEM
from zlayer_native.identity.store import IdentityStore
from zlayer_native.node.config import Config, Raft, WorkerTierWorker
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.daemon.start_checks import check_start
from zlayer_native.node.doctor.network import (
    advice_for_worker,
    check_addresses,
    check_packets,
    check_peers,
    has_no_address,
)
from zlayer_native.node.setup.daemon import Daemon
from zlayer_native.node.setup.joining import probe_servers
from zlayer_native.node.setup.probes import why_closed
from zlayer_native.node.setup.readiness import known_servers, local_api, server_status
from zlayer_native.node.setup.server_addresses import own_peer
from zlayer_native.node.setup.state import keys_folder, read_state
from zlayer_native.node.setup.units import runs_replicas
from zlayer_native.replicas.checks.node import check_node
from zlayer_native.replicas.checks.subject import Check, Subject, failed, passed, warned
from zlayer_native.system.files import private_files as files

#: Clock skew in milliseconds above which a server's clock is wrong, as in `zlayerd clock`.
_SKEW_MS = 5000
_WORKER_RENEWS = (
    "a start renews it within cluster.renewal_grace; after that, run `zlayerd setup worker"
    " --token-file FILE` with a new token"
)
_SET_CLOCK = "timedatectl set-ntp true"


async def check_daemon(fields: dict[str, Any], pid: int) -> list[Check]:
    """Run the checks of the `Daemon` with these fields, whose process is `pid` or 0."""
    daemon = Daemon(**fields)
    try:
        resolved = daemon.resolve()
    except ConfigError as error:
        return [failed("configuration", str(error))]
    config = resolved.config
    subject = Subject(
        role=daemon.role,
        data_dir=str(config.data_dir),
        runs_replicas=runs_replicas(config),
        replica_user=config.services.user,
        project_accounts=config.services.project_accounts,
        unit=daemon.unit if daemon.files else "",
        pid=pid,
        files=(*map(str, filter(None, [daemon.config_file])), *daemon.files),
        network_range=config.services.network.range,
        network_port=config.services.network.port,
        has_peers=isinstance(config.cluster, Raft),
    )
    checks = await check_node(**asdict(subject))
    # `check_start` would report these a second time.
    repeated = ("data-folder", "replica-account")
    if not any(check["name"] in repeated and check["status"] == "failed" for check in checks):
        try:
            check_start(resolved)
            checks.insert(0, passed("configuration", "it is valid, and its files can be used"))
        except ConfigError as error:
            checks.insert(0, failed("configuration", str(error)))
    if isinstance(config.cluster, WorkerTierWorker):
        checks += await check_addresses(subject, config, None)
        return checks + await _worker_checks(subject, config.cluster, config.cluster_id)
    checks += await _server_network_checks(subject, resolved)
    is_api_reachable = bool(subject.pid or not subject.unit) and not has_no_address(checks)
    return checks + await asyncio.to_thread(
        _server_checks, config, is_api_reachable=is_api_reachable
    )


async def _server_network_checks(subject: Subject, resolved: Resolved) -> list[Check]:
    config = resolved.config
    try:
        state = read_state("server", keys_folder(config))
        trust = Trust(state.cluster_id, (state.folder / CA_PEM).read_text())
    except OSError, IdentityError:
        return []  # Another check has reported it.
    peer = own_peer(resolved, state)
    checks = await check_addresses(subject, config, peer)
    if peer is None or has_no_address(checks):
        return checks
    members = await asyncio.to_thread(known_servers, config)
    checks += await check_peers(peer.id, members)
    ports = [member["worker_addr"] for member in members if member["id"] != peer.id]
    return checks + await check_packets(
        [port for port in ports if port and not await why_closed(port)], trust
    )


async def _worker_checks(
    subject: Subject, cluster: WorkerTierWorker, cluster_id: str | None
) -> list[Check]:
    try:
        with files.accepting_repairable_modes():
            identity = IdentityStore(cluster.identity_dir).peek()
        if identity is None:  # A folder that can't be entered looks empty.
            files.check_usable_dir(cluster.identity_dir)
    except IdentityError:
        return []  # Another check has reported it.
    if identity is None:
        reason = "this machine has not joined: run `zlayerd setup worker --token-file FILE`"
        if cluster_id:
            reason = f"{cluster.identity_dir} lacks this node's identity: mount or restore its disk"
        return [failed("certificate", reason)]
    servers = ServerList(cluster.identity_dir).with_configured(cluster.servers)
    trust = Trust(identity.cluster_id, identity.ca_pem)
    errors = await probe_servers(servers, trust)
    answering = [server for server, error in zip(servers, errors, strict=True) if error is None]
    skews = [str(error) for error in errors if isinstance(error, ClockSkew)]
    problems = [str(error) for error in errors if error and not isinstance(error, ClockSkew)]
    if not problems:
        reached = passed("servers", f"{', '.join(servers)} can be reached")
    else:
        reason = f"{'; '.join(problems)}: {advice_for_worker(problems)}"
        reached = (failed if len(problems) == len(servers) else warned)("servers", reason)
    certificates = [(cluster.identity_dir / "cert.pem", subject.and_restart())]
    return [reached, *await check_packets(answering, trust), *_date_checks(certificates, skews)]


def _server_checks(config: Config, *, is_api_reachable: bool) -> list[Check]:
    checks, skews = [], []
    if is_api_reachable:
        try:
            is_ready, status = server_status(config)
            advice = "start the other servers, or open the servers' Raft ports to each other"
            checks.append(
                passed("servers", f"it has a leader: {status}")
                if is_ready
                else failed("servers", f"{status}: {advice}")
            )
        except (ApiError, ConfigError) as error:
            checks.append(warned("servers", f"the server can't be asked: {error}"))
        with contextlib.suppress(ApiError, ConfigError):
            skews = list(_skews(config))
    certificates = [(keys_folder(config) / CA_PEM, "")]
    certificates += [(config.http.cert_file, "")] if config.http.cert_file else []
    return [*checks, *_date_checks(certificates, skews)]


def _skews(config: Config) -> Iterator[str]:
    joined = read_state("server", keys_folder(config)).joined
    own_id = joined.node_id if joined else getattr(config.cluster, "node_id", None)
    with local_api(config) as api:
        for server in (api.get("/api/v1/status").get("clock") or {}).get("servers", ()):
            if server["id"] == own_id and abs(skew_ms := server["skew_ms"] or 0) > _SKEW_MS:
                yield f"it is {abs(skew_ms) // 1000} s from the time of the other servers"


def _date_checks(certificates: list[tuple[Path, str]], skews: list[str]) -> Iterator[Check]:
    """Check certificate expiry and the clock. Each certificate comes with its renewal command."""
    now = datetime.now(UTC)
    expiries = []
    for file, fix in certificates:
        with contextlib.suppress(OSError, ValueError):  # Another check has reported it.
            first = x509.load_pem_x509_certificates(file.read_bytes())[0]
            expiries.append((first.not_valid_after_utc, file, fix))
            if now < first.not_valid_before_utc:
                skews.append(f"{file} was made after {first.not_valid_before_utc:%F %T} UTC")
    if expiries:
        expiry, file, fix = min(expiries)
        if expiry > now:
            yield passed("certificate", f"it is valid until {expiry:%F %T} UTC")
        else:
            advice = _WORKER_RENEWS if file.name == "cert.pem" and fix else "replace it"
            yield failed("certificate", f"{file} expired at {expiry:%F %T} UTC: {advice}", fix)
    if skews:
        yield failed("clock", f"it says {now:%F %T} UTC, but {skews[0]}", _SET_CLOCK)
    elif expiries:
        yield passed("clock", f"it says {now:%F %T} UTC, which fits the cluster's certificates")
