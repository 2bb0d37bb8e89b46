"""Joins a cluster before the daemon's first start, so that no unit or file needs the token."""

import asyncio
import os
import time
from collections.abc import Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any

from zlayer_native.enrollment import profile
from zlayer_native.enrollment.client import Expectation, check_expectation
from zlayer_native.enrollment.dial import Trust, check_server, normal_address
from zlayer_native.enrollment.enroller import Enroller
from zlayer_native.enrollment.error_codec import decode_error, encode_error
from zlayer_native.enrollment.registrar import SubprocessRegistrar
from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import EnrollmentError, NotSupported, TokenInvalid, ZLayerError
from zlayer_native.identity import profiles
from zlayer_native.identity.store import IdentityStore
from zlayer_native.identity.token import decode
from zlayer_native.node.config import WorkerTierServer
from zlayer_native.node.daemon import join_cluster
from zlayer_native.node.daemon.worker_config import settings_of
from zlayer_native.node.setup.daemon import Daemon
from zlayer_native.node.setup.probes import LOWER_MTU, drops_large_packets, why_closed
from zlayer_native.node.worker.guard_folder import GuardFolder

#: Seconds for a TLS handshake with one server, and for an enrolment.
_HANDSHAKE_SECS, _ENROL_SECS = 30, 120


def check_token(line: str, role: str, servers: Sequence[str]) -> None:
    """Run all checks that don't spend a use of the token.

    Raises:
        TokenInvalid: it is damaged, has expired, or is for another role.
        EnrollmentError: none of the addresses is a server of its cluster.
    """
    token = decode(line)
    check_expectation(token, Expectation(role=role))
    if token.claims.expires_s <= time.time():
        ended = datetime.fromtimestamp(token.claims.expires_s, UTC)
        raise TokenInvalid(
            f"the token expired at {ended:%F %T} UTC, and this machine's clock says"
            f" {datetime.now(UTC):%F %T}: create another one with `zlayerd token create`",
            code="token_invalid",
        )
    trust = _trust_from_token(line)
    errors = [error for error in asyncio.run(probe_servers(servers, trust)) if error is not None]
    if len(errors) == len(servers):
        errors[0].add_note("hint: --server is the worker port of a server, usually HOST:3670")
        raise errors[0]


def _trust_from_token(line: str) -> Trust:
    token = decode(line)
    return Trust(token.claims.cluster_id, "".join(profiles.pem(ca).decode() for ca in token.cas))


async def probe_servers(servers: Sequence[str], trust: Trust) -> list[EnrollmentError | None]:
    """Probe each server with a TLS handshake; return an error or None for each."""

    async def probe_server(server: str) -> EnrollmentError | None:
        try:
            async with asyncio.timeout(_HANDSHAKE_SECS):
                await check_server(normal_address(server), trust)
        except TimeoutError:
            reason = f"{server}: no answer within {_HANDSHAKE_SECS} s; is a firewall in the way?"
            if not await why_closed(normal_address(server)):
                reason = f"{server}: it accepts connections, but TLS gets no answer; unless that"
                reason += f" server hangs, the path drops large packets: {LOWER_MTU}"
            return EnrollmentError(reason, code="DEADLINE_EXCEEDED", retryable=True)
        except EnrollmentError as error:
            return error
        return None

    return await asyncio.gather(*map(probe_server, servers))


def join(daemon: Daemon, line: str, servers: Sequence[str]) -> None:
    """Redeem a token as the daemon's account. After a failure, it can be called again.

    A worker whose certificate has expired stays the same node.

    Raises:
        ZLayerError: as the first start of the daemon would.
    """
    arguments = {"fields": asdict(daemon), "line": line, "servers": list(servers)}
    if error := asyncio.run(daemon.call(f"{__name__}:join_here", **arguments)):
        raise decode_error(error)


async def join_here(fields: dict[str, Any], line: str, servers: list[str]) -> Any:
    """Do the work of `join` in this process; return its error as JSON data, or None."""
    daemon = Daemon(**fields)
    try:
        if daemon.role == "worker":
            await _enrol(daemon, line)
        else:
            await asyncio.to_thread(_join_as_server, daemon, line, servers)
    except ZLayerError as error:
        if getattr(error, "code", "") == "DEADLINE_EXCEEDED":
            for server in servers:
                if await drops_large_packets(server, _trust_from_token(line)):
                    error.add_note(f"hint: the path to {server} drops large packets: {LOWER_MTU}")
        return encode_error(error)
    return None


async def _enrol(daemon: Daemon, line: str) -> None:
    settings = settings_of(daemon.resolve().config)
    if (store := IdentityStore(settings.identity_dir)).is_empty():
        # Stop leftover replicas now. A new node can't adopt them, and the daemon will not know that
        # its identity is new.
        await GuardFolder(settings.data_dir).end_former_replicas()
    enroller = Enroller(
        store,
        SubprocessRegistrar(settings.servers, settings.identity_dir),
        TokenSource(line=line),
        profile.describe(settings.name, settings.labels, settings.data_dir),
        secs=_ENROL_SECS,
    )
    await enroller.ensure_member(datetime.now(UTC))


def _join_as_server(daemon: Daemon, line: str, servers: list[str]) -> None:
    resolved = daemon.resolve()
    if not isinstance(cluster := resolved.config.cluster, WorkerTierServer):
        raise NotSupported(f"servers of mode {cluster.mode} do not join with a token")
    reader, writer = os.pipe()
    os.write(writer, line.encode())  # A token fits into a pipe's buffer.
    os.close(writer)
    join_cluster.join(resolved, cluster, token_file=f"/dev/fd/{reader}", servers=servers)
