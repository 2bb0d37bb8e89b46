"""Blocks of the service file. Their defaults are the core's."""

from typing import TYPE_CHECKING, Annotated, Any, Literal, Self

from pydantic import BaseModel, Field, ValidationError, model_validator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Layer
from zlayer_native.model.reporting.problems import report
from zlayer_native.model.scalars import units
from zlayer_native.model.validation.fields import Count, Name, Rate, Switch, choice, whole
from zlayer_native.model.validation.model import Model
from zlayer_native.model.workload.defaults import default_of
from zlayer_native.model.workload.fields import (
    Cores,
    Devices,
    Duration,
    DurationOrNever,
    HeaderName,
    HeaderValue,
    IpAddress,
    LabelKey,
    Line,
    LogFiles,
    LogSize,
    PositiveDuration,
    ProbeInterval,
    RestartsOrNever,
    Signal,
    Size,
    Text,
    UrlPath,
    Words,
    decimal,
)
from zlayer_native.model.workload.messages import problems_of
from zlayer_native.model.workload.spellings import RESTART_POLICIES


def default(field: str) -> Any:
    """Return the core's default for a spec field, formatted as in the service file."""
    formatters: dict[str, Any] = {"ms": units.duration_text, "bytes": units.size_text}
    formatter = {**formatters, "thousandths": units.number}.get(field.rpartition("_")[2])
    return formatter(default_of(field)) if formatter else default_of(field)


class Block(Model):
    """Base of the file's models: frozen, strict about keys, and null means "not set".

    Raises:
        ConfigError: at construction, with a line for each problem.
    """

    if not TYPE_CHECKING:

        def __init__(self, **data: Any) -> None:
            try:
                BaseModel.__init__(self, **data)
            except ValidationError as error:
                layer = Layer()
                problems = problems_of(error, type(self), data, layer)
                raise report(problems, layer, what=type(self).__name__) from None

        __init__.__pydantic_base_init__ = True  # As in `Model`.


_NodeId = Annotated[int, whole(1, 2**53 - 1)]


class Place(Block):
    """Placement preferences for replicas.

    Attributes:
        affinity: how replicas are distributed over nodes. `spread` uses many nodes, and `pack` uses
            few. `pin` keeps each slot on its node: after a drain or a failure, the slot waits until
            that node returns or is removed. Jobs can't use `pin`. The default for jobs is `auto`,
            or `spread` if the job sets `over`. With `auto`, a task with GPUs goes to the fullest
            node that has room, and other tasks prefer nodes without GPUs.
        over: node label that defines the zones to spread over, such as `zone`.
        max_per_node: maximum number of replicas on a node; 0 means no limit.
        max_per_zone: maximum number of replicas in a zone; 0 means no limit.
        node: id of the only node that replicas may run on.
        nodes: ids of the only nodes that replicas may run on; at most 1,000.
        exclude: ids of nodes that replicas never run on; at most 1,000.
        partitions: the node must be in one of these partitions. A node's label `partition` lists
            its partitions, separated by dots: `gpu.long` means `gpu` and `long`.
        features: the node must have each of these as the key or the value of a label; `a|b` accepts
            either.
        gpu_type: words that the name of the node's GPU model must contain, such as `a100` or
            `a100_80gb`.
    """

    affinity: Annotated[
        Literal["spread", "pack", "pin", "auto"], choice("spread", "pack", "pin", "auto")
    ] = "spread"
    over: LabelKey | None = None
    max_per_node: Rate = 0
    max_per_zone: Rate = 0
    node: _NodeId | None = None
    nodes: tuple[_NodeId, ...] = ()
    exclude: tuple[_NodeId, ...] = ()
    partitions: tuple[Line, ...] = ()
    features: tuple[Text, ...] = ()
    gpu_type: Line | None = None


class Resources(Block):
    """The resources that one replica needs.

    Attributes:
        cpu: cores to reserve for each replica, such as `2`, `0.5` or `500m`.
        memory: memory to reserve for each replica, such as `512MiB`.
        devices: devices to reserve for each replica, by kind: a whole number as in `{gpu: 2}`, or a
            share of one device as in `{gpu: 0.25}`.
        limit: with `hard`, the kernel limits a replica to its `cpu` and `memory`, without swap.
            A node without the cgroup v2 controllers for that refuses to start the replica.
        pids: maximum number of processes and threads of a replica; further ones fail to start. It
            works without `limit: hard`, and needs the same support from the node.
        exclusive: a task shares its node with no other task, and gets all cores and GPUs that
            services have not reserved. `cpu` and `devices` are then minimums. Only for jobs.
        all_memory: a task gets all of its node's memory that services have not reserved. `memory`
            is then a minimum. Only for jobs.
    """

    cpu: Cores = 0
    memory: Size = "0B"
    devices: dict[Name, Devices] = Field(default_factory=dict)
    limit: Annotated[Literal["none", "hard"], choice("none", "hard")] = "none"
    pids: Annotated[int, whole(1, 4_194_304)] | None = None
    exclusive: Switch = False
    all_memory: Switch = False


