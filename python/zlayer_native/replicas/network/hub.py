"""Applies a node's network map to the kernel. The result outlives this process. All calls block."""

import contextlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NotRequired, TypedDict

from zlayer_native.model.generated.network_map import NetworkMap, NodeAddresses
from zlayer_native.replicas.isolation.faults import text_of
from zlayer_native.replicas.network import kernel, name_files
from zlayer_native.replicas.network.lingering import Lingering, wait_until_sent
from zlayer_native.replicas.network.names import Names
from zlayer_native.replicas.network.pings import MISSES_MAX
from zlayer_native.replicas.network.places import REPLICA_LINK, Places
from zlayer_native.replicas.network.reservations import Reservations
from zlayer_native.replicas.network.rules import LoopbackPort, hub_rules, range_of
from zlayer_native.replicas.network.stale_flows import StaleFlows
from zlayer_native.replicas.network.support import overlapping_route
from zlayer_native.replicas.network.tunnel import Tunnel
from zlayer_native.replicas.network.uplink import Uplink
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.state_files import read_state, replace_file

#: Settings that a new namespace inherits from the host, with the values that we need.
_INHERITED_SYSCTLS = {
    "arp_ignore": "0",
    "arp_filter": "0",
    "send_redirects": "0",
    "route_localnet": "0",
}
#: As in Docker: any user may bind any port, and may ping.
_REPLICA_SYSCTLS = {"ip_unprivileged_port_start": "0", "ping_group_range": "0 2147483647"}


class Wanted(TypedDict):
    """The desired state of a hub.

    It is saved, for a process that starts while no server answers.
    """

    map: NetworkMap
    #: For each replica by fence: the addresses, by name, of the services that it needs outside its
    #: own networks.
    needed: dict[str, dict[str, str]]
    #: While `map` leaves out targets behind dead tunnels: the hubs of those peers, and the map as
    #: the server sent it.
    avoided: NotRequired[list[str]]
    received: NotRequired[NetworkMap]


@dataclass
class Outcome:
    """The result of applying a map to the node's replicas, by fence.

    Attributes:
        attached: the addresses of those that can start.
        faults: why a replica is not attached, or what it can't reach.
        refusals: why one of a replica's ports is not published.
        unanswered: the missed checks of each peer that is not known to answer, by its hub's
            address; None if the map is not loaded.
    """

    attached: dict[int, str] = field(default_factory=dict)
    faults: dict[int, str] = field(default_factory=dict)
    refusals: dict[int, str] = field(default_factory=dict)
    unanswered: dict[str, int] | None = None


