"""The fixed ports that programs listen on, and what they mean on the host's network."""

import collections
import itertools
import re
from collections.abc import Sequence

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.errors import ConfigError

_PORTS_MAX = 16
#: Command arguments or variable names which suggest that a data store uses a different port.
_OTHER_PORT = re.compile(r"(?i)-+(p|port)\b.*|.*[ \n]-+port\b.*|.*\.co?nf|pgport|\w*port_number")


class Ports:
    """The ports of all services."""

    def __init__(self) -> None:
        #: (service, port) pairs: the ports that the Compose file states explicitly, and the ports
        #: that it publishes on all addresses.
        self._stated: set[tuple[str, int]] = set()
        self._public: set[tuple[str, int]] = set()

    def carry_over(self, draft: Draft) -> None:
        """Declare the ports of `ports` and `expose`, or else that of a well-known image."""
        published: list[schema.Port] = draft.take("ports") or []
        exposed = draft.take("expose") or []
        if draft.is_job:
            for key, entries in (("ports", published), ("expose", exposed)):
                if entries:
                    draft.note(key, "left out; a job has no ports")
            return
        for port in published:
            target, outer = port["target"], str(port.get("published", ""))
            self.add(draft, target, port.get("protocol", "tcp"), is_stated=True)
            if port.get("host_ip", "0.0.0.0") in ("0.0.0.0", "::"):  # noqa: S104 - nothing is bound
                self._public.add((draft.name, target))
            for key in sorted(port.keys() - {"target", "published", "protocol", "host_ip", "mode"}):
                draft.note(f"ports.{key}", "left out; a port is named after its number")
            if outer != str(target) and not draft.networks:
                advice = "connect to that, give the program the other port, or add a `route`"
                text = f"ports are not mapped, so the container's port is the node's: {advice}"
                draft.notes.add("ports", f"{draft.name} {outer or 'any'}:{target}", text)
        for entry in exposed:
            numbers, _, protocol = str(entry).partition("/")
            bounds = [int(item) for item in re.findall(r"\d+", numbers)]
            for number in range(bounds[0], bounds[-1] + 1) if bounds else ():
                self.add(draft, number, protocol or "tcp", is_stated=True)
        words = [*draft.document.get("args", ()), *draft.block("env")]
        is_moved = "exec" in draft.document or any(map(_OTHER_PORT.fullmatch, words))
        if (usual := draft.store_port) and not draft.block("ports") and not is_moved:
            self.add(draft, usual)

    def add(
        self, draft: Draft, number: int, protocol: str = "tcp", *, is_stated: bool = False
    ) -> str:
        """Declare a port, and return its name; that is empty if there is no room for it."""
        ports = draft.block("ports")
        if is_stated:
            self._stated.add((draft.name, number))
        if number not in ports.values() and len(ports) < _PORTS_MAX:
            ports[f"{protocol}-{number}"] = number
        name = next((name for name, value in ports.items() if value == number), "")
        if not name:
            effect = "the others work, but the cluster does not keep them free"
            if draft.networks:
                effect = "the others work, but not with `port-forward`"
            draft.note("ports", f"only the first {_PORTS_MAX} are declared; {effect}")
        return name

    def private(self, draft: Draft) -> list[int]:
        """Return the ports of a service that Compose does not publish on all addresses."""
        numbers = draft.block("ports").values()
        return [number for number in numbers if (draft.name, number) not in self._public]

    def check(self, drafts: Sequence[Draft]) -> None:
        """Add notes on how the host's network affects the ports, such as conflicts between them.

        Raises:
            ConfigError: two services have one port, and a volume keeps them on one node.
        """
        users = collections.defaultdict(list)
        for draft in drafts:
            for number in draft.block("ports").values():
                users[number].append(draft)
            _check_replicas(draft)
            _note_downtime(draft)
        groups = _same_node_groups(drafts)
        for number, same in users.items():
            for first, other in itertools.combinations(same, 2):
                if groups[first.name] is groups[other.name]:
                    self._separate(number, first, other)
            for draft in same if len(same) > 1 else ():
                advice = "they need a node each, or give each program a port of its own"
                draft.note("ports", f"all listen on port {number} of the host's network: {advice}")

    def _separate(self, number: int, first: Draft, other: Draft) -> None:
        """Resolve a port conflict of two services on one node, by dropping the inferred port."""
        guessed = [draft for draft in (other, first) if (draft.name, number) not in self._stated]
        if not guessed:
            raise ConfigError(
                f"{first.name} and {other.name} both listen on port {number} of the host's network,"
                " and shared volumes keep them on one node: in the Compose file, give one of them"
                " another port, or take the port out of the one that does not listen on it"
            )
        guessed[0].block("ports").pop(f"tcp-{number}", None)


def _shared_volumes(draft: Draft) -> set[str]:
    return {name for name, volume in draft.block("volumes").items() if volume.get("shared")}


def _check_replicas(draft: Draft) -> None:
    if draft.document.get("replicas", 1) < 2 or not draft.block("ports"):
        return
    advice = "to run several on one node, set the port to `auto` and pass it to the program"
    if _shared_volumes(draft):
        draft.document["replicas"] = 1
        draft.note("deploy.replicas", f"a shared volume and a fixed port allow only one; {advice}")
    else:
        draft.note("deploy.replicas", f"with a fixed port, each needs a node of its own; {advice}")


def _note_downtime(draft: Draft) -> None:
    document = draft.document
    if "route" not in document or "kind" in document or document.get("replicas", 1) != 1:
        return
    advice = (
        "set `ports: {http: auto}` and `route.port: http`, and pass `${PORT_HTTP}` to the program"
    )
    volumes = draft.block("volumes").values()
    if any("host" not in volume and not volume.get("shared") for volume in volumes):
        advice = f"give its volumes `shared: true`, {advice}"
    elif not _shared_volumes(draft):
        advice += "; or run two replicas, on a node each"
    if draft.block("update").get("order") == "stop_first":
        advice = f"if two versions may run at once, delete `update.order`, {advice}"
    effect = "its route answers 503 for some seconds at each release"
    draft.note("ports", f"with one replica and a fixed port, {effect}: {advice}")


def _same_node_groups(drafts: Sequence[Draft]) -> dict[str, set[str]]:
    """Map each service to the set of services that shared volumes keep on the same node."""
    groups = {draft.name: {draft.name} for draft in drafts}
    for first, other in itertools.combinations(drafts, 2):
        if _shared_volumes(first) & _shared_volumes(other):
            group = groups[first.name] | groups[other.name]
            groups |= dict.fromkeys(group, group)
    return groups
