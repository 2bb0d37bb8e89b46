"""Converts Compose's networks to private networks, and sets the aliases of services in them."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft, free_name
from zlayer_native.compose.publishing import DEFAULT_ADDRESS_OPTION
from zlayer_native.model.scalars import labels
from zlayer_native.model.workload.network import ALIASES_MAX

_BY_NAME = "left out; the cluster gives out the addresses, so use the names of services"
#: What to say of a key of a network, or of a service's entry in `networks`.
_ADVICE = {
    "external": "it has only those services of the cluster's project that name it",
    "driver": "it is an ordinary private network here",
    **dict.fromkeys(("ipam", "ipv4_address", "link_local_ips"), _BY_NAME),
    **dict.fromkeys(("enable_ipv6", "ipv6_address"), "left out; a network has only IPv4"),
}
_UNKNOWN = "left out; a network has no such setting"
_NODE_HOST = re.compile(r"host\.docker\.internal[=:]host-gateway")


class Networks:
    """The networks of a Compose project, whose `model` is what Compose has read."""

    def __init__(self, model: schema.Model) -> None:
        self._model = model
        #: Maps Docker's name of each network to its name in the cluster.
        self._names: dict[str, str] = {}

    def carry_over(self, drafts: Sequence[Draft]) -> None:
        """Set `network`, `aliases` and `hostname` of all services."""
        for draft in drafts:
            names = sorted({*self._networks_of(draft.name)})
            draft.document["network"] = names[0] if len(names) == 1 else names
        hostnames = {draft.name: draft.peek("hostname") for draft in drafts}
        _set_aliases(drafts)
        for draft in drafts:
            _set_hostname(draft, hostnames[draft.name])
            self._note_settings(draft)
            _note_mode(draft)
            if draft.networks and {*(draft.peek("cap_add") or ())} <= {"NET_RAW", "CAP_NET_RAW"}:
                draft.take("cap_add")
            hosts = draft.peek("extra_hosts") or ()
            if draft.networks and all(map(_NODE_HOST.fullmatch, hosts)):
                draft.take("extra_hosts")

    def _networks_of(self, name: str) -> list[str]:
        project, services = self._model["name"], self._model["services"]
        # Compose refuses a cycle of `service:` modes.
        match services[name].get("network_mode", "").split(":"):
            case ["host"]:
                return []
            case [""]:
                keys = services[name].get("networks") or ["default"]
                return [
                    self._name(self._declared(key).get("name") or f"{project}_{key}")
                    for key in keys
                ]
            case ["service", other] if other in services:
                return self._networks_of(other)
            case ["bridge" | "default"]:
                return [self._name(f"{project}:bridge")]
            case _:
                return [self._name(f"{project}:{name}:alone")]

    def _declared(self, key: str) -> schema.Network:
        return self._model.get("networks", {}).get(key) or {}

    def _name(self, in_docker: str) -> str:
        if in_docker not in self._names:
            project = self._model["name"]
            preferred = project if in_docker == f"{project}_default" else in_docker
            taken = {"host", "localhost", *self._names.values()}
            self._names[in_docker] = free_name(preferred, taken, signs="_.-")
        return self._names[in_docker]

    def _note_settings(self, draft: Draft) -> None:
        for network, attachment in (draft.take("networks") or {}).items():
            self._note_name(draft, network)
            for key in sorted((attachment or {}).keys() - {"aliases"}):
                draft.note(f"networks.{key}", _ADVICE.get(key, _UNKNOWN))
            for key, value in self._declared(network).items():
                if not _is_in_effect(key, value):
                    draft.notes.add(f"networks.{key}", network, _ADVICE.get(key, _UNKNOWN))

    def _note_name(self, draft: Draft, key: str) -> None:
        """Note a network whose name is invalid here, or is taken by another of the project's."""
        project = self._model["name"]
        in_docker = self._declared(key).get("name") or f"{project}_{key}"
        expected = project if in_docker == f"{project}_default" else in_docker
        if (name := self._name(in_docker)) != expected:
            draft.notes.add("networks.name", key, f"it is named {name}, and not {expected}")


def _is_in_effect(key: str, value: Any) -> bool:
    """Whether a private network does what this setting of Compose's network asks for."""
    if key == "driver":
        return value in ("bridge", "overlay")
    if key == "driver_opts":
        return {*value} <= {DEFAULT_ADDRESS_OPTION}
    if key == "enable_ipv4":
        return bool(value)
    # The module `isolation` deals with `internal`.
    return not value or key in ("name", "attachable", "internal") or key.startswith("x-")


def _note_mode(draft: Draft) -> None:
    mode = draft.take("network_mode")
    if not draft.networks:
        effect = "its ports are open there, and it reaches other services only at published ports"
        draft.note("network_mode", f"it uses its node's network, so {effect}")
    elif mode not in (None, "none", "bridge", "default"):
        advice = "use names in place of localhost, and give `publish` to the service that listens"
        draft.note("network_mode", f"it can't share a container's network: {advice}")


def _set_aliases(drafts: Sequence[Draft]) -> None:
    """Give each alias to its service, unless the name would be ambiguous in a network."""
    claims = [*_take_claims(drafts)]
    owners = [(draft, draft.name) for draft in drafts] + [
        (draft, name) for draft, name, _ in claims
    ]
    for draft, alias, key in claims:
        aliases = draft.document.setdefault("aliases", [])
        if alias.lower() in map(str.lower, (draft.name, *aliases)):
            continue
        is_ambiguous = any(
            name.lower() == alias.lower() and other.networks & draft.networks
            for other, name in owners
            if other is not draft and not other.is_job
        )
        if draft.is_job or not draft.networks:
            draft.note(key, "left out; only a service in a private network has aliases")
        elif is_ambiguous:
            draft.note(key, f"{alias} is left out; it would name two services: use their own names")
        elif not labels.is_name(alias) or alias.lower() == "localhost":
            draft.note(key, f"{alias} is left out; a service can't have this name")
        elif len(aliases) == ALIASES_MAX:
            draft.note(key, f"{alias} is left out; a service has at most {ALIASES_MAX} aliases")
        else:
            aliases.append(alias)
            has_alias = [alias in own.get("aliases", ()) for own in _attachments(draft)]
            if any(has_alias) and not all(has_alias):
                draft.note(key, f"{alias} is its alias in all of its networks")


def _attachments(draft: Draft) -> list[schema.Attachment]:
    networks: schema.Attachments = draft.peek("networks") or {}
    return [attachment or {} for attachment in networks.values()]


def _set_hostname(draft: Draft, hostname: str | None) -> None:
    """Set `hostname`, unless `_set_aliases` has left that name out, with a note."""
    names = (draft.name, *draft.document.get("aliases", ()))
    if not hostname or hostname.lower() not in map(str.lower, names):
        return
    if draft.is_job or not draft.networks:
        draft.note("hostname", "left out; only a service in a private network can set it")
    else:
        draft.document["hostname"] = hostname


def _take_claims(drafts: Sequence[Draft]) -> Iterator[tuple[Draft, str, str]]:
    """Yield (service, alias, Compose key) for each additional name that Docker resolves."""
    by_name = {draft.name: draft for draft in drafts}
    for draft in drafts:
        for attachment in _attachments(draft):
            for alias in attachment.get("aliases", ()):
                yield draft, alias, "networks.aliases"
        for key in ("container_name", "hostname"):
            if alias := draft.take(key):
                yield draft, alias, key
        for name, alias in draft.take_links():
            if alias and name in by_name:
                yield by_name[name], alias, "links"
