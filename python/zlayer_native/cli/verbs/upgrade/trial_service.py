"""A temporary service with one replica, which shows whether a node can start processes."""

import contextlib
import re
import secrets

from zlayer_native.cli.verbs.upgrade.daemons import Daemon, retried, wait_for
from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_services
from zlayer_native.errors import ApiError, ZLayerError

_PREFIX = "zlayerd-upgrade-trial-"
#: A replica without a probe is healthy as soon as it runs, so it must stay so for these seconds.
_STEADY_SECS = 2
#: Seconds for which the scheduler may reject the node, which may still be sending its inventory.
_PLACING_SECS = 10
#: Seconds for the start, unless `--wait` is shorter. The guard gives a program as long.
_START_SECS = 60


class TrialImpossible(ZLayerError):
    """The cluster does not put the service on the node, for a reason such as a quota."""


def is_trial(name: str) -> bool:
    """Whether the service with this qualified name belongs to an upgrade."""
    return re.fullmatch(f"{_PREFIX}[0-9a-f]{{8}}", name) is not None


def remove_trials(api: Api) -> None:
    """Remove all trial services, including those of a command that was killed."""
    with contextlib.suppress(ApiError):  # The next run tries again.
        for service in retried(lambda: list_services(api.everywhere()))["items"]:
            if is_trial(service["name"]) and service["intent"] != "remove":
                api.everywhere().services_remove(service["name"])


def try_starting(api: Api, daemon: Daemon, wait_secs: float) -> str:
    """Start a process on a daemon's node; return why that has failed, or an empty text.

    Raises:
        TrialImpossible: the trial says nothing about the daemon.
    """
    api, name = api.everywhere().repeatable(), _PREFIX + secrets.token_hex(4)
    failure = ""

    def find_rejection() -> str:
        service = api.services_show(name)
        return (service["message"] or "no room") if service["pending"] else ""

    def find_obstacle() -> str:
        nonlocal failure
        service = api.services_show(name)
        if service["former"] or service["phase"] == "held":
            failure = service["message"] or "the replica has ended"
            return ""
        for replica in service["replicas"]:
            if replica["state"] == "failed" or replica["restarts"]:
                failure = replica["detail"] or "the process has exited"
            elif replica["state"] != "healthy":
                return replica["detail"] or f"the replica is still {replica['state']}"
            return ""
        return "the replica has not been placed"

    try:
        _apply(api, name, daemon)
        if rejection := wait_for(find_rejection, _PLACING_SECS):
            if retried(lambda: api.nodes_show(daemon.id))["inventory"]:
                raise TrialImpossible(rejection)
            return "it no longer offers to run replicas"
        obstacle = wait_for(
            lambda: "" if failure else find_obstacle(),
            min(wait_secs, _START_SECS),
            steady_secs=_STEADY_SECS,
        )
        return failure or obstacle
    finally:
        remove_trials(api)


def _apply(api: Api, name: str, daemon: Daemon) -> None:
    try:
        retried(
            lambda: api.services_apply(
                name, {"exec": ["sleep", "86400"], "place": {"node": daemon.id}}
            )
        )
    except ApiError as error:
        if is_transient(error) or error.status >= 500:
            raise
        raise TrialImpossible(str(error)) from None
