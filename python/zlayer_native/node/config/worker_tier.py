"""Mode `worker-tier`: a few servers that agree through Raft, and workers that never do."""

import enum
import pathlib
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Literal, Self, Unpack

from pydantic import (
    Field,
    ValidationError,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    field_validator,
)

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.error_messages import as_config_error
from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.scalars.labels import Labels
from zlayer_native.model.validation.fields import (
    BindAddress,
    BindAddressOrNull,
    DialAddressOrNull,
    ElectionTimeout,
    FilePath,
    FilePathOrNull,
    LabelMap,
    LengthBounds,
    Rate,
    Seconds,
    SecondsOrZero,
    ServerAddress,
    ServerId,
    duration,
)
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.peers import RaftPeer, peer_checks
from zlayer_native.node.config.worker_limits import WorkerLimits
from zlayer_native.system.files.data_dir import default_data_dir
lazy from zlayer_native._bridge.lease import AdaptiveTtlConfig
lazy from zlayer_native.node.config.keywords import (
    WorkerTierKeywords,
    WorkerTierServerKeywords,
    WorkerTierWorkerKeywords,
)

_SERVERS = LengthBounds(1, 7)  # 3-7 servers, or a single one for development.
_SERVERS_MIN = 3
#: Number of server addresses in a worker's configuration. Several may name the same server.
_ADDRESSES = LengthBounds(1, 64)
#: Maximum lifetime of a join token in seconds. The core has the same limit.
_TOKEN_TTL_MAX = 365 * 86_400
#: Ten years, in seconds. To keep nodes for longer, turn retention off.
_RETENTION_MAX = 3650 * 86_400


class WorkerTierRole(enum.StrEnum):
    """Role of a process in a worker tier."""

    SERVER = "server"
    WORKER = "worker"


@registry.union
class WorkerTier(ClusterMode):
    """Mode `worker-tier`: settings common to servers and workers. `role` selects the subclass.

    Every attribute can be read in either role; those of the other role are None or empty.

    Attributes:
        role: whether this process is a server or a worker.
        heartbeat_min_ttl: shortest heartbeat TTL that a worker is given, in seconds.
        heartbeat_max_ttl: longest heartbeat TTL that a worker is given, in seconds.
        heartbeat_grace: seconds after the TTL before a silent worker is Unreachable.
        max_heartbeats_per_second: target heartbeat rate of all workers together. The TTL is
            lengthened to stay within this rate; 0 selects the longest TTL.
        failover_heartbeat_ttl: minimum number of seconds that a new leader waits for a worker that
            is not connected to any server.
        labels: node labels (key to value), used to place replicas.
    """

    mode: Literal["worker-tier"] = "worker-tier"
    role: WorkerTierRole
    heartbeat_min_ttl: Seconds = 10
    heartbeat_max_ttl: Seconds = 600
    heartbeat_grace: SecondsOrZero = 10
    max_heartbeats_per_second: Rate = 50
    failover_heartbeat_ttl: Seconds = 300
    labels: LabelMap = Labels()

    if TYPE_CHECKING:
        # Each of these is a field in one role's class, and a constant in the other's.
        node_id: int | None = None
        peers: tuple[RaftPeer, ...] = ()
        raft_bind: str | None = None
        election_timeout: int | None = None
        worker_grpc_addr: str | None = None
        worker_advertise: str | None = None
        worker_limits: WorkerLimits | None = None
        worker_ca_dir: pathlib.Path | None = None
        token_max_ttl: int | None = None
        node_retention: int | None = None
        renewal_grace: int | None = None
        servers: tuple[str, ...] = ()
        token_file: pathlib.Path | None = None
        identity_dir: pathlib.Path | None = None

        def __init__(self, **keys: Unpack[WorkerTierKeywords]) -> None: ...

    else:

        def __new__(cls, **data: Any) -> WorkerTier:
            """Create the subclass that `role` selects."""
            if cls is not WorkerTier:
                return super().__new__(cls)
            data = {**data, "mode": cls.model_fields["mode"].default}
            try:
                return super().__new__(registry.mode_class(data))
            except ValidationError as error:
                raise as_config_error(error, WorkerTier, data) from None

    @field_validator("heartbeat_max_ttl")
    @classmethod
    def _check_ttl_range(cls, value: int, info: ValidationInfo) -> int:
        low = info.data.get("heartbeat_min_ttl")
        if low is not None and low > value:
            raise field_error(
                f"{value} s is below heartbeat_min_ttl ({low} s)",
                f"at least {low} seconds",
                sibling="heartbeat_min_ttl",
            )
        return value

    def adaptive_ttl_config(self) -> AdaptiveTtlConfig:
        """Return the workers' heartbeat TTL settings."""
        return AdaptiveTtlConfig(
            min_ttl_secs=self.heartbeat_min_ttl,
            max_ttl_secs=self.heartbeat_max_ttl,
            grace_secs=self.heartbeat_grace,
            max_heartbeats_per_second=self.max_heartbeats_per_second,
            failover_ttl_secs=self.failover_heartbeat_ttl,
        )


