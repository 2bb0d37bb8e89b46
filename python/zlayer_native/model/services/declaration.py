"""A service as users declare it."""

import functools
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Literal, Self, Unpack

from pydantic import BeforeValidator, Field, model_validator

from zlayer_native._public import public
from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import nearest, shown
from zlayer_native.model.services.route import UNREADY_FIRST, Route
from zlayer_native.model.validation.fields import Switch, choice
from zlayer_native.model.workload.blocks import Health, Restart, Update
from zlayer_native.model.workload.fields import Replicas
from zlayer_native.model.workload.files import FileName
from zlayer_native.model.workload.keep import DisposablePath
from zlayer_native.model.workload.network_fields import (
    NETWORK_UNREADY_FIRST,
    Aliases,
    Hostname,
    Published,
)
from zlayer_native.model.workload.spellings import means_job
from zlayer_native.model.workload.volumes import may_hold_data
from zlayer_native.model.workload.workload import Errors, Workload, as_list
lazy from zlayer_native.model.workload.keywords import ServiceKeywords

#: Keys that only apply to replicas that a worker runs as processes.
_PROCESS_KEYS = (
    ("artifact",),
    ("requirements",),
    ("extra_requirements",),
    ("python_version",),
    ("env_from_secret",),
    ("files",),
    ("volumes",),
    ("keep",),
    ("disposable",),
    ("allow",),
    ("image",),
    ("sandbox",),
    ("user",),
    ("workdir",),
    ("umask",),
    ("needs",),
    ("resources", "limit"),
    ("resources", "pids"),
    ("health",),
    ("stop", "signal"),
    ("logs",),
)

#: The values of `kind` in a file.
_KINDS = ("service", "per_node", "job")


