"""The top-level configuration: name, directories, HTTP, logging and cluster of one process."""

import pathlib
from collections.abc import Iterator
from typing import Annotated, Any, Literal, Self

from pydantic import (
    Field,
    ModelWrapValidatorHandler,
    SerializeAsAny,
    ValidationInfo,
    field_validator,
    model_validator,
)

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import FieldError, field_error, validated
from zlayer_native.model.reporting.problems import is_null
from zlayer_native.model.validation.fields import (
    BindAddress,
    Bytes,
    Count,
    DialAddressOrNull,
    FilePath,
    FilePathOrNull,
    Host,
    IpBindOrNull,
    IpOrNull,
    LengthBounds,
    LogLevelText,
    Name,
    NameOrNull,
    PortsText,
    SecondsOrZero,
    Switch,
    choice,
    whole,
)
from zlayer_native.model.validation.model import Model
from zlayer_native.node.config.artifacts import ArtifactsConfig
from zlayer_native.node.config.backups import BackupsConfig
from zlayer_native.node.config.ca import CaConfig
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.host_name import host_name
from zlayer_native.node.config.network import NetworkConfig
from zlayer_native.node.config.single_node import SingleNode
from zlayer_native.system.files.data_dir import default_data_dir

#: Version of the document that this version of zlayer-native reads.
CONFIG_VERSION = 1

_HOSTS = LengthBounds(0, 64)
_RefusableOperation = Annotated[str, choice("exec", "cp", "port-forward")]


@registry.block("the block dns")
class DnsConfig(Model):
    """Settings of a server's DNS port, which resolves service names to endpoints.

    Attributes:
        bind: `ip:port` to listen on, for UDP and TCP; without it there is no DNS port. Anybody who
            reaches it can look up the addresses and ports of services.
    """

    bind: IpBindOrNull = None


@registry.block("the block http")
class HttpConfig(Model):
    """Settings of the HTTP API. It uses bearer tokens, so remote access always uses TLS.

    Attributes:
        bind: `host:port` to listen on. Unless this or `advertise` is set, the API also listens at
            this server's `api_addr` in `cluster.peers`.
        advertise: `host:port` at which others reach the HTTP API, if different from `bind`.
        allowed_hosts: additional names accepted in the `Host` header, such as a load balancer's.
            A certificate from the cluster's CA includes them.
        cert_file: PEM file with the certificate and its chain; must be set together with
            `key_file`. Without it, the cluster's CA issues a certificate and renews it.
        key_file: PEM file with the certificate's private key.
    """

    bind: BindAddress = "127.0.0.1:3669"
    advertise: DialAddressOrNull = None
    allowed_hosts: Annotated[tuple[Host, ...], _HOSTS] = ()
    cert_file: FilePathOrNull = None
    key_file: FilePathOrNull = None

    @field_validator("allowed_hosts", mode="before")
    @classmethod
    def _check_hosts(cls, value: Any) -> Any:
        if isinstance(value, list | tuple) and len(value) > _HOSTS.high:
            raise field_error(f"got {len(value)} hosts", f"at most {_HOSTS.high}")
        return () if is_null(value) else value

    @model_validator(mode="wrap")
    @classmethod
    def _check_tls(cls, value: Any, handler: ModelWrapValidatorHandler[Self]) -> Self:
        return validated(handler, value, _tls_errors(value) if isinstance(value, dict) else ())


def _tls_errors(raw: dict[str, Any]) -> Iterator[FieldError]:
    """Yield an error if only one of the certificate and the key is set, valid or not."""
    for key, other in (("cert_file", "key_file"), ("key_file", "cert_file")):
        if is_null(raw.get(key)) and not is_null(raw.get(other)):
            problem = field_error(f"missing, and {other} is set", "both or neither", sibling=other)
            yield (key,), problem


@registry.block("the block log")
class LogConfig(Model):
    """Settings of the log, which goes to standard error.

    Attributes:
        level: lowest level that is logged, such as `info`, optionally with levels per module, such
            as `info,zlayer_raft=debug`.
        format: log format; `auto` selects text on a terminal and JSON otherwise.
    """

    level: LogLevelText = "info"
    format: Annotated[Literal["auto", "text", "json"], choice("auto", "text", "json")] = "auto"


