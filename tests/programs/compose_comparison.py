"""Compares an import with the output of `docker compose config`, value by value.

What counts as an equivalent is stated here, from the manuals of Compose and of service files, and
takes nothing from the importer. A value that this module does not know must be named in a note.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from zlayer_native.model.workload.variables import fill
from zlayer_native.replicas.lanes import filled_command

#: The keys and list indexes that lead to a value.
Keys = tuple[Any, ...]

_SECONDS = {"d": 86400, "h": 3600, "m": 60, "s": 1, "ms": 1e-3, "µs": 1e-6}
_ALL_ADDRESSES = "0.0.0.0"


def leaves(value: Any, keys: Keys = ()) -> Iterator[tuple[Keys, Any]]:
    if value and isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(inner, (*keys, key))
    else:
        yield keys, value


def seconds(text: str) -> float:
    parts = re.findall(r"([\d.]+)([a-zµ]+)", text)
    return round(sum(float(count) * _SECONDS[unit] for count, unit in parts), 6)


def size(text: object) -> float:
    count, unit = re.findall(r"([\d.]+)([kmg]?)", str(text).lower())[0]
    return float(count) * 1024 ** " kmg".index(unit or " ")


def numbers(text: str) -> range:
    bounds = [*map(int, text.split("-"))]
    return range(bounds[0], bounds[-1] + 1)


def as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


@dataclass
class Comparison:
    """Compose's `model`, and the `documents`, `secrets` and `notes` of its import."""

    model: Mapping[str, Any]
    documents: Mapping[str, Mapping[str, Any]]
    secrets: Mapping[str, bytes | None]
    notes: Sequence[str]
    #: The variables that Compose was run with.
    variables: Mapping[str, str]

    def unnamed_differences(self) -> list[str]:
        """Return the values that were changed, dropped or added without a note."""
        differences = [
            (keys, value) for keys, value in leaves(self.model) if not self._is_carried(keys, value)
        ]
        for name in self.model["services"]:
            differences += _Service(self, name).additions()
        return [
            f"{'.'.join(map(str, keys))} = {value!r}"
            for keys, value in differences
            if not self._is_named(keys, value)
        ]

    def _is_carried(self, keys: Keys, value: Any) -> bool:
        project = self.model["name"]
        match keys:
            case ("services", name, *rest):
                return value == {} or _Service(self, name).has((*rest,), value)
            case ("name",):
                return True
            case ("networks", key, "name"):
                used = (as_list(document.get("network")) for document in self.documents.values())
                return value == f"{project}_{key}" or any(value in names for names in used)
            case ("networks", _, "driver"):
                return value == "bridge"
            case ("networks", _, "attachable"):  # Any service of the project may join.
                return True
            case ("networks", _, "internal"):  # Only `--allow-outbound` gives it up.
                return True
            case ("volumes", key, "name"):
                return value == f"{project}_{key}"
            case ("volumes", _, "driver"):
                return value == "local"
            case ("volumes", key, "driver_opts", option):
                device = self.model["volumes"][key]["driver_opts"].get("device")
                is_mounted = any(
                    volume.get("host") == device
                    for document in self.documents.values()
                    for volume in document.get("volumes", {}).values()
                )
                return is_mounted and (option == "device" or value in ("none", "bind", "bind,ro"))
            case (
                "secrets" | "configs",
                _,
                "name" | "file" | "environment" | "content" | "external",
            ):
                return True  # The content is compared where a service mounts it.
        return value == {} or str(keys[0]).startswith("x-")

    def _is_named(self, keys: Keys, value: Any) -> bool:
        """Whether a note is about this very value, and not just about its neighbours."""
        owner = keys[1]
        path = keys[2:] if keys[0] == "services" else (keys[0], *keys[2:])
        if {"command", "entrypoint", "test"} & {*path[-2:-1]}:  # A command is one value.
            path = path[:-1]
        marks = {str(mark) for mark in self._marks(keys, value)}
        for note in self.notes:
            head, _, text = note.partition(": ")
            key, _, subjects = head.removesuffix(")").partition(" (")
            words = key.split(".")
            if (words, path[0]) == (["expose"], "ports"):  # The warning about open ports.
                words = ["ports"]
            if words[0] != path[0] or not {*words} <= {*path, *marks}:
                continue
            is_marked = any(re.search(rf"(?<![\w/-]){re.escape(m)}(?![\w/-])", note) for m in marks)
            is_of_owner = not subjects or owner in re.split("[ ,:]+", subjects)
            is_whole = text.startswith("left out") and not re.search(r"\w:\d", subjects)
            below = path[path.index(words[-1]) + 1 :] if words[-1] in path else ()
            # A note on `volumes.labels` covers each label, but one on `ports` not each port.
            is_whole |= not below or (len(words) > 1 and all(isinstance(key, str) for key in below))
            if is_of_owner and (is_whole or is_marked):
                return True
            if any(re.search(rf"(^|, ){re.escape(mark)}(,|$)", subjects) for mark in marks):
                return True
        return False

    def _marks(self, keys: Keys, value: Any) -> list[Any]:
        """Return the texts by which a note can point to a value."""
        match keys:
            case ("services", name, "ports", int(index), key):
                port = self.model["services"][name]["ports"][index]
                is_address = key in ("target", "published", "protocol", "host_ip")
                return [port["target"]] if is_address else [key]
            case ("services", name, "volumes", int(index), key, *options):
                mount = self.model["services"][name]["volumes"][index]
                if mount["type"] in ("bind", "volume") and (options or key == "consistency"):
                    return [keys[-1]]
                source = mount.get("source", mount["target"])
                return [mount["type"]] * (mount["type"] not in ("bind", "volume")) + [
                    mount["target"],
                    source,
                    source.replace(str(Path.cwd()), "."),
                ]
            case ("services", _, "environment" | "depends_on" | "labels", name, *_):
                return [name]
            case ("services", _, "secrets" | "configs" | "gpus", _, key, *_):
                return [key]
            case ("services", name, "deploy", "resources", _, "devices", index, key, *_):
                resources = self.model["services"][name]["deploy"]["resources"]
                is_gpu = "gpu" in resources["reservations"]["devices"][index]["capabilities"]
                return [key if is_gpu else "a device"]
            case ("services", *_, int()):
                return [value, *str(value).split(":")[:2]]
        return [key for key in keys[2:] if key == keys[-1] or key == "driver_opts"]