@registry.mode("worker-tier", "server")
class WorkerTierServer(WorkerTier):
    """A server of a worker tier: it votes, issues certificates and keeps the leases.

    Attributes:
        node_id: ID of this node, 1..999; must match one of the peers.
        peers: the initial servers, including this one: 3-7, or 1 for development. Once the cluster
            has formed, add and remove servers with `zlayerd raft`.
        raft_bind: `host:port` to listen on for the other voters, if different from this node's
            `raft_addr`. Port 0 selects a free port, which is announced to the other voters.
        election_timeout: seconds without a heartbeat from the leader after which this server
            starts an election; 0.7 unless set. Raise it between sites. A killed leader is replaced
            at once, and the time in which this server was stalled does not count.
        worker_grpc_addr: `host:port` to listen on for workers.
        worker_advertise: `host:port` that workers are told to connect to, as behind NAT. Without
            it, a server that listens on a wildcard announces the host of its `raft_addr`, and its
            host name.
        worker_limits: resource limits of the worker port.
        token_max_ttl: maximum lifetime of a join token created on this server, in seconds.
        node_retention: seconds after which the leader removes a worker that has been continuously
            Left or Unreachable; 0 keeps such workers. Use the same value on all servers.
        renewal_grace: seconds after its certificate has expired in which a worker can come back
            without a token. Use the same value on all servers.
        worker_ca_dir: directory of the cluster's CA and keys; `<data_dir>/cluster/` unless set.
    """

    role: Literal[WorkerTierRole.SERVER] = WorkerTierRole.SERVER
    node_id: ServerId
    peers: Annotated[tuple[RaftPeer, ...], _SERVERS, peer_checks(_SERVERS)]
    raft_bind: BindAddressOrNull = None
    election_timeout: ElectionTimeout = None
    worker_grpc_addr: BindAddress = "0.0.0.0:3670"
    worker_advertise: DialAddressOrNull = None
    worker_limits: WorkerLimits = WorkerLimits()
    token_max_ttl: Annotated[int, duration(1, _TOKEN_TTL_MAX)] = 86_400
    node_retention: Annotated[int, duration(0, _RETENTION_MAX)] = 0
    renewal_grace: Annotated[int, duration(0, _RETENTION_MAX)] = 7 * 86_400
    worker_ca_dir: FilePath = Field(
        default_factory=lambda: default_data_dir() / "cluster",
        json_schema_extra={"default": "<data_dir>/cluster"},
    )

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[WorkerTierServerKeywords]) -> None: ...

    else:  # Fields of a worker.
        servers: ClassVar[tuple[str, ...]] = ()
        token_file: ClassVar[pathlib.Path | None] = None
        identity_dir: ClassVar[pathlib.Path | None] = None

    @field_validator("peers")
    @classmethod
    def _check_count(cls, peers: tuple[RaftPeer, ...]) -> tuple[RaftPeer, ...]:
        if 1 < len(peers) < _SERVERS_MIN:
            raise field_error(
                f"{len(peers)} servers can't tolerate the loss of one",
                f"{_SERVERS_MIN}..{_SERVERS.high}, or 1 for development",
            )
        return peers

    def is_worker_tier_server(self) -> bool:
        """Return True."""
        return True

    def with_data_dir(self, data_dir: pathlib.Path) -> Self:
        """Return a copy with `worker_ca_dir` below `data_dir` unless it was set."""
        return self._with_default("worker_ca_dir", data_dir / "cluster")


@registry.mode("worker-tier", "worker")
class WorkerTierWorker(WorkerTier):
    """A worker of a worker tier: it enrols once, then keeps a session with one of the servers.

    Attributes:
        servers: `host:port` of the servers to try, in turn; the worker learns the other servers
            from the cluster. The connection always uses TLS.
        token_file: file that contains the join token; not needed once the worker has an identity.
        identity_dir: directory of cert.pem, key.pem and ca.pem; `<data_dir>/worker/identity/`
            unless set.
    """

    role: Literal[WorkerTierRole.WORKER] = WorkerTierRole.WORKER
    servers: Annotated[tuple[ServerAddress, ...], _ADDRESSES]
    token_file: FilePathOrNull = None
    identity_dir: FilePath = Field(
        default_factory=lambda: default_data_dir() / "worker" / "identity",
        json_schema_extra={"default": "<data_dir>/worker/identity"},
    )

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[WorkerTierWorkerKeywords]) -> None: ...

    else:  # Fields of a server.
        node_id: ClassVar[int | None] = None
        peers: ClassVar[tuple[RaftPeer, ...]] = ()
        raft_bind: ClassVar[str | None] = None
        election_timeout: ClassVar[int | None] = None
        worker_grpc_addr: ClassVar[str | None] = None
        worker_advertise: ClassVar[str | None] = None
        worker_limits: ClassVar[WorkerLimits | None] = None
        token_max_ttl: ClassVar[int | None] = None
        node_retention: ClassVar[int | None] = None
        renewal_grace: ClassVar[int | None] = None
        worker_ca_dir: ClassVar[pathlib.Path | None] = None

    @field_validator("servers", mode="wrap")
    @classmethod
    def _check_servers(cls, value: Any, handler: ValidatorFunctionWrapHandler) -> Any:
        low, high = _ADDRESSES
        if isinstance(value, list | tuple) and not low <= len(value) <= high:
            raise field_error(f"got {len(value)} servers", f"{low}..{high} addresses as host:port")
        servers: tuple[str, ...] = handler(value)
        duplicates = [
            ((index,), field_error(f"{server} is listed twice", "each server once"))
            for index, server in enumerate(servers)
            if server in servers[:index]
        ]
        if duplicates:
            raise field_errors(duplicates)
        return servers

    def is_worker_tier_worker(self) -> bool:
        """Return True."""
        return True

    def with_data_dir(self, data_dir: pathlib.Path) -> Self:
        """Return a copy with `identity_dir` below `data_dir` unless it was set."""
        return self._with_default("identity_dir", data_dir / "worker" / "identity")