class Hub:
    """The namespace that routes between a node's replicas, its host and its tunnel."""

    def __init__(self, places: Places, settings: NetworkSettings, private_key: str) -> None:
        self._places, self._mtu = places, settings.mtu
        self._file = places.folder / "wanted.json"
        self._uplink = Uplink(places, settings.mtu)
        self._tunnel = Tunnel(places, settings, private_key)
        self._names = Names(places)
        self._reservations = Reservations(settings.port)
        self._lingering = Lingering(places)
        self._stale_flows = StaleFlows(places)
        self._applied: Wanted | None = None
        self._rules = ""
        self._lingering_in_rules: set[str] = set()
        #: The replicas whose links this process has set up.
        self._attached: set[int] = set()

    def adopt(self) -> Wanted | None:
        """Return what an earlier process last applied."""
        self._applied = read_state(self._file, Wanted) if self._places.are_in_use() else None
        if self._applied:
            self._lingering.adopt()
            self._tunnel.adopt(self._lingering.add_to(self._applied["map"]["peers"]))
        return self._applied

    def apply(
        self,
        wanted: Wanted,
        alive: Mapping[int, int | None],
        servers: Sequence[LoopbackPort] = (),
        *,
        is_check: bool = False,
    ) -> Outcome:
        """Bring the kernel in line with `wanted`.

        Args:
            wanted: the map.
            alive: the replicas that have not ended, each with its main process if it has one.
            servers: the servers on the node's loopback.
            is_check: also restore what others have removed, and ping all peers.

        Raises:
            OSError: the rules can't be loaded. No further replica is attached in that case.
        """
        network_map = wanted["map"]
        outcome = Outcome(faults=dict(network_map["faults"]))
        if network_map["node"] is None and outcome.faults:
            return outcome  # Running replicas keep the network that they have.
        wanted = self._note_departures(wanted)
        network_map = wanted["map"]
        if (node := network_map["node"]) is None:
            self._remove(alive)
            return outcome
        self._load(wanted, node)
        self._stale_flows.end(network_map, is_check=is_check)
        # Update the peers first, since a reassigned address must lose its old peer even if a later
        # step fails.
        self._reach_peers(network_map, node, outcome, is_check=is_check)
        self._uplink.connect(node, is_ingress=bool(network_map["ingresses"]))
        resolver, local = name_files.resolver_text(node["host"])
        name_files.rewrite(self._places.resolver_file, resolver)
        loopback = [*servers, *([LoopbackPort(local, 53)] if local else [])]
        published, outcome.refusals = self._reservations.hold(network_map["published"])
        self._uplink.translate(node, published, loopback, is_check=is_check)
        outcome.faults = self._uplink.faults(network_map) | outcome.faults
        self._attach_all(wanted, node, alive, outcome)
        return outcome

    def remove(self, alive: Mapping[int, int | None]) -> None:
        """Remove everything but the namespaces of replicas that have not ended.

        First wait briefly for the data that ended replicas have written.
        """
        self._applied = self._applied or self.adopt()
        wait_until_sent(map(self._places.namespace, self._places.fences() - {*alive}))
        self._remove(alive)

    def close(self) -> None:
        """Release this process's resources, and leave the hub running."""
        self._tunnel.close()
        self._reservations.hold([])

    def _remove(self, alive: Mapping[int, int | None]) -> None:
        if self._places.are_in_use():
            self._take_down()
            self._remove_namespaces({*alive})
            if not self._places.fences():
                delete_tree(self._places.folder)

    def _note_departures(self, wanted: Wanted) -> Wanted:
        """Note what leaves the map. Return `wanted`, with a hub for as long as anything lingers."""
        if self._applied is None:
            return wanted
        before, after = self._applied["map"], wanted["map"]
        self._stale_flows.note_map_change(before, after, gone=self._lingering.follow(before, after))
        if after["node"] is None and self._lingering.addresses:
            return {**wanted, "map": {**after, "node": before["node"]}}
        return wanted

    def _load(self, wanted: Wanted, node: NodeAddresses) -> None:
        """Create the hub's namespace if needed, and load its rules."""
        places = self._places
        previous = self._applied
        if previous and (previous["map"]["node"] != node or not kernel.is_namespace(places.hub)):
            self._take_down()
        if not kernel.is_namespace(places.hub):
            if route := overlapping_route(range_of(node)):
                raise OSError(
                    f"the range {range_of(node)} overlaps the route {route}: set another"
                    " services.network.range on all nodes"
                )
            places.folder.mkdir(0o700, parents=True, exist_ok=True)
            places.etc.mkdir(exist_ok=True)
            places.etc.chmod(0o755)
            (places.etc / "hosts").touch()  # A mount point for each replica's own file.
            kernel.make_namespace(places.hub)
        lingering = self._lingering.addresses
        if wanted == self._applied and self._rules and lingering == self._lingering_in_rules:
            return
        with kernel.inside(places.hub):
            if (rules := hub_rules(wanted["map"], node, lingering)) != self._rules:
                kernel.load_rules(rules)
                if not self._rules:
                    _become_router()
                self._rules = rules
        self._lingering_in_rules = lingering
        replace_file(self._file, json.dumps(wanted))
        self._applied = wanted

    def _reach_peers(
        self, network_map: NetworkMap, node: NodeAddresses, outcome: Outcome, *, is_check: bool
    ) -> None:
        peers = network_map["peers"]
        try:
            self._tunnel.set_peers(self._lingering.add_to(peers), range_of(node))
            outcome.unanswered = self._tunnel.ping(peers, is_check=is_check)
        except OSError as error:
            outcome.unanswered = {peer["node"]["hub"]: MISSES_MAX for peer in peers}
            outcome.faults |= {
                fence: f"no tunnel: {error}" for peer in peers for fence in peer["fences"]
            }
        else:
            outcome.faults |= self._tunnel.faults(peers)
            self._stale_flows.note_silence(network_map, outcome.unanswered)

    def _attach_all(
        self, wanted: Wanted, node: NodeAddresses, alive: Mapping[int, int | None], outcome: Outcome
    ) -> None:
        replicas = {replica["fence"]: replica["address"] for replica in wanted["map"]["replicas"]}
        with kernel.inside(self._places.hub):
            links = {name for name in kernel.links() if name.startswith(REPLICA_LINK)}
        files = name_files.NameFiles(wanted["map"], node["host"])
        for replica in wanted["map"]["replicas"]:
            fence, address = replica["fence"], replica["address"]
            needed = wanted["needed"].get(str(fence), {})
            try:
                namespace = self._places.namespace(fence)
                creations = kernel.prepare_namespace(namespace, alive.get(fence))
                if _link(fence) not in links:
                    peer = f"peer name eth0 netns {namespace.name}"
                    creations.append(f"link add {_link(fence)} type veth {peer}")
                if creations or fence not in self._attached:
                    self._attach(fence, address, node["hub"], creations)
                self._names.update(replica, files, needed)
                outcome.attached[fence] = address
            except Exception as error:
                outcome.faults[fence] = text_of(error)
        self._attached = {*outcome.attached}
        linked = {*replicas, *self._lingering.fences}
        with kernel.inside(self._places.hub):
            kernel.ip(*(f"link delete {name}" for name in links - {*map(_link, linked)}))
        self._remove_namespaces({*linked, *alive})

    def _attach(self, fence: int, address: str, gateway: str, creations: Sequence[str]) -> None:
        """Set up a replica's link. `creations` are the `ip` commands for what does not exist."""
        link = _link(fence)
        namespace = self._places.namespace(fence)
        with kernel.inside(self._places.hub):
            kernel.ip(
                *creations,
                f"link set {link} mtu {self._mtu} up",
                f"route replace {address} dev {link}",
            )
        with kernel.inside(namespace):
            for name, value in _REPLICA_SYSCTLS.items():
                with contextlib.suppress(OSError):  # A user namespace has fewer groups.
                    kernel.sysctl(f"ipv4/{name}").write_text(value)
            _reset_settings("eth0")
            kernel.ip(
                "link set lo up",
                f"link set eth0 mtu {self._mtu} up",
                f"address replace {address} dev eth0",
                f"route replace default via {gateway} dev eth0 onlink",
            )

    def _take_down(self) -> None:
        self.close()
        self._lingering.clear()
        node = self._applied["map"]["node"] if self._applied else None
        self._applied = None
        self._rules = ""
        self._attached = set()
        self._stale_flows = StaleFlows(self._places)
        if kernel.is_namespace(self._places.hub):
            # Deleting the namespace would remove these links too, but only after a delay.
            with kernel.inside(self._places.hub):
                ours = (REPLICA_LINK, self._places.tunnel)
                kernel.ip(
                    *(f"link delete {name}" for name in kernel.links() if name.startswith(ours))
                )
        self._tunnel.clear_remains()
        self._uplink.remove(node)
        kernel.remove_namespace(self._places.hub)
        self._file.unlink(missing_ok=True)

    def _remove_namespaces(self, kept: set[int]) -> None:
        for fence in self._places.fences() - kept:
            self._names.remove(fence)
            kernel.remove_namespace(self._places.namespace(fence))


def remove_network(guard_folder: Path) -> None:
    """Remove the network of a daemon whose replicas have all ended."""
    Hub(Places(guard_folder), NetworkSettings(), "").remove({})


def _link(fence: int) -> str:
    return f"{REPLICA_LINK}{fence:x}"


def _reset_settings(link: str) -> None:
    """Undo the settings that a new namespace inherits from a hardened host, and disable IPv6."""
    for scope in ("all", link):
        for name, value in _INHERITED_SYSCTLS.items():
            kernel.sysctl(f"ipv4/conf/{scope}/{name}").write_text(value)
    with contextlib.suppress(FileNotFoundError):
        kernel.sysctl(f"ipv6/conf/{link}/disable_ipv6").write_text("1")


def _become_router() -> None:
    _reset_settings("default")
    kernel.sysctl("ipv4/ip_forward").write_text("1")
