"""The spec of a service and its blocks. Twins of `zlayer_core::service::Spec` and its fields.

Durations are milliseconds. A field that is not required has a default in Rust; a spec that comes
from the core has every field but `Demand.attached`.
"""

from __future__ import annotations

from typing import Literal, NotRequired, TypeAlias, TypedDict

ServiceKind: TypeAlias = Literal["service", "per_node"]


class Exec(TypedDict):
    """A program with its arguments."""

    exec: list[str]


class PythonFunction(TypedDict):
    """A Python function, as `module:function`."""

    python: str


class HttpTarget(TypedDict):
    """Name of a port, and a path from the `/` on."""

    port: str
    path: str


class HttpProbe(TypedDict):
    """A `GET`; a status of 200 to 399 is healthy."""

    http: HttpTarget


class TcpTarget(TypedDict):
    """Name of a port."""

    port: str


class TcpProbe(TypedDict):
    """A connection; one that is accepted is healthy."""

    tcp: TcpTarget


class Endpoint(TypedDict):
    """What is spoken, the name of a port, a path (empty for TCP), and an IP address."""

    scheme: Literal["tcp", "http", "https"]
    port: str
    path: str
    #: None: where the port is listened on.
    address: NotRequired[str | None]


class EndpointProbe(TypedDict):
    """A probe over TLS, or at a given address."""

    endpoint: Endpoint


Probe: TypeAlias = HttpProbe | TcpProbe | Exec | EndpointProbe


class Health(TypedDict):
    """How the health of a replica is found out."""

    probe: Probe
    every_ms: NotRequired[int]
    timeout_ms: NotRequired[int]
    start_within_ms: NotRequired[int]
    #: Failures in a row that make a healthy replica unhealthy.
    failures: NotRequired[int]


class Restart(TypedDict, total=False):
    """When a replica is started again on its node."""

    on: Literal["always", "failure", "never"]
    delay_ms: int
    factor_thousandths: int
    max_delay_ms: int
    jitter_thousandths: int
    reset_after_ms: int
    #: Restarts in a row without a good run; None for never.
    give_up_after: int | None


class Logs(TypedDict, total=False):
    """How much of a replica's output is kept."""

    #: Size of one file.
    max_bytes: int
    files: int
    keep_stopped_ms: int


class DeviceDemand(TypedDict):
    """Devices of one kind that a replica needs."""

    kind: str
    #: Less than 1,000: a share of one device.
    thousandths: int


class PortDemand(TypedDict):
    """A port that a replica needs."""

    name: str
    #: 0 for one of the node's range.
    port: int


class Demand(TypedDict, total=False):
    """What a replica needs, and where. An empty text or a maximum of 0 restricts nothing."""

    #: Name of the service if programs run it themselves; the core fills it in.
    attached: str
    os: str
    arch: str
    selector: str
    cpu_millicores: int
    memory_bytes: int
    devices: list[DeviceDemand]
    ports: list[PortDemand]
    affinity: Literal["spread", "pack", "pin"]
    #: Key of the label that tells zones apart.
    over: str
    max_per_node: int
    max_per_zone: int


class UpdatePolicy(TypedDict, total=False):
    """How one version follows another."""

    parallel: int
    order: Literal["start_first", "stop_first"]
    healthy_for_ms: int
    healthy_within_ms: int
    max_failures: int
    on_failure: Literal["rollback", "hold"]
    stop_within_ms: int


class Disconnect(TypedDict, total=False):
    """What follows when a node is lost."""

    lost_after_ms: int
    #: None for never.
    stop_on_worker_after_ms: int | None
    replace: bool


class Spec(TypedDict):
    """What a service is: one version of it, as the core reads it.

    `zlayer_native.services` converts it from and to the service file's form.
    """

    run: Exec | PythonFunction | Literal["attached"]
    kind: NotRequired[ServiceKind]
    singleton: NotRequired[bool]
    env: NotRequired[dict[str, str]]
    workdir: NotRequired[str | None]
    umask: NotRequired[int | None]
    user: NotRequired[str | None]
    limit: NotRequired[Literal["none", "hard"]]
    health: NotRequired[Health | None]
    restart: NotRequired[Restart]
    stop_signal: NotRequired[int]
    logs: NotRequired[Logs]
    place: NotRequired[Demand]
    update: NotRequired[UpdatePolicy]
    disconnect: NotRequired[Disconnect]
