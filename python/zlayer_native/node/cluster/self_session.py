"""Makes a server act as a node, by keeping a worker session with its own worker port.

The session uses a worker certificate for the server's own id. The node is alive as long as its
heartbeats reach the leader.
"""

import asyncio
import contextlib
import secrets
from collections.abc import Awaitable, Callable
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native._bridge.session import Session
from zlayer_native._bridge.version import VERSION
from zlayer_native.enrollment.profile import inventory, machine_fingerprint
from zlayer_native.errors import (
    PASSING,
    IdentityError,
    NodeNotFound,
    RemovedFromCluster,
    ServerCopied,
)
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.keys import new_key
from zlayer_native.replicas.containers.support import find_support, keep_testing
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.network.support import NetworkOffer, find_offer
from zlayer_native.replicas.process_runner import process_runner
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.replicas.settings import ServiceSettings
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.gpus import FoundGpus, find_gpus
from zlayer_native.system.supervision import restarted, start

_LEAVE_SECS = 1.0
_RETRY_SECS = 0.1
#: Seconds between checks of the certificate's age.
_CERTIFICATE_CHECK_SECS = 60.0
#: Seconds between checks that this node is still a member.
_MEMBERSHIP_SECS = 1.0

_log = get_logger("zlayer_native.cluster.self_session")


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
        name: display name of the node.
        services: how this node runs services; None runs none.
        folder: the guard's folder, inside the data folder.
        keeps_replicas: called at shutdown. If it returns True, the replicas keep running for the
            next process, and the node does not leave.
    """
    if not await _join(core, node_id, name):
        await stop_replicas(folder, node_id)
        return
    while not is_removed(core):
        await _keep_session(core, authority, node_id, services, folder, keeps_replicas)
        while _is_excluded(core):  # noqa: ASYNC110 - polled, as there is no event for it
            await asyncio.sleep(_MEMBERSHIP_SECS)


def is_removed(core: Server) -> bool:
    """Whether the core has ended because this server was removed from its cluster, or is a copy."""
    return core.failed.done() and isinstance(
        core.failed.result(), RemovedFromCluster | ServerCopied
    )


async def stop_replicas(folder: Path, node_id: int) -> None:
    """Stop the replicas that an earlier session or process has left running."""
    driver = GuardDriver(folder, node_id, data_dir=folder.parent)
    await driver.stop_all()
    await driver.close()


async def _join(core: Server, node_id: int, name: str) -> bool:
    """Record this server as a node; return False if that node was removed."""
    while True:
        try:
            await core.propose({"type": "join_peer", "id": node_id, "name": name, "labels": {}})
        except PASSING:
            await asyncio.sleep(_RETRY_SECS)
        except NodeNotFound:
            _log.error(
                f"node {node_id} was removed, so this server runs no replicas: remove it with"
                f" `zlayerd raft remove {node_id}`, and add the machine under a new id"
            )
            return False
        else:
            return True


def _is_excluded(core: Server) -> bool:
    """Whether another node of mode `static` does not list this one."""
    lists = None if core.failed.done() else core.members().get("peer_lists")
    return bool(lists and lists["excluded_by"])


def _is_evicted(core: Server) -> bool:
    """Whether this node was removed or excluded, so that its replicas are run elsewhere."""
    return is_removed(core) or _is_excluded(core)


async def _wait_until_evicted(core: Server) -> None:
    while not _is_evicted(core):  # noqa: ASYNC110 - polled, as there is no event for it
        await asyncio.sleep(_MEMBERSHIP_SECS)


async def _keep_session(
    core: Server,
    authority: Authority,
    node_id: int,
    services: ServiceSettings | None,
    folder: Path,
    keeps_replicas: Callable[[], bool],
) -> None:
    """Keep a session and run its replicas until this node is removed or excluded."""
    pair = await _first_certificate(authority, node_id, asyncio.sleep)
    gpus = FoundGpus() if services is None else await find_gpus()
    containers = "no_crun" if services is None else await find_support(folder.parent)
    network = await find_offer(folder, node_id, services.network) if services else NetworkOffer()
    # A copy of this server can only claim its node if the log is replicated.
    shares_log = any(peer["voter"] and peer["id"] != node_id for peer in core.members()["items"])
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
            "machine": machine_fingerprint(folder.parent) if shares_log else None,
            "inventory": None
            if services is None
            else inventory(
                services.ports,
                gpus,
                address=services.advertise,
                containers=containers or "failed",
                gpu_model=gpus.model,
                network=network.announced,
            ),
        }
    )
    # Clean up even if cancelled again during shutdown, as a closing event loop does.
    async with contextlib.AsyncExitStack() as exits:
        exits.callback(session.stop)
        runner = process_runner(
            session,
            folder,
            node_id,
            gpus,
            data_dir=folder.parent,
            services=services,
            tunnel_key=network.private_key,
        )
        exits.push_async_callback(runner.close)
        coroutines = [
            _handle_events(core, session, runner),
            _renew(session, authority, node_id, pair),
        ]
        if services is not None:
            coroutines.append(runner.run())
        if containers is None:
            coroutines.append(_retest_containers(session, folder.parent))
        tasks = [start(coroutine) for coroutine in (*coroutines, _wait_until_evicted(core))]
        has_failed = False
        try:
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            # After a failure, the next session or process adopts the replicas.
            has_failed = any(task.exception() for task in ended)
            for task in ended:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            is_evicted = _is_evicted(core)
            if (has_failed or keeps_replicas()) and not is_evicted:
                await runner.announce_restart()
            else:
                await runner.stop(0.0 if services is None or is_evicted else services.stop_secs)
                # Leaving tells the cluster that all replicas have stopped.
                if not runner.has_replicas:
                    await session.leave(0.0 if core.is_unanswered else _LEAVE_SECS)


async def _retest_containers(session: Session, folder: Path) -> None:
    await keep_testing(folder, session.set_containers)
    await asyncio.Event().wait()  # Never return: the session ends as soon as any of its tasks does.


async def _handle_events(core: Server, session: Session, runner: ServiceRunner) -> None:
    while True:
        event = await session.next_event()
        if event["type"] == "assignments":
            runner.wake()
        elif event["type"] == "refused" and event["superseded"] and not core.failed.done():
            core.failed.set_result(ServerCopied(event["why"]))
        runner.take(event)
        _log.debug("own session", **{key: value for key, value in event.items() if key != "event"})


async def _first_certificate(
    authority: Authority, node_id: int, sleep: Callable[[float], Awaitable[None]]
) -> KeyPair:
    """Return the session's first certificate; waits while none can be signed."""
    while True:
        try:
            return _new_certificate(authority, node_id)
        except IdentityError as error:
            _log.warning("can't issue a certificate for this server's own session", why=str(error))
            await sleep(_CERTIFICATE_CHECK_SECS)


async def _renew(
    session: Session,
    authority: Authority,
    node_id: int,
    pair: KeyPair,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> None:
    """Replace the certificate at half its lifetime, or if it was issued under a wrong clock.

    The clock is polled every minute, because timers stop while the machine is suspended.
    """
    while True:
        await sleep(_CERTIFICATE_CHECK_SECS)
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
