"""Decides whether a machine that already has an identity must join as a new member."""

import asyncio
import contextlib
import time
from dataclasses import asdict
from typing import Any

from zlayer_native.enrollment.member_client import change_name
from zlayer_native.enrollment.reasons import Reason
from zlayer_native.enrollment.retry import RetryPolicy
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.errors import ConfigError, IdentityError, WorkerRemoved, ZLayerError
from zlayer_native.identity.store import IdentityStore
from zlayer_native.identity.token import decode
from zlayer_native.node.daemon.worker_config import settings_of
from zlayer_native.node.setup import systemctl
from zlayer_native.node.setup.daemon import Daemon
from zlayer_native.node.setup.request import Request
from zlayer_native.node.setup.target import Rejoin, Target

#: Seconds for a server to learn of its removal.
_EXIT_SECS = 15


def choose_rejoin_mode(
    request: Request, target: Target, failure: ZLayerError | None = None
) -> Rejoin | None:
    """Decide whether the machine rejoins empty or with its volumes; None keeps its identity.

    Args:
        request: the options.
        target: the daemon with its present identity.
        failure: the error from trying to start it with that identity, if any.

    Raises:
        ConfigError: `--as-new` has no token, or would take a vote from the cluster.
    """
    if request.as_new and request.token is None:
        raise ConfigError("--as-new needs --token-file, with a token from `zlayerd token create`")
    if not target.state.is_member or (cluster_id := _cluster_of_token(request)) is None:
        return None
    is_same_cluster = cluster_id == target.state.cluster_id
    if not (is_same_cluster or request.as_new):
        return None
    unit = systemctl.state_of(target.daemon.unit)
    if request.role == "server":
        if request.as_new:
            _check_server_stopped(target.daemon.unit)
        return Rejoin.EMPTY if request.as_new or unit.is_refused else None
    if not is_same_cluster or isinstance(failure, WorkerRemoved):
        return Rejoin.WITH_VOLUMES
    is_removed = _is_removed(target) if request.as_new or not unit.is_active else False
    if is_removed:
        return Rejoin.WITH_VOLUMES
    if request.as_new and is_removed is None:
        return Rejoin.WITH_VOLUMES  # The cluster does not say whether its node is gone.
    if request.as_new or getattr(failure, "reason", "") == Reason.IDENTITY_COPIED:
        return Rejoin.EMPTY
    # An earlier refusal proves nothing: an administrator may have chosen this machine since.
    return Rejoin.EMPTY if failure and unit.is_refused and not target.state.is_expired else None


def _cluster_of_token(request: Request) -> str | None:
    try:
        return decode(request.token).claims.cluster_id if request.token else None
    except IdentityError:  # The same command works again after the file was deleted.
        return None


def _check_server_stopped(unit: str) -> None:
    """Check that the server has stopped.

    A running server may vote, even without a leader. A removed server soon exits.
    """
    deadline = time.monotonic() + _EXIT_SECS
    while systemctl.state_of(unit).is_active:
        if time.monotonic() > deadline:
            raise ConfigError(
                "--as-new: this server still runs, and the cluster may need its vote: remove it"
                f" first with `zlayerd raft remove ID`, or to insist, run `systemctl stop {unit}`"
            )
        time.sleep(1)


def _is_removed(target: Target) -> bool | None:
    """Ask the cluster whether the node was removed; None without a clear response."""
    servers = list(getattr(target.config.cluster, "servers", ()))
    with contextlib.suppress(ZLayerError, KeyError):
        arguments = {"fields": asdict(target.daemon), "servers": servers}
        is_removed: bool | None = asyncio.run(
            target.daemon.call(f"{__name__}:is_removed_here", **arguments)
        )
        return is_removed
    return None


async def is_removed_here(fields: dict[str, Any], servers: list[str]) -> bool | None:
    """Do the work of `_is_removed` in this process, for the `Daemon` with these fields."""
    folder = settings_of(Daemon(**fields).resolve().config).identity_dir
    if (identity := IdentityStore(folder).peek()) is None:
        return None
    servers = ServerList(folder).with_configured(servers)
    try:
        # Servers look up the node first and then reject the empty name, so nothing is written.
        await change_name(servers, identity, "", retry=RetryPolicy(total_secs=10))
    except ZLayerError as error:
        reason = getattr(error, "reason", "")
        is_conclusive = reason in (Reason.NODE_REMOVED, Reason.INVALID, Reason.LABEL_NOT_PERMITTED)
        return reason == Reason.NODE_REMOVED if is_conclusive else None
    return False