@registry.block("the block services")
class ServicesConfig(Model):
    """Settings of the services that the cluster runs on this node.

    Attributes:
        enabled: whether replicas can be placed on this node.
        ports: range of ports assigned to replicas, such as `20000-29999`.
        stop_timeout: seconds to wait at shutdown for the cluster to move this node's replicas
            before stopping them; 0 stops them immediately.
        user: account of the replicas of the project `default` whose service names no `user`; the
            daemon must run as root. Without it, they run under that project's own account.
        project_accounts: whether each project runs under its own account. With `false`, this node
            trusts all projects, and runs them as `user`, or else as the daemon's account.
        max_unpacked_size: maximum unpacked size of an artifact on this node, and of the outputs of
            a task, in bytes.
        max_unpacked_files: maximum number of files and folders in an artifact on this node.
        cache_size: disk space for cached artifacts and packages. Those in use are never deleted.
        image_cache_size: disk space for container images, and so the size of the largest. Those in
            use are never deleted.
        kept_files_size: disk space for the files that ended tasks have left, and as much for those
            of services. Beyond it the oldest are deleted, but never the newest folder, or a
            service's database.
        refuse: operations that are forbidden in this node's replicas: any of `exec`, `cp` and
            `port-forward`.
        network: settings of the private networks.
    """

    enabled: Switch = True
    ports: PortsText = "20000-29999"
    stop_timeout: SecondsOrZero = 30
    user: NameOrNull = None
    project_accounts: Switch = True
    max_unpacked_size: Bytes = 2 << 30
    max_unpacked_files: Count = 200_000
    cache_size: Bytes = 5 << 30
    image_cache_size: Bytes = 50 << 30
    kept_files_size: Bytes = 50 << 30
    refuse: Annotated[tuple[_RefusableOperation, ...], LengthBounds(0, 3)] = ()
    network: NetworkConfig = NetworkConfig()


@registry.block("the document", place="the top of the document")
class Config(Model):
    """The configuration of one process. Frozen, hashable, picklable; equal ones compare equal.

    Attributes:
        name: display name of this node; defaults to the host name.
        advertise: IP address at which others reach this node's replicas. Defaults to the local
            address of a worker's route to the servers, or to a server's address in `cluster.peers`.
        data_dir: directory for all state; some subdirectories can be configured separately.
        http: settings of the HTTP API.
        dns: settings of a server's DNS port.
        log: settings of the log.
        services: settings of the services that run on this node.
        artifacts: limits of the artifacts that this server stores.
        backups: the schedule of this server's backups.
        ca: how the keys of the cluster's CA are kept on this server's disk.
        cluster: what kind of cluster this process is part of.
        cluster_id: id of the cluster that this machine belongs to already. With it the daemon
            refuses to start without its data, instead of founding a cluster or enrolling anew.
        config_version: version of the configuration format; a configuration with a newer version is
            rejected.
    """

    name: Name = Field(default_factory=host_name, json_schema_extra={"default": "<host name>"})
    data_dir: FilePath = Field(
        default_factory=default_data_dir,
        json_schema_extra={"default": "/var/lib/zlayerd, or ~/.local/share/zlayerd without root"},
    )
    http: HttpConfig = HttpConfig()
    log: LogConfig = LogConfig()
    services: ServicesConfig = ServicesConfig()
    advertise: IpOrNull = None
    dns: DnsConfig = DnsConfig()
    artifacts: ArtifactsConfig = ArtifactsConfig()
    backups: BackupsConfig = BackupsConfig()
    ca: CaConfig = CaConfig()
    cluster: SerializeAsAny[ClusterMode] = SingleNode()
    cluster_id: NameOrNull = None
    config_version: Annotated[int, whole(1, CONFIG_VERSION)] = CONFIG_VERSION

    @field_validator("cluster")
    @classmethod
    def _place(cls, value: ClusterMode, info: ValidationInfo) -> ClusterMode:
        data_dir: pathlib.Path | None = info.data.get("data_dir")
        return value if data_dir is None else value.with_data_dir(data_dir)
