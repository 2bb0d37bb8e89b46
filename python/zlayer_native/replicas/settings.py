"""How this machine runs services."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.attached.assignment import Handler
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.kernel import why_no_pidfd
from zlayer_native.system.log import get_logger

#: Seconds that a stopping daemon waits for the checkpoints and outputs of its tasks to be stored.
STORE_AT_STOP_SECS = 120

_log = get_logger(__name__)


@dataclass(frozen=True, kw_only=True)
class CacheSettings:
    """Limits of the artifacts and environments on this node.

    Attributes:
        unpacked_bytes: maximum unpacked size of an artifact.
        unpacked_files: maximum number of files and folders in an artifact.
        size_bytes: maximum size of the cache.
        images_bytes: maximum size of the container images.
        kept_bytes: maximum size of the files that ended tasks have left.
    """

    unpacked_bytes: int = 2 << 30
    unpacked_files: int = 200_000
    size_bytes: int = 5 << 30
    images_bytes: int = 50 << 30
    kept_bytes: int = 50 << 30


@dataclass(frozen=True, kw_only=True)
class NetworkSettings:
    """The private networks on this node.

    Attributes:
        range: the /16 that their addresses come from, which is the same on all nodes.
        port: UDP port of the tunnel.
        mtu: maximum packet size, in bytes.
    """

    range: str = "10.199.0.0/16"
    port: int = 3672
    mtu: int = 1420


@dataclass(frozen=True, kw_only=True)
class ServiceSettings:
    """How a node runs services.

    Attributes:
        ports: first and last port that replicas may be given.
        stop_secs: how long a stop lets the cluster move replicas before they are stopped.
        user: account of the replicas that have neither a `user` nor their project's account.
        project_accounts: whether each project runs under its own account.
        cache: limits of artifacts and environments.
        network: settings of private networks.
        advertise: IP address of the replicas; None to let the servers choose.
        refuse: the kinds of stream that this node does not serve.
        private: the daemon's files and folders, which containers must not see.
        handlers: by service name, the functions that run attached services in this process. If
            empty, the node starts processes and runs all other services.
    """

    ports: tuple[int, int]
    stop_secs: float
    user: str | None = None
    project_accounts: bool = True
    advertise: str | None = None
    refuse: tuple[str, ...] = ()
    private: tuple[str, ...] = ()
    cache: CacheSettings = field(default_factory=CacheSettings)
    network: NetworkSettings = field(default_factory=NetworkSettings)
    handlers: Mapping[str, Handler] = field(default_factory=dict)


def runnable(services: ServiceSettings | None) -> ServiceSettings | None:
    """Return `services`, or warn and return None if this system can't run the guard they need.

    The node is then a member like any other, but gets no replicas.
    """
    if services is not None and services.user is not None:
        _check_user(services.user)
    if services is None or services.handlers or not (reason := why_no_pidfd() or _guard_problem()):
        return services
    _log.warning("this node can't run replicas, so none are placed on it", why=reason)
    return None


def _check_user(name: str) -> None:
    """Warn if an account is unknown. Not an error: a directory service may provide it later."""
    try:
        account_of(name)
    except ZLayerError as error:
        _log.warning("replicas that name no user can't start: see services.user", why=str(error))


def _guard_problem() -> str:
    try:
        find_guard()
    except ZLayerError as error:
        return str(error)
    return ""
