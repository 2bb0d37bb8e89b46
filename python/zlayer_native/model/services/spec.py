"""Conversion of a declared service to the core's `Spec` and back.

One table drives both directions: each row has a key of the service file, the field of the spec, and
how the value is converted.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, cast

from zlayer_native.model.generated.spec import Spec
from zlayer_native.model.reporting.origins import look_up
from zlayer_native.model.scalars import units
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.workload.artifact import artifact_from_spec, artifact_to_spec
from zlayer_native.model.workload.fields import NEVER
from zlayer_native.model.workload.files import files_from_spec, files_to_spec
from zlayer_native.model.workload.image import image_to_spec, run_from_spec
from zlayer_native.model.workload.keep import add_keep, volumes_from_spec
from zlayer_native.model.workload.mounts import mounts_from_spec, mounts_to_spec
from zlayer_native.model.workload.network import (
    declared_ports,
    published_from_spec,
    published_to_spec,
)
from zlayer_native.model.workload.requirements import requirements_from_spec, requirements_to_spec
from zlayer_native.model.workload.variables import needs_strict_worker
from zlayer_native.model.workload.workload import Workload

_Convert = Callable[[Any], Any]

#: The variable that stores `allow_plaintext`. A field of the spec would need a feature level, and
#: the refusals that the key lifts apply at every level.
_ALLOW_PLAINTEXT = "REPLICA_ALLOW_PLAINTEXT"


class _Codec(NamedTuple):
    to_spec: _Convert
    from_spec: _Convert


def _same(value: Any) -> Any:
    return value


def _optional(codec: _Codec, nothing: object = None) -> _Codec:
    """Return a codec like `codec` that also maps None in the spec to `nothing` in the file."""
    return _Codec(
        lambda value: None if value == nothing else codec.to_spec(value),
        lambda value: nothing if value is None else codec.from_spec(value),
    )


_SAME = _Codec(_same, _same)
_MS = _Codec(units.milliseconds, units.duration_text)
_BYTES = _Codec(units.byte_count, units.size_text)
_THOUSANDTHS = _Codec(units.thousandths, units.number)
_SIGNAL = _Codec(units.signal_number, units.signal_name)
_MODE = _optional(_Codec(units.mode, units.mode_text))
_TEXT = _Codec(lambda value: value or "", lambda value: value or None)
# Maps are sorted by key in both forms, so that reordering the file creates no new version.
_ENV = _Codec(_same, lambda env: dict(sorted(env.items())))
_SET = _Codec(lambda items: sorted(set(items)), _same)
_DEVICES = _Codec(
    lambda kinds: [
        {"kind": kind, "thousandths": units.thousandths(count)}
        for kind, count in sorted(kinds.items())
    ],
    lambda items: dict(sorted((item["kind"], units.number(item["thousandths"])) for item in items)),
)
_PORTS = _Codec(
    lambda ports: [
        {"name": name, "port": 0 if port == "auto" else port}
        for name, port in sorted(ports.items())
    ],
    lambda items: dict(sorted((item["name"], item["port"] or "auto") for item in items)),
)

#: Key of the service file, field of the spec, and conversion, in the file's order. The program and
#: the probe have several forms, and are converted separately.
_FIELDS = (
    ("kind", "kind", _SAME),
    ("singleton", "singleton", _SAME),
    ("user", "user", _SAME),
    ("workdir", "workdir", _SAME),
    ("umask", "umask", _MODE),
    ("env", "env", _ENV),
    ("select", "place.selector", _TEXT),
    ("os", "place.os", _TEXT),
    ("arch", "place.arch", _TEXT),
    ("place.affinity", "place.affinity", _SAME),
    ("place.over", "place.over", _TEXT),
    ("place.max_per_node", "place.max_per_node", _SAME),
    ("place.max_per_zone", "place.max_per_zone", _SAME),
    ("place.node", "place.node", _SAME),
    ("place.nodes", "place.nodes", _SET),
    ("place.exclude", "place.exclude", _SET),
    ("place.partitions", "place.traits.partitions", _SET),
    ("place.features", "place.traits.features", _SET),
    ("place.gpu_type", "place.traits.gpu_type", _TEXT),
    ("resources.cpu", "place.cpu_millicores", _THOUSANDTHS),
    ("resources.memory", "place.memory_bytes", _BYTES),
    ("resources.devices", "place.devices", _DEVICES),
    ("resources.limit", "limit", _SAME),
    ("resources.pids", "pids", _SAME),
    ("resources.exclusive", "place.exclusive", _SAME),
    ("resources.all_memory", "place.all_memory", _SAME),
    ("ports", "place.ports", _PORTS),
    ("health.every", "health.every_ms", _MS),
    ("health.timeout", "health.timeout_ms", _MS),
    ("health.start_within", "health.start_within_ms", _MS),
    ("health.failures", "health.failures", _SAME),
    ("restart.on", "restart.on", _SAME),
    ("restart.delay", "restart.delay_ms", _MS),
    ("restart.factor", "restart.factor_thousandths", _THOUSANDTHS),
    ("restart.max_delay", "restart.max_delay_ms", _MS),
    ("restart.jitter", "restart.jitter_thousandths", _THOUSANDTHS),
    ("restart.reset_after", "restart.reset_after_ms", _MS),
    ("restart.give_up", "restart.give_up_after", _optional(_SAME, NEVER)),
    ("update.parallel", "update.parallel", _SAME),
    ("update.order", "update.order", _SAME),
    ("update.healthy_for", "update.healthy_for_ms", _MS),
    ("update.healthy_within", "update.healthy_within_ms", _MS),
    ("update.max_failures", "update.max_failures", _SAME),
    ("update.on_failure", "update.on_failure", _SAME),
    ("stop.signal", "stop_signal", _SIGNAL),
    ("stop.timeout", "update.stop_within_ms", _MS),
    ("stop.unready_first", "update.unready_first_ms", _MS),
    ("disconnect.lost_after", "disconnect.lost_after_ms", _MS),
    (
        "disconnect.stop_on_worker_after",
        "disconnect.stop_on_worker_after_ms",
        _optional(_MS, NEVER),
    ),
    ("disconnect.replace", "disconnect.replace", _SAME),
    ("logs.max_bytes", "logs.max_bytes", _BYTES),
    ("logs.files", "logs.files", _SAME),
    ("logs.keep_stopped", "logs.keep_stopped_ms", _MS),
)


def to_spec(service: Service) -> Spec:
    """Return the spec of a declared service, with every field."""
    spec = shared_spec(service, service.model_dump(mode="json"))
    if service.attached:
        spec["run"] = "attached"
    if service.health is not None:
        spec["health"] = {"probe": _probe_to_spec(service), **spec["health"]}
        if service.health.headers:
            spec["health"]["headers"] = dict(service.health.headers)
        if service.health.allow_4xx:
            spec["health"]["allow_4xx"] = True
    if (route := service.route) is not None:
        spec["route"] = {"hosts": list(route.host), "path": route.path, "port": service.route_port}
        if route.middlewares:
            spec["route"]["middlewares"] = list(route.middlewares)
    if service.certificates:
        spec["certificates"] = dict(service.certificates)
    if service.disposable:
        spec["disposable"] = sorted(set(service.disposable))
    if service.aliases:
        spec["network"]["aliases"] = list(service.aliases)
    if service.hostname:
        spec["network"]["hostname"] = service.hostname
    if service.publish:
        spec["network"]["publish"] = published_to_spec(service.publish)
    return cast("Spec", spec)


def shared_spec(workload: Workload, declared: Mapping[str, Any]) -> dict[str, Any]:
    """Return the part of a spec that services and jobs share; `declared` is the file's form."""
    run = {"exec": list(workload.exec)} if workload.exec else {"python": workload.python}
    spec: dict[str, Any] = {"run": run} | image_to_spec(vars(workload))
    if workload.artifact is not None:
        spec["artifact"] = artifact_to_spec(workload.artifact)
    if workload.requirements is not None:
        spec["requirements"] = requirements_to_spec(workload.requirements)
    if workload.extra_requirements:
        spec["extra_requirements"] = list(workload.extra_requirements)
    if workload.python_version is not None:
        spec["python_version"] = workload.python_version
    if workload.env_from_secret:
        spec["env_from_secret"] = dict(workload.env_from_secret)
    if workload.build:
        spec["build"] = list(workload.build)
    for name, volume in sorted(workload.volumes.items()):
        spec.setdefault("volumes", {})[name] = volume.model_dump(exclude_defaults=True)
    add_keep(spec, vars(workload))
    if workload.needs:
        spec["needs"] = sorted(set(workload.needs))
    if needs_strict_worker(workload):
        spec["strict"] = True
    if workload.allow:
        spec["allow"] = list(workload.allow)
    if workload.files:
        spec |= files_to_spec(workload.files)
    if workload.mounts:
        spec["mounts"] = mounts_to_spec(workload.mounts, has_artifact="artifact" in spec)
    for key, field, codec in _FIELDS:
        if _has(declared, key):
            _put(spec, field, codec.to_spec(look_up(declared, _path(key))))
    if workload.allow_plaintext:
        spec["env"][_ALLOW_PLAINTEXT] = "\n".join(sorted(set(workload.allow_plaintext)))
    if workload.network:
        spec["network"] = {"names": list(workload.network)}
        if workload.ports:
            spec["network"]["ports"], spec["place"]["ports"] = spec["place"]["ports"], []
    spec.setdefault("health", None)
    if not spec["update"]["unready_first_ms"]:
        del spec["update"]["unready_first_ms"]  # As the core writes it.
    spec["place"]["traits"] = {
        key: value for key, value in spec["place"]["traits"].items() if value
    }
    for key in ("node", "nodes", "exclude", "traits", "exclusive", "all_memory"):
        if not spec["place"][key]:
            del spec["place"][key]
    if spec["pids"] is None:
        del spec["pids"]
    return spec


