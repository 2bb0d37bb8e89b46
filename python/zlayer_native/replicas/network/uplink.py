"""The host's side of the hub: outbound traffic, and inbound at published ports. All calls block."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from zlayer_native.replicas.network import firewalls, kernel
from zlayer_native.replicas.network.places import PREFIX, UPLINK, Places
from zlayer_native.replicas.network.rules import EARLY_FLOW, LoopbackPort, host_rules, range_of
from zlayer_native.replicas.network.support import routes, run
from zlayer_native.system.files.state_files import read_state

if TYPE_CHECKING:
    from zlayer_native.model.generated.network_map import NodeAddresses
    from zlayer_native.model.generated.spec import PublishedPort


class Uplink:
    """One daemon's network interface, nftables table and forwarding settings on its host."""

    def __init__(self, places: Places, mtu: int) -> None:
        self._places, self._link, self._mtu = places, places.name, mtu
        #: Lists the host's links on which we have turned forwarding on.
        self._record = places.folder / "forwarding.json"
        self._rules = ""
        self._metric: int | None = None

    def connect(self, node: NodeAddresses, *, is_ingress: bool) -> None:
        """Create and configure the link, unless it is up to date."""
        link, host, hub = self._link, node["host"], node["hub"]
        packed = ipaddress.IPv4Address(host).packed
        # If daemons share a machine, prefer the hub of an ingress, which can reach all routes.
        metric = int.from_bytes(packed[2:]) + (0 if is_ingress else 1 << 16)
        if metric == self._metric and any(name == link for name, _ in routes()):
            return
        # Set the MAC address ourselves, so that udev doesn't change it while the hub uses it.
        pair = f"address 02:7a:{packed.hex(':')} type veth peer name {UPLINK} netns {link}"
        kernel.ip(
            *([] if link in kernel.links() else [f"link add {link} {pair}"]),
            f"link set {link} mtu {self._mtu} up",
            f"address replace {host} peer {hub} dev {link}",
            f"route replace {range_of(node)} via {hub} dev {link} src {host} metric {metric}",
        )
        kernel.sysctl(f"ipv4/conf/{link}/route_localnet").write_text("1")
        with kernel.inside(self._places.hub):
            kernel.ip(
                "link set lo up",
                f"address replace {hub} dev lo",
                f"link set {UPLINK} mtu {self._mtu} up",
                f"route replace {host} dev {UPLINK}",
                f"route replace default via {host}",
            )
        self._metric = metric

    def translate(
        self,
        node: NodeAddresses,
        published: Sequence[PublishedPort],
        loopback: Sequence[LoopbackPort],
        *,
        is_check: bool,
    ) -> None:
        """Update the host's rules. With `is_check`, also restore rules that others have removed."""
        names = {name for name in kernel.links() if re.fullmatch(r"[\w.@-]+", name, re.ASCII)}
        closed = {name for name in names - {"lo"} if not _forwards(name)}
        opened = self._links_we_forward_on()
        guarded = sorted(name for name in names & opened | closed if not name.startswith(PREFIX))
        if {*guarded} != opened:
            self._record.write_text(json.dumps(guarded))
        rules = host_rules(self._link, node, published, loopback, guarded)
        chains = firewalls.list_chains() if is_check or not self._rules else None
        if rules != self._rules or (is_check and not self._has_rules()):
            kernel.load_rules(rules)
            self._rules = rules
        for name in closed:
            _set_forwarding(name, "1")
        if chains is not None:
            firewalls.let_through(self._link, chains)
        if is_check and any(port.get("udp") for port in published):
            kernel.forget_flows([(EARLY_FLOW, 0xFFFFFFFF)])

    def remove(self) -> None:
        """Undo all changes to the host."""
        self._rules, self._metric = "", None
        if self._link in kernel.links():
            kernel.ip(f"link delete {self._link}")
        for name in self._links_we_forward_on():
            _set_forwarding(name, "0")
        self._record.unlink(missing_ok=True)
        firewalls.withdraw(self._link, firewalls.list_chains())
        kernel.load_rules(f"add table ip {self._link}\ndelete table ip {self._link}\n")

    def _has_rules(self) -> bool:
        try:
            return "masquerade" in run("nft", "list", "chain", "ip", self._link, "leave")
        except OSError:
            return False

    def _links_we_forward_on(self) -> set[str]:
        """Return the links on which we have turned forwarding on.

        Once another program turns on `ip_forward`, as Docker does at its start, none counts as
        ours.
        """
        is_router = kernel.sysctl("ipv4/ip_forward").read_text().strip() == "1"
        return set() if is_router else {*(read_state(self._record, list[str]) or ())}


def _forwards(link: str) -> bool:
    try:
        return kernel.sysctl(f"ipv4/conf/{link}/forwarding").read_text().strip() != "0"
    except FileNotFoundError:  # The link has just disappeared, or has no IPv4.
        return True


def _set_forwarding(link: str, value: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        kernel.sysctl(f"ipv4/conf/{link}/forwarding").write_text(value)
