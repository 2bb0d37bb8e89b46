"""The session that a server without workers keeps with its own port, so that it is a node itself.

It has a worker's certificate for the server's own id, and is alive as long as the leader hears of
it.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native._bridge.session import Session
from zlayer_native._bridge.version import VERSION
from zlayer_native.errors import PASSING, IdentityError
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.keys import new_key
from zlayer_native.log import get_logger
from zlayer_native.machine.gpus import find_gpus
from zlayer_native.machine.profile import inventory
from zlayer_native.replicas.guard_driver import GuardDriver
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.replicas.settings import ServiceSettings
from zlayer_native.supervision import restarted, start

_LEAVE_SECS = 1.0
_RETRY_SECS = 0.1
#: Seconds between two looks at the certificate's age.
_LOOK_SECS = 60.0

_log = get_logger(__name__)


@restarted("own session")
async def run_self_session(
    core: Server,
    authority: Authority,
    node_id: int,
    name: str,
    services: ServiceSettings | None,
    folder: Path,
    keeps_replicas: Callable[[], bool],
) -> None:
    """Join as a node once there is a leader, and keep a session until cancelled.

    Args:
        core: the running core of this server.
        authority: signs the session's certificate.
        node_id: id of this server.
        name: name of the node, for people.
        services: how this node runs services; None runs none.
        folder: of the replicas' guard, in the data folder.
        keeps_replicas: asked at the end: whether the replicas run on for the next process, which
            follows soon; there is no goodbye then.
    """
    while True:
        try:
            await core.propose({"type": "join_peer", "id": node_id, "name": name, "labels": {}})
            break
        except PASSING:
            await asyncio.sleep(_RETRY_SECS)
    pair = await _first_certificate(authority, node_id, asyncio.sleep)
    gpus = {} if services is None else await find_gpus()
    session = Session.start(
        {
            "cluster_id": authority.cluster_id,
            "servers": [core.address],
            "node_id": node_id,
            "certificate_pem": pair.cert_pem,
            "key_pem": pair.key_pem,
            "ca_pem": authority.ca_pem,
            "incarnation": secrets.randbits(63) | 1,
            "version": VERSION,
            "inventory": None if services is None else inventory(services.ports, gpus),
        }
    )
    runner = ServiceRunner(session, GuardDriver(folder, node_id, gpus, data_dir=folder.parent))
    works = [_handle_events(session, runner), _renew(session, authority, node_id, pair)]
    if services is not None:
        works.append(runner.run())
    try:
        await asyncio.gather(*works)
    finally:
        if keeps_replicas():
            await runner.close()
        else:
            await runner.stop(0.0 if services is None else services.stop_secs)
            await runner.close()
            await session.leave(_LEAVE_SECS)
        session.stop()


async def _handle_events(session: Session, runner: ServiceRunner) -> None:
    while True:
        event = await session.next_event()
        if event["type"] == "assignments":
            runner.wake()
        elif event["type"] == "logs":
            start(runner.send_logs(event), "zlayer-logs")
        _log.debug("own session", **{key: value for key, value in event.items() if key != "event"})


async def _first_certificate(
    authority: Authority, node_id: int, sleep: Callable[[float], Awaitable[None]]
) -> KeyPair:
    """Return the session's first certificate; waits while none can be signed."""
    while True:
        try:
            return _new_certificate(authority, node_id)
        except IdentityError as error:
            _log.warning("this server's own session can't have a certificate", why=str(error))
            await sleep(_LOOK_SECS)


async def _renew(
    session: Session,
    authority: Authority,
    node_id: int,
    pair: KeyPair,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Replace the certificate at half of its life, and when a wrong clock has made it.

    The clock is looked at each minute: timers stand still while the machine is suspended.
    """
    while True:
        await sleep(_LOOK_SECS)
        if pair.not_before <= authority.now() < pair.renew_at:
            continue
        try:
            pair = _new_certificate(authority, node_id)
        except IdentityError as error:
            _log.warning(
                "the certificate of this server's own session can't be renewed", why=str(error)
            )
        else:
            session.set_identity(pair.cert_pem, pair.key_pem, authority.ca_pem)


def _new_certificate(authority: Authority, node_id: int) -> KeyPair:
    key = new_key()
    certificate = authority.sign_worker(
        node_id,
        key.public_key(),
        serial=profiles.new_serial(),
        not_after=authority.worker_not_after(),
    )
    return KeyPair.of(key, certificate)