def _probe_to_spec(service: Service) -> dict[str, Any]:
    health = service.health
    assert health is not None  # noqa: S101 - the caller checked
    if health.exec is not None:
        return {"exec": list(health.exec)}
    if health.https is not None or health.address is not None:
        endpoint = {
            "scheme": "tcp" if health.tcp else "http" if health.http else "https",
            "port": service.health_port,
            "path": health.http or health.https or "",
            "address": health.address,
        }
        return {"endpoint": endpoint}
    if health.http is not None:
        return {"http": {"port": service.health_port, "path": health.http}}
    return {"tcp": {"port": service.health_port}}


def declaration_of(name: str, replicas: int | None, spec: Spec) -> dict[str, Any]:
    """Return a service in the service file's form, with every default, and maps in order of key.

    Args:
        name: name of the service.
        replicas: how many are wanted; None leaves the key out.
        spec: the core's spec of the service, with every field.
    """
    kind = spec.get("kind", "service")
    declared: dict[str, Any] = {"name": name, "kind": kind}
    if replicas is not None and kind == "service":
        declared["replicas"] = replicas
    if artifact := spec.get("artifact"):
        declared["artifact"] = artifact_from_spec(dict(artifact))
    if requirements := spec.get("requirements"):
        declared["requirements"] = requirements_from_spec(requirements)
    if extra_requirements := spec.get("extra_requirements"):
        declared["extra_requirements"] = list(extra_requirements)
    if python_version := spec.get("python_version"):
        declared["python_version"] = python_version
    if build := spec.get("build"):
        declared["build"] = list(build)
    run = spec["run"]
    declared.update({"attached": True} if run == "attached" else run_from_spec(spec))
    health = spec.get("health")
    for key, field, codec in _FIELDS:
        if key == "select":
            declared |= _private_material(name, spec)
        if key == "health.every":
            declared |= _network_keys(spec)
            declared["health"] = None if health is None else _probe_from_spec(health["probe"])
            if health and (headers := health.get("headers")):
                declared["health"]["headers"] = dict(sorted(headers.items()))
            if health and health.get("allow_4xx"):
                declared["health"]["allow_4xx"] = True
            if route := spec.get("route"):
                host = route["hosts"] if route["hosts"][1:] else route["hosts"][0]
                declared["route"] = {"host": host, "path": route["path"], "port": route["port"]}
                if middlewares := route.get("middlewares"):
                    declared["route"]["middlewares"] = list(middlewares)
        if _has(spec, field):
            _put(declared, key, codec.from_spec(look_up(spec, _path(field))))
    if allowed := declared.get("env", {}).pop(_ALLOW_PLAINTEXT, ""):
        declared["allow_plaintext"] = allowed.split("\n")
    if "route" in declared or ("network" in declared and kind != "job"):
        # Write the zero explicitly: with a route or a network, an omitted `unready_first` would get
        # a nonzero default.
        declared["stop"].setdefault("unready_first", "0s")
    return declared