class Health(Block):
    """A replica's health check: one of `http`, `https`, `tcp` or `exec`.

    Attributes:
        http: path that must answer with a status from 200 to 399.
        https: like `http`, but over TLS; the certificate is not checked.
        allow_4xx: let an `http` or `https` probe accept any status below 500, so that the path
            need not exist, and may need a login.
        tcp: the port must accept connections.
        exec: command that must exit with code 0.
        port: name of the port to probe; can be omitted if the service has only one.
        address: IP address to probe; by default the address that the replica listens on.
        headers: headers of an `http` or `https` probe, such as `{Host: shop.example.com}`; 2 KiB at
            most.
        every: interval between probes.
        timeout: timeout of one probe.
        start_within: time allowed between the start and the first successful probe.
        failures: consecutive failures that make a replica unhealthy.
    """

    http: UrlPath | None = None
    https: UrlPath | None = None
    allow_4xx: Switch = False
    tcp: Switch = False
    exec: Words | None = None
    port: Name | None = None
    address: IpAddress | None = None
    headers: dict[HeaderName, HeaderValue] = Field(default_factory=dict)
    every: ProbeInterval = "5s"
    timeout: PositiveDuration = "2s"
    start_within: Duration = "2m"
    failures: Count = 3

    @model_validator(mode="after")
    def _has_one_probe(self) -> Self:
        if sum(map(bool, (self.http, self.https, self.tcp, self.exec))) != 1:
            raise field_error(
                "exactly one probe is required",
                'http: "/path", https: "/path", tcp: true or exec: […]',
            )
        return self


class Restart(Block):
    """When a replica that has exited is restarted on its node.

    Attributes:
        on: `always`, `failure` or `never`: when a replica that exits is restarted on the same node.
            A replica that is not restarted is replaced, on that node or another, so use a job to
            run a program just once. `restart: always` is short for `restart: {on: always}`.
        delay: delay before the first restart.
        factor: factor by which the delay grows with each failure.
        max_delay: longest delay.
        jitter: fraction by which a delay varies at random.
        reset_after: the delay is reset once a replica has run for this long.
        give_up: number of consecutive restarts after which a replica counts as failed.
    """

    on: Annotated[Literal["always", "failure", "never"], choice("always", "failure", "never")] = (
        "always"
    )
    delay: Duration = default("restart.delay_ms")
    factor: Annotated[int | float, decimal(1000, 1_000_000)] = default("restart.factor_thousandths")
    max_delay: Duration = default("restart.max_delay_ms")
    jitter: Annotated[int | float, decimal(0, 1000)] = default("restart.jitter_thousandths")
    reset_after: Duration = default("restart.reset_after_ms")
    give_up: RestartsOrNever = "never"

    @model_validator(mode="before")
    @classmethod
    def _read_short_form(cls, data: Any) -> Any:
        """Read `restart: always` as `restart: {on: always}`, and other tools' words for it."""
        block = {"on": data} if isinstance(data, str) else data
        if isinstance(block, dict) and isinstance(on := block.get("on"), str):
            return {**block, "on": RESTART_POLICIES.get(on.lower(), on)}
        return block


class Update(Block):
    """How a new version is rolled out.

    Attributes:
        parallel: number of replicas to update at a time.
        order: `start_first` or `stop_first`. With a writable `host` volume, the default is
            `stop_first`. If the old and the new replica can't run at the same time, or there is no
            room for both, the old one stops first regardless, and `apply` reports this.
        healthy_for: how long a new replica must stay healthy.
        healthy_within: deadline for a new replica to become healthy; a replica that keeps exiting
            fails sooner.
        max_failures: number of failures of the new version to tolerate; faults of a node do not
            count.
        on_failure: what happens when an update fails: `rollback` returns to the previous version,
            and `hold` waits for an operator.
    """

    parallel: Count = default("update.parallel")
    order: Annotated[Literal["start_first", "stop_first"], choice("start_first", "stop_first")] = (
        "start_first"
    )
    healthy_for: Duration = default("update.healthy_for_ms")
    healthy_within: Duration = default("update.healthy_within_ms")
    max_failures: Rate = default("update.max_failures")
    on_failure: Annotated[Literal["rollback", "hold"], choice("rollback", "hold")] = "rollback"


class Stop(Block):
    """How a replica is asked to stop, and when it is killed.

    Attributes:
        signal: signal that asks a replica to stop.
        timeout: time between the stop signal and the kill of all of the replica's remaining
            processes.
        unready_first: time between a replica's removal from the endpoints and its stop signal; it
            is not part of `stop.timeout`. The default is 5s for a service with `route`, and 2s for
            a service with `network` but no `route`. Not for jobs.
    """

    signal: Signal = "SIGTERM"
    timeout: Duration = default("update.stop_within_ms")
    unready_first: Duration = "0s"


class Disconnect(Block):
    """What happens to replicas when their node is lost.

    Attributes:
        lost_after: how long after a node's lease expires its replicas count as lost.
        stop_on_worker_after: a worker that can't reach the servers stops the replicas by itself
            this long after its lease has expired, by its own clock. The lease lasts for the TTL
            plus `cluster.heartbeat_grace`, counted from the last heartbeat that a server answered.
        replace: start lost replicas on other nodes.
    """

    lost_after: Duration = default("disconnect.lost_after_ms")
    stop_on_worker_after: DurationOrNever = "never"
    replace: Switch = True


class Logs(Block):
    """How much of a replica's output is kept.

    Attributes:
        max_bytes: maximum size of one log file.
        files: number of log files to keep for each replica.
        keep_stopped: how long logs are kept after the replica has stopped.
    """

    max_bytes: LogSize = default("logs.max_bytes")
    files: LogFiles = default("logs.files")
    keep_stopped: Duration = default("logs.keep_stopped_ms")