def _as_read(text: str) -> str:
    return text.replace("$${var.", "${var.")


class _Service:
    """One service of Compose, and what its replicas get from the imported document."""

    def __init__(self, comparison: Comparison, name: str) -> None:
        self._all = comparison
        self._name = name
        self._source = comparison.model["services"][name]
        self._document = comparison.documents[name]
        self._is_job = self._document.get("kind") == "job"
        self._networks = as_list(self._document.get("network"))
        self._names = [name, *self._document.get("aliases", ())]
        given = {f"{need}_HOST".upper(): "192.0.2.1" for need in self._document.get("needs", ())}
        hidden = {
            key: (comparison.secrets[secret] or b"").decode()
            for key, secret in self._document.get("env_from_secret", {}).items()
        }
        self._env = hidden | {
            key: fill(_as_read(text), {**given, **hidden, key: ""}, strict=True)
            for key, text in self._document.get("env", {}).items()
        }
        self._known = given | self._env

    def additions(self) -> Iterator[tuple[Keys, Any]]:
        """Yield what the document has and Compose does not, under Compose's keys."""
        for need in self._document.get("needs", ()):
            if need not in self._source.get("depends_on", ()):
                yield ("services", self._name, "depends_on", need), "added"
        for key in self._document.get("env", {}).keys() - self._source.get("environment", {}):
            yield ("services", self._name, "environment", key), "added"
        for mapping in self._published() - {*map(_mapping, self._source.get("ports", ()))}:
            yield ("services", self._name, "ports", "added", 0), mapping[2]

    def has(self, keys: Keys, value: Any) -> bool:
        """Whether the document has this value of Compose, with the same meaning."""
        checks = (
            self._program,
            self._health,
            self._life,
            self._amounts,
            self._network,
            self._mount,
        )
        return any(check(keys, value) for check in checks)

    def _get(self, path: str, default: Any = None) -> Any:
        value: Any = self._document
        for key in path.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return default if value is None else value

    def _words(self, path: str) -> list[str]:
        return filled_command([*map(_as_read, self._get(path, []))], self._known, strict=True)

    def _program(self, keys: Keys, value: Any) -> bool:
        match keys:
            case ("image" | "user" | "hostname" as key,):
                return bool(self._get(key) == value)
            case ("working_dir",):
                return bool(self._get("workdir") == value)
            case ("init",):
                return bool(self._get("init", True) == value)
            case ("platform",):
                return value.removesuffix("/v8").rstrip(
                    "/"
                ) == f"linux/{self._get('arch', '')}".rstrip("/")
            case ("pull_policy",):
                policies = {"always": ["always"], "once": ["missing", "if_not_present"]}
                return value in policies[self._get("pull", "always")]
            case ("environment", key):
                return key in self._env and self._env[key] == value
            case ("entrypoint" | "command" as key, *_):
                entrypoint, command = self._source.get("entrypoint"), self._source.get("command")
                if value is None:
                    return True
                if entrypoint is None:
                    return bool(command) and (self._words("args"), self._get("exec")) == (
                        command,
                        None,
                    )
                words = [*([] if entrypoint == [""] else entrypoint), *(command or ())]
                return bool(words) and self._words("exec") == words
            case ("profiles", _):
                return True
        return False

    def _health(self, keys: Keys, value: Any) -> bool:
        check = self._source.get("healthcheck", {})
        if keys[0] != "healthcheck":
            return False
        if check.get("disable") or check.get("test") == ["NONE"]:
            return "health" not in self._document
        if "health" not in self._document:
            return False
        match keys[1:]:
            case ("test", _):
                form, *words = check["test"]
                shell = ["/bin/sh", "-c"] if form == "CMD-SHELL" else []
                return self._words("health.exec") == [*shell, *words]
            case ("interval" | "timeout" as key,):
                ours = self._get("health.every" if key == "interval" else "health.timeout")
                return abs(seconds(ours) - (seconds(value) or 30)) < 0.001
            case ("retries",):  # Docker takes 0 for its default.
                return bool(self._get("health.failures") == (value or 3))
            case ("start_period",):
                return seconds(self._get("health.start_within", "2m")) >= seconds(value)
        return False

    def _life(self, keys: Keys, value: Any) -> bool:
        policy = self._source.get("deploy", {}).get("restart_policy", {})
        match keys:
            case ("restart",) if "condition" in policy:  # Compose ignores it then.
                return True
            case ("restart",) | ("deploy", "restart_policy", "condition"):
                if not self._is_job:
                    return value in ("always", "unless-stopped", "any")
                attempts = policy.get("max_attempts") or value.partition(":")[2]
                if value.startswith("on-failure") and attempts:
                    return bool(self._get("retries") == int(attempts))
                return value in ("no", "none") and not self._get("retries")
            case ("deploy", "restart_policy", "max_attempts"):
                return bool(self._get("retries" if self._is_job else "restart.give_up", 0) == value)
            case ("deploy", "restart_policy", "delay"):
                ours = self._get("backoff.delay" if self._is_job else "restart.delay", "1s")
                return seconds(ours) == seconds(value)
            case ("stop_grace_period",):
                return seconds(self._get("stop.timeout", "")) == seconds(value)
            case ("stop_signal",):
                return bool(self._get("stop.signal") == value)
            case ("deploy", "mode"):
                kinds = {"replicated": None, "global": "per_node", "replicated-job": "job"}
                return bool(self._get("kind") == kinds.get(value, value))
            case ("deploy", "update_config", "parallelism"):
                return bool(self._get("update.parallel") == value)
            case ("deploy", "update_config", "order"):
                return bool(self._get("update.order") == value.replace("-", "_"))
            case ("deploy", "update_config", "monitor"):
                return seconds(self._get("update.healthy_for", "1d")) == seconds(value)
            case ("deploy", "update_config", "failure_action"):
                return bool(self._get("update.on_failure") == value.replace("pause", "hold"))
            case ("depends_on", name, _) if name not in self._all.documents:  # Its profile is off.
                return True
            case ("depends_on", name, key) if name in self._get("needs", ()):
                needed = self._all.documents[name]
                wait = "service_healthy" if "health" in needed else "service_started"
                if needed.get("kind") == "job":
                    wait = "service_completed_successfully"
                return bool(value == {"condition": wait, "required": True, "restart": False}[key])
        return False

    def _amounts(self, keys: Keys, value: Any) -> bool:
        is_limit = self._get("resources.limit") == "hard"
        match keys:
            case ("scale",) | ("deploy", "replicas"):
                return bool(self._get("count" if self._is_job else "replicas", 1) == value)
            case ("deploy", "placement", "max_replicas_per_node"):
                return bool(self._get("place.max_per_node") == value)
            case ("deploy", "placement", "constraints", _):
                term = value.replace(" ", "").replace("==", "=").removeprefix("node.labels.")
                return term in self._get("select", "").split(",")
            case ("cpus",) | ("deploy", "resources", _, "cpus"):
                is_equal = abs(self._get("resources.cpu", 0) - float(value)) < 0.001
                return is_equal and (is_limit or "reservations" in keys)
            case ("mem_limit",) | ("deploy", "resources", "limits", "memory"):
                return is_limit and size(self._get("resources.memory", 0)) == int(value)
            case ("mem_reservation",) | ("deploy", "resources", "reservations", "memory"):
                return size(self._get("resources.memory", 0)) == int(value)
            case ("pids_limit",) | ("deploy", "resources", "limits", "pids"):
                return bool(self._get("resources.pids", -1) == value)
            case ("gpus", _, key, *_) | ("deploy", "resources", _, "devices", _, key, *_):
                count = self._get("resources.devices.gpu", 0)
                return count > 0 and value == {
                    "count": count,
                    "driver": "nvidia",
                    "capabilities": "gpu",
                }.get(key)
            case ("logging", "driver"):
                return value in ("json-file", "local")
            case ("logging", "options", "max-size"):
                return size(self._get("logs.max_bytes", 0)) == size(value)
            case ("logging", "options", "max-file"):
                return bool(self._get("logs.files") == int(value))
        return False

    def _published(self) -> set[tuple[str, str, int, str]]:
        mappings = set()
        for text in self._get("publish", ()):
            ports, _, protocol = text.partition("/")
            address, outer, inner = [_ALL_ADDRESSES, *ports.split(":")][-3:]
            pairs = zip(numbers(outer), numbers(inner), strict=True)
            mappings |= {(address, str(a), b, protocol or "tcp") for a, b in pairs}
        return mappings

    def _network(self, keys: Keys, value: Any) -> bool:
        declared = self._get("ports", {}).values()
        match keys:
            case ("networks", "default") if not self._networks:  # All services use the host's.
                return True
            case ("networks", key):
                return any(self._has_members_of(key, network) for network in self._networks)
            case ("networks", _, "aliases", _):
                attachments = self._source["networks"].values()
                is_everywhere = all(value in (own or {}).get("aliases", ()) for own in attachments)
                return value == self._name or (value in self._names and is_everywhere)
            case ("network_mode",):  # Only `--allow-outbound` gives up the isolation of `none`.
                return value in (("bridge", "none") if self._networks else ("host",))
            case ("container_name",):
                return value in self._names
            case ("links", _):
                name, _, alias = value.partition(":")
                return (alias or name) in (name, *self._all.documents[name].get("aliases", ()))
            case ("extra_hosts", _):
                return bool(self._networks) and value == "host.docker.internal=host-gateway"
            case ("ports", _, "mode"):  # Outside a swarm, Docker treats both modes alike.
                return True
            case ("ports", index, "target" | "published" | "protocol" | "host_ip"):
                address, outer, inner, _ = mapping = _mapping(self._source["ports"][index])
                if self._networks:
                    return mapping in self._published()
                return (address, outer) == (_ALL_ADDRESSES, str(inner)) and inner in declared
            case ("expose", _):
                return {*numbers(value.partition("/")[0])} <= {*declared}
            case ("labels", label):
                return self._has_label(label, value)
        return False

    def _has_members_of(self, key: str, network: str) -> bool:
        """Whether a network has the same services as Compose's network `key`."""
        return all(
            (key in service["networks"])
            == (network in as_list(self._all.documents[name].get("network")))
            for name, service in self._all.model["services"].items()
            if "networks" in service
        )

    def _has_label(self, label: str, value: str) -> bool:
        route = self._get("route", {})
        match label.split("."):
            case ["traefik", "enable"]:
                return value == "true" or not route
            case ["traefik", "http", "routers", _, "rule"] if route:
                paths = as_list(route.get("path"))
                return re.findall("`(.*?)`", value) == [*as_list(route["host"]), *paths]
            case ["traefik", "http", "routers", _, "middlewares"]:
                return bool(route.get("middlewares") == value.replace("@docker", "").split(","))
            case ["traefik", "http", "routers", _, "service"]:
                return bool(route)
            case ["traefik", "http", "services", _, "loadbalancer", "server", "port"] if route:
                return bool(self._document["ports"][route["port"]] == int(value))
        return False

    def _at(self, block: str, target: str) -> tuple[str, Mapping[str, Any]]:
        entries = self._get(block, {}).items()
        target = posixpath.normpath(target)
        return next(((name, entry) for name, entry in entries if entry["at"] == target), ("", {}))

    def _content(self, target: str) -> bytes | None:
        match self._at("files", target)[1]:
            case {"secret": name}:
                return self._all.secrets[name]
            case {"from": path}:
                return Path(path).read_bytes()
            case {"text": text}:
                return str(text).encode()
        return None

    def _mount(self, keys: Keys, value: Any) -> bool:
        match keys:
            case ("volumes", index, "type" | "source" | "target" | "read_only"):
                return self._has_mount(self._source["volumes"][index])
            case ("volumes", index, "volume", "nocopy"):
                volume = self._at("volumes", self._source["volumes"][index]["target"])[1]
                return bool(volume.get("seed", False) != value)
            case ("volumes", _, "bind", "create_host_path"):  # Nothing creates it here.
                return not value
            case ("volumes", index, "volume", "subpath"):
                volume = self._at("volumes", self._source["volumes"][index]["target"])[1]
                return bool(volume.get("host", "").endswith(f"/{value}"))
            case ("volumes_from", _):
                name, _, mode = value.partition(":")
                return name in self._all.documents and self._has_volumes_of(name, mode == "ro")
            case ("secrets" | "configs" as kind, index, "source" | "target"):
                entry = self._source[kind][index]
                folder = "/run/secrets" if kind == "secrets" else "/"
                target = posixpath.join(folder, entry.get("target", entry["source"]))
                match self._all.model[kind][entry["source"]]:
                    case {"file": path}:
                        return self._content(target) == Path(path).read_bytes()
                    case {"environment": variable}:
                        return self._content(target) == self._all.variables[variable].encode()
                    case {"content": text}:
                        return self._content(target) == str(text).encode()
                return "secret" in self._at("files", target)[1]  # The user has to store it.
        return False

    def _has_volumes_of(self, name: str, is_read_only: bool) -> bool:
        for key, theirs in self._all.documents[name].get("volumes", {}).items():
            own_key, own = self._at("volumes", theirs["at"])
            is_same = (
                own.get("host") == theirs["host"]
                if "host" in theirs
                else own_key == key and own.get("shared")
            )
            if not is_same or own.get("read_only", False) != theirs.get("read_only", is_read_only):
                return False
        return True

    def _has_mount(self, mount: Mapping[str, Any]) -> bool:
        key, volume = self._at("volumes", mount["target"])
        source, is_read_only = mount.get("source"), mount.get("read_only", False)
        if not volume:
            is_file = mount["type"] == "bind" and is_read_only and Path(source or "").is_file()
            return is_file and self._content(mount["target"]) == Path(source or "").read_bytes()
        options = self._all.model.get("volumes", {}).get(source, {}).get("driver_opts", {})
        if volume.get("read_only", False) != (is_read_only or options.get("o") == "bind,ro"):
            return False
        if mount["type"] == "bind":
            return bool(volume.get("host") == source)
        if "host" in volume:
            subpath = mount.get("volume", {}).get("subpath", "")
            return Path(volume["host"]) == Path(options["device"], subpath)
        # All services that mount this volume of Compose must get one folder.
        others = (
            _Service(self._all, name)._at("volumes", other["target"])
            for name, service in self._all.model["services"].items()
            for other in service.get("volumes", ())
            if name != self._name and source and other.get("source") == source
        )
        return all(name == key and entry.get("shared") for name, entry in others)


def _mapping(port: Mapping[str, Any]) -> tuple[str, str, int, str]:
    address = port.get("host_ip", _ALL_ADDRESSES)
    return address, port.get("published", ""), port["target"], port["protocol"]