def _network_keys(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return those keys of a private network that are set."""
    if not (network := spec.get("network")):
        return {}
    names = sorted(network["names"])
    keys = {
        "ports": _PORTS.from_spec(declared_ports(spec)),
        "network": names if names[1:] else names[0],
        "aliases": sorted(network.get("aliases", ())),
        "hostname": network.get("hostname"),
        "publish": published_from_spec(spec),
    }
    return {key: value for key, value in keys.items() if value}


def _private_material(name: str, spec: Spec) -> dict[str, Any]:
    """Return only the keys that are set."""
    keys = {
        "env_from_secret": dict(sorted(spec.get("env_from_secret", {}).items())),
        "files": files_from_spec(spec),
        "mounts": mounts_from_spec(spec),
        "certificates": dict(sorted(spec.get("certificates", {}).items())),
        **volumes_from_spec(name, spec),
        "needs": list(spec.get("needs", ())),
        "allow": list(spec.get("allow", ())),
    }
    return {key: value for key, value in keys.items() if value}


def _probe_from_spec(probe: Mapping[str, Any]) -> dict[str, Any]:
    if endpoint := probe.get("endpoint"):
        address = {"address": endpoint["address"]} if endpoint["address"] else {}
        return {endpoint["scheme"]: endpoint["path"] or True, "port": endpoint["port"], **address}
    if "http" in probe:
        return {"http": probe["http"]["path"], "port": probe["http"]["port"]}
    return {"tcp": True, "port": probe["tcp"]["port"]} if "tcp" in probe else dict(probe)


def normalized(service: Service) -> dict[str, Any]:
    """Return a declared service with every default, as `declaration_of` does."""
    return declaration_of(service.name, service.replicas, to_spec(service))


def _path(dotted: str) -> tuple[str, ...]:
    return tuple(dotted.split("."))


def _has(data: object, dotted: str) -> bool:
    *parents, last = _path(dotted)
    block = look_up(data, tuple(parents))
    return isinstance(block, dict) and last in block


def _put(data: dict[str, Any], dotted: str, value: object) -> None:
    *parents, last = _path(dotted)
    for key in parents:
        data = data.setdefault(key, {})
    data[last] = value
