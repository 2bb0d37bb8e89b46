"""Blocks of the service file. Their defaults are the core's."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Literal, Self

from pydantic import BaseModel, Field, ValidationError, model_validator

from zlayer_native._bridge.spec import default_of
from zlayer_native.config.fields import Count, Name, Rate, Switch, choice, whole
from zlayer_native.config.model import Model
from zlayer_native.config.reporting.field_errors import field_error
from zlayer_native.config.reporting.origins import Layer
from zlayer_native.config.reporting.problems import report
from zlayer_native.services import units
from zlayer_native.services.fields import (
    Cores,
    Devices,
    Duration,
    DurationOrNever,
    IpAddress,
    LabelKey,
    LogFiles,
    LogSize,
    PositiveDuration,
    ProbeInterval,
    RestartsOrNever,
    Signal,
    Size,
    UrlPath,
    Words,
    decimal,
)
from zlayer_native.services.messages import problems_of
from zlayer_native.services.spellings import RESTART_POLICIES


def default(field: str) -> Any:
    """Return the core's default for a field of its spec, in the file's form of that unit."""
    forms: dict[str, Any] = {"ms": units.duration_text, "bytes": units.size_text}
    form = {**forms, "thousandths": units.number}.get(field.rpartition("_")[2])
    return form(default_of(field)) if form else default_of(field)


class Block(Model):
    """Base of the file's models: frozen, strict about keys, null stands for "not set".

    Raises:
        ConfigError: at construction, with a line for each problem.
    """

    if not TYPE_CHECKING:

        def __init__(self, **data: Any) -> None:
            try:
                BaseModel.__init__(self, **data)
            except ValidationError as error:
                layer = Layer()
                found = problems_of(error, type(self), data, layer)
                raise report(found, layer, what=type(self).__name__) from None

        __init__.__pydantic_base_init__ = True  # As in `Model`.


class Place(Block):
    """Placement preferences for replicas."""

    affinity: Annotated[Literal["spread", "pack", "pin"], choice("spread", "pack", "pin")] = (
        "spread"
    )
    over: LabelKey | None = None
    max_per_node: Rate = 0
    max_per_zone: Rate = 0
    node: Annotated[int, whole(1, 2**53 - 1)] | None = None


class Resources(Block):
    """The resources that one replica needs."""

    cpu: Cores = 0
    memory: Size = "0B"
    devices: dict[Name, Devices] = Field(default_factory=dict)
    limit: Annotated[Literal["none", "hard"], choice("none", "hard")] = "none"


class Health(Block):
    """A replica's health check: one of `http`, `https`, `tcp` or `exec`."""

    http: UrlPath | None = None
    https: UrlPath | None = None
    tcp: Switch = False
    exec: Words | None = None
    port: Name | None = None
    address: IpAddress | None = None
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
    """When a replica that has exited is restarted on its node."""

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
    """How a new version is rolled out."""

    parallel: Count = default("update.parallel")
    order: Annotated[Literal["start_first", "stop_first"], choice("start_first", "stop_first")] = (
        "start_first"
    )
    healthy_for: Duration = default("update.healthy_for_ms")
    healthy_within: Duration = default("update.healthy_within_ms")
    max_failures: Rate = default("update.max_failures")
    on_failure: Annotated[Literal["rollback", "hold"], choice("rollback", "hold")] = "rollback"


class Stop(Block):
    """How a replica is asked to stop, and when it is killed."""

    signal: Signal = "SIGTERM"
    timeout: Duration = default("update.stop_within_ms")
    unready_first: Duration = "0s"


class Disconnect(Block):
    """What happens to replicas when their node is lost."""

    lost_after: Duration = default("disconnect.lost_after_ms")
    stop_on_worker_after: DurationOrNever = "never"
    replace: Switch = True


class Logs(Block):
    """How much of a replica's output is kept."""

    max_bytes: LogSize = default("logs.max_bytes")
    files: LogFiles = default("logs.files")
    keep_stopped: Duration = default("logs.keep_stopped_ms")