@public
class Service(Workload):
    """A service: its name, how to run a replica, and the rules for managing its replicas.

    It also has the keys of `Workload`, which say what to run and where.

    Attributes:
        kind: `service` runs `replicas` copies. `per_node` runs one replica on each matching node,
            and stops it when the node no longer matches.
        replicas: number of replicas; if omitted, an existing service keeps its number and a new one
            gets 1.
        singleton: two replicas never run at the same time, except during a network partition in
            mode `static`.
        attached: the cluster starts no process, and assigns the replicas to your own programs that
            embed a `Worker`. Use it in place of `exec`.
        aliases: up to 16 more names of the service in its networks.
        hostname: the host name of all the service's replicas; only with `network`. By default each
            slot gets its own host name, such as `web-0-d9bc91`. A replica whose volume holds
            data from before feature level 9 gets the node's host name instead.
        publish: with `network`, up to 64 ports that are open on the nodes that run the service, as
            `[[ADDRESS:]NODE_PORT:]PORT[/udp]`: `"8080:80"`, `"127.0.0.1:9000:9000"`, `"53/udp"`,
            `"7000-7009"`. A single number is both the node's port and the replica's.
        disposable: paths whose data may be deleted with a replica, such as `[cache.db, tmp/]`; `.`
            is the whole artifact. An absolute path is a `VOLUME` of the image, which then gets no
            volume.
        health: the health probe, one of `http`, `https`, `tcp` and `exec`; without a probe, a
            replica is healthy as long as it runs.
        route: the hosts and the path for which the ingress sends requests to this service. With a
            route, `stop.unready_first` is 5s by default, and health probes send the route's first
            host in their `Host` header.
        certificates: certificates to check before an update. Each entry names two of the `files`, a
            PEM certificate and its private key: `{tls.crt: tls.key}`. If a key does not match its
            certificate, the update fails before any replica stops.
    """

    noun: ClassVar[str] = "service"

    kind: Annotated[Literal["service", "per_node"], choice("service", "per_node")] = "service"
    replicas: Replicas | None = None
    singleton: Switch = False
    attached: Switch = False
    aliases: Aliases = ()
    hostname: Hostname | None = None
    publish: Published = ()
    disposable: Annotated[tuple[DisposablePath, ...], BeforeValidator(as_list)] = ()
    health: Health | None = None
    route: Route | None = None
    certificates: dict[FileName, FileName] = Field(default_factory=dict)
    restart: Restart = Restart()
    update: Update = Update()

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[ServiceKeywords]) -> None: ...

    @property
    def health_port(self) -> str | None:
        """Name of the port that is probed: the one that is named, or the only one."""
        if self.health is None or self.health.exec is not None:
            return None
        only = next(iter(self.ports)) if len(self.ports) == 1 else None
        return self.health.port or only

    @property
    def route_port(self) -> str:
        """Name of the port that a route leads to: the named one, the only one, or `http`."""
        default_port = next(iter(self.ports)) if len(self.ports) == 1 else "http"
        return (self.route.port if self.route else None) or default_port

    @model_validator(mode="before")
    @classmethod
    def _reject_job(cls, data: Any) -> Any:
        """Reject a job with a single error, instead of one for each of its keys."""
        if isinstance(data, dict) and means_job(data.get("kind")):
            expected = "service or per_node; use `zlayerd job apply` for kind: job"
            raise field_errors([(("kind",), field_error("this is a job", expected))])
        kind = data.get("kind") if isinstance(data, dict) else None
        if isinstance(kind, str) and kind not in _KINDS:
            # The other keys can't be judged before it is known whether this is a job.
            closest = "job" if "job" in kind.lower() else nearest(kind, _KINDS)
            hint = f", did you mean {closest}?" if closest else ""
            error = field_error(f"got {shown(kind)}{hint}", f"one of {', '.join(_KINDS)}")
            raise field_errors([(("kind",), error)])
        return data

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        errors = [
            *self._contradictions(),
            *self._shared_errors(),
            *self._health_errors(),
            *self._network_errors(),
        ]
        if errors:
            raise field_errors(errors)
        if self.route is not None:
            self._set_default("stop", "unready_first", UNREADY_FIRST)
        elif self.network:
            self._set_default("stop", "unready_first", NETWORK_UNREADY_FIRST)
        writable = (volume.host for volume in self.volumes.values() if not volume.read_only)
        if any(host and may_hold_data(host) for host in writable):
            self._set_default("update", "order", "stop_first")
        return self

    def _commands(self) -> Iterator[tuple[Path, tuple[str, ...]]]:
        yield from super()._commands()
        if self.health is not None and self.health.exec:
            yield ("health", "exec"), self.health.exec

    def _own_variables(self) -> tuple[str, ...]:
        return () if self.attached else super()._own_variables()

    def _contradictions(self) -> Errors:
        expected = 'exec: ["program", …], python: module:function or attached: true'
        yield from self._driver_errors(("exec", "python", "attached"), expected)
        yield from self._process_keys() if self.attached else self._requirements_errors()
        if self.route is not None and self.route_port not in self.ports:
            message = f"there is no port {self.route.port}" if self.route.port else "missing"
            expected = f"one of the service's ports ({', '.join(self.ports) or 'it has none'})"
            yield ("route", "port"), field_error(message, expected)
        for certificate, key in self.certificates.items():
            for name in sorted({certificate, key} - self.files.keys()):
                expected = f"one of its files ({', '.join(self.files) or 'it has none'})"
                yield (
                    ("certificates", certificate),
                    field_error(f"there is no file {name}", expected),
                )
        if self.kind == "per_node" and self.replicas is not None:
            message = "a service of kind per_node has one replica on each node"
            yield ("replicas",), field_error(message, "no number")
        if self.kind == "per_node" and self.singleton:
            message = "a per_node service can't be a singleton"
            yield ("singleton",), field_error(message, "kind: service")
        if self.singleton and (self.replicas or 0) > 1:
            message = f"a singleton has one replica at most, got {self.replicas}"
            yield ("replicas",), field_error(message, "1, or singleton: false", sibling="singleton")

    def _network_errors(self) -> Errors:
        if self.aliases and not self.network:
            reason = "they are names in a private network, and there is none"
            yield ("aliases",), field_error(reason, "network: NAME beside it")
        if self.hostname and not self.network:
            reason = "without a private network, a replica has its node's host name"
            yield ("hostname",), field_error(reason, "network: NAME beside it")
        if self.publish and not self.network:
            reason = "without a private network, the program listens on the node's ports itself"
            yield (
                ("publish",),
                field_error(reason, "network: NAME beside it, or ports in its place"),
            )
        if self.name.lower() in map(str.lower, self.aliases):
            yield ("aliases",), field_error(f"{self.name} is the service's name", "other names")
        if self.network and self.name.lower() == "localhost":
            reason = "in a network, localhost is the replica itself"
            yield ("name",), field_error(reason, "another name")

    def _process_keys(self) -> Errors:
        """Yield an error for each key that an attached service can't have."""
        unset = Service.model_construct(name=self.name)
        for path in _PROCESS_KEYS:
            value, default = (functools.reduce(getattr, path, service) for service in (self, unset))
            if value != default:
                message = (
                    "an attached service has no processes: its handlers run inside your programs"
                )
                yield path, field_error(message, "no such key with attached")

    def _health_errors(self) -> Errors:
        if self.health is None:
            return
        port = self.health.port
        if self.health.headers and not (self.health.http or self.health.https):
            yield (
                ("health", "headers"),
                field_error("this probe sends none", "http or https with it"),
            )
        if self.health.allow_4xx and not (self.health.http or self.health.https):
            message = "this probe gets no HTTP status"
            yield ("health", "allow_4xx"), field_error(message, "http or https with it")
        if self.health.exec is not None:
            if port is not None:
                yield (
                    ("health", "port"),
                    field_error("an exec probe takes no port", "http or tcp with it"),
                )
            if self.health.address is not None:
                message = "an exec probe takes no address"
                yield ("health", "address"), field_error(message, "http or tcp with it")
        elif self.health_port not in self.ports:
            message = "missing" if port is None else f"there is no port {port}"
            expected = f"one of the service's ports ({', '.join(self.ports) or 'it has none'})"
            yield ("health", "port"), field_error(message, expected)
