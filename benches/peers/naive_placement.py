"""Placement in plain Python, which looks at every node for each replica, beside the core's.

The rules are those of `rust/zlayer-scheduler/src/placement/tests/reference.rs`, with sums kept for
each node, and `tests/contract/test_placement.py` holds them to the core's grants. The benchmark
places the first `--replicas` of the 100,000 replicas of each shape of `zlayerd bench placement`,
which places all of them, on equal fleets; so the times are compared for each replica.
"""

import argparse
import datetime
import json
import os
import platform
import re
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

#: Thousandths of a whole device.
WHOLE = 1000

#: Services, and replicas of each, as in `rust/zlayer-load/src/placement.rs`.
SHAPES = {"1x100000": (1, 100_000), "1000x100": (1_000, 100), "100000x1": (100_000, 1)}

_REQUIREMENT = re.compile(
    r"\s*(?P<not>!?)\s*(?P<key>[-\w./]+)\s*"
    r"(?:(?P<equals>!?=)\s*(?P<value>[-\w.]*)|(?P<within>in|notin)\s*\((?P<values>[^)]*)\))?"
    r"\s*(?:,|$)"
)


@dataclass(frozen=True)
class Requirement:
    """A condition on one label: whether it exists, or has one of these values, must be `wanted`."""

    key: str
    values: frozenset[str] | None
    wanted: bool

    def is_met(self, labels: Mapping[str, str]) -> bool:
        found = self.key in labels and (self.values is None or labels[self.key] in self.values)
        return found == self.wanted


def requirements(selector: str) -> Iterator[Requirement]:
    """Read a selector that the core took, such as `gpu=a100,zone in (a,b),!spot`."""
    for match in _REQUIREMENT.finditer(selector):
        values = None
        if match["equals"]:
            values = frozenset([match["value"]])
        elif match["within"]:
            values = frozenset(value.strip() for value in match["values"].split(","))
        is_negative = match["not"] or match["equals"] == "!=" or match["within"] == "notin"
        yield Requirement(match["key"], values, not is_negative)


@dataclass(frozen=True)
class Demand:
    """What one replica of a service needs, and where replicas of the service prefer to be."""

    attached: str = ""
    os: str = ""
    arch: str = ""
    selector: str = ""
    cpu_millicores: int = 0
    memory_bytes: int = 0
    #: Thousandths by kind: less than 1,000 is a share of one device.
    devices: Mapping[str, int] = field(default_factory=dict)
    #: 0 is any port of the node's range.
    ports: tuple[int, ...] = ()
    affinity: str = "spread"
    over: str = ""
    max_per_node: int = 0
    max_per_zone: int = 0

    @cached_property
    def needs(self) -> list[Requirement]:
        return list(requirements(self.selector))

    @cached_property
    def fixed_ports(self) -> list[int]:
        return [port for port in self.ports if port]


@dataclass(frozen=True)
class DeviceGrant:
    """A device, or a share of one."""

    kind: str
    id: str
    thousandths: int


@dataclass(frozen=True)
class Grant:
    """A place for one replica."""

    node: int
    ports: list[int]
    devices: list[DeviceGrant]


@dataclass(eq=False, slots=True)
class Node:
    """A node, and the sums of what is granted on it."""

    id: int
    cordoned: bool = False
    os: str = ""
    arch: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    cpu_millicores: int = 0
    memory_bytes: int = 0
    #: Free thousandths by kind and id.
    devices: dict[str, dict[str, int]] = field(default_factory=dict)
    ports: range = range(0)
    attached: tuple[str, ...] = ()

    cpu_used: int = 0
    memory_used: int = 0
    devices_used: int = 0
    replicas: int = 0
    #: The largest share in use, in thousandths, above the number of replicas.
    load: int = 0
    ports_used: set[int] = field(default_factory=set)
    #: Ports of the range that are not used.
    ports_free: int = field(init=False)
    #: Place in the range at which the search for a free port begins.
    next_port: int = 0

    def __post_init__(self) -> None:
        self.ports_free = len(self.ports)

    def suits(self, demand: Demand) -> bool:
        """Whether the node is of the right kind, whatever is granted on it."""
        return (
            not self.cordoned
            and (demand.attached in self.attached if demand.attached else not self.attached)
            and (not demand.os or demand.os == self.os)
            and (not demand.arch or demand.arch == self.arch)
            and (not demand.needs or all(need.is_met(self.labels) for need in demand.needs))
        )

    def has_room(self, demand: Demand) -> bool:
        """Whether one more replica fits beside what is granted."""
        if (
            self.cpu_used + demand.cpu_millicores > self.cpu_millicores
            or self.memory_used + demand.memory_bytes > self.memory_bytes
        ):
            return False
        for kind, thousandths in demand.devices.items():
            each = min(thousandths, WHOLE)
            suitable = [free for free in self.devices.get(kind, {}).values() if free >= each]
            if len(suitable) * each < thousandths:
                return False
        ports_free = self.ports_free
        for port in demand.fixed_ports:
            if port in self.ports_used:
                return False
            ports_free -= port in self.ports
        return len(demand.ports) - len(demand.fixed_ports) <= ports_free

    def grant(self, demand: Demand) -> Grant:
        """Grant what one replica needs; there must be room for it."""
        devices = [
            device
            for kind, thousandths in demand.devices.items()
            for device in self._take_devices(kind, thousandths)
        ]
        ports = [self._take_port(port, demand.ports) for port in demand.ports]
        self.cpu_used += demand.cpu_millicores
        self.memory_used += demand.memory_bytes
        self.replicas += 1
        self.load = self._load()
        return Grant(self.id, ports, devices)

    def _take_devices(self, kind: str, thousandths: int) -> Iterator[DeviceGrant]:
        """Take whole devices in order of their ids, or a share of the fullest one with room."""
        devices, each = self.devices[kind], min(thousandths, WHOLE)
        suitable = sorted((free, name) for name, free in devices.items() if free >= each)
        for _, name in suitable[: thousandths // each]:
            devices[name] -= each
            self.devices_used += each
            yield DeviceGrant(kind, name, each)

    def _take_port(self, port: int, wanted: tuple[int, ...]) -> int:
        """Take this port, or for 0 the next free one of the range that is not `wanted` itself."""
        while not port:
            found = self.ports[self.next_port]
            self.next_port = (self.next_port + 1) % len(self.ports)
            if found not in self.ports_used and found not in wanted:
                port = found
        self.ports_used.add(port)
        self.ports_free -= port in self.ports
        return port

    def _load(self) -> int:
        whole_devices = WHOLE * sum(map(len, self.devices.values()))
        amounts = [
            (self.cpu_used, self.cpu_millicores),
            (self.memory_used, self.memory_bytes),
            (self.devices_used, whole_devices),
        ]
        share = max(used * 1000 // whole if whole else 0 for used, whole in amounts)
        return (share << 32) + self.replicas


class Fleet:
    """All nodes, and how many replicas of each service they have."""

    def __init__(self, nodes: Iterable[Node]) -> None:
        self.nodes = {node.id: node for node in nodes}
        self.services: dict[int, dict[int, int]] = {}

    def place(
        self, service: int, demand: Demand, wanted: int, avoid: Mapping[int, int] | None = None
    ) -> list[Grant]:
        """Place as many replicas of the wanted number as there is room for.

        `avoid` has the nodes where the service failed lately, with the milliseconds for which they
        are excluded; with 0 they come after all others.
        """
        avoid = avoid or {}
        on_node = self.services.setdefault(service, {})
        in_zone: dict[str, int] = {}

        def zone(node: Node) -> str:
            return node.labels.get(demand.over, "")

        def fits(node: Node) -> bool:
            if demand.max_per_node and on_node.get(node.id, 0) >= demand.max_per_node:
                return False
            if demand.max_per_zone and in_zone.get(zone(node), 0) >= demand.max_per_zone:
                return False
            return node.has_room(demand)

        def spread(node: Node) -> tuple[bool, int, int, int, int]:
            # As `zone`, without the call: most of the time is spent here.
            zone_count = in_zone.get(node.labels.get(demand.over, ""), 0)
            return node.id in avoid, zone_count, on_node.get(node.id, 0), node.load, node.id

        def pack(node: Node) -> tuple[bool, int, int]:
            return node.id in avoid, -node.load, node.id

        for node_id, count in on_node.items():
            name = zone(self.nodes[node_id])
            in_zone[name] = in_zone.get(name, 0) + count
        suitable = [
            node
            for node in self.nodes.values()
            if node.suits(demand) and not avoid.get(node.id) and fits(node)
        ]
        grants: list[Grant] = []
        while suitable and len(grants) < wanted:
            node = min(suitable, key=pack if demand.affinity == "pack" else spread)
            grants.append(node.grant(demand))
            on_node[node.id] = on_node.get(node.id, 0) + 1
            in_zone[zone(node)] = in_zone.get(zone(node), 0) + 1
            # Room only shrinks here. A zone that is full now is that of this node.
            if not fits(node):
                suitable = [other for other in suitable if fits(other)]
        return grants


def new_fleet(nodes: int) -> Fleet:
    """Make the fleet of `zlayerd bench placement`: five zones, four kinds of machines."""
    machines = ["a100", "h100", "l4", "none"]
    return Fleet(
        Node(
            id=1000 + number,
            os="linux",
            arch="x86_64",
            labels={"zone": f"eu-{number % 5}", "gpu": machines[number // 5 % 4]},
            cpu_millicores=32_000,
            memory_bytes=128 << 30,
            ports=range(20_000, 21_000),
        )
        for number in range(nodes)
    )


def new_demand(number: int, services: int) -> Demand:
    """Make the demand of a service of `zlayerd bench placement`."""
    selectors = ["", "gpu", "gpu=a100", "zone in (eu-1,eu-2)", "gpu!=none", "!spot"]
    return Demand(
        os="linux",
        selector="" if services == 1 else selectors[number % len(selectors)],
        cpu_millicores=100 * (1 + number % 7),
        memory_bytes=(1 + number % 5) << 28,
        ports=(0,),
        over="zone",
    )


def naive(nodes: int, shape: str, replicas: int) -> dict[str, float]:
    """Place the first replicas of a shape, and measure the CPU time of this thread."""
    services, each = SHAPES[shape]
    fleet = new_fleet(nodes)
    demands = [new_demand(number, services) for number in range(-(-replicas // each))]
    began, placed = time.thread_time(), 0
    for service, demand in enumerate(demands, 1):
        placed += len(fleet.place(service, demand, min(each, replicas - placed)))
    return _figures((time.thread_time() - began) * 1000, placed)


def core(nodes: int, repeats: int) -> dict[str, dict[str, float]]:
    """Run `zlayerd bench placement`, which gives the median of each shape."""
    command = [sys.executable, "-m", "zlayer_native.cli", "bench", "placement", "--json"]
    command += ["--nodes", str(nodes), "--repeats", str(repeats)]
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    shapes = json.loads(done.stdout)["shapes"]
    return {name: _figures(shape["ms"], shape["placed"]) for name, shape in shapes.items()}


def _figures(ms: float, placed: int) -> dict[str, float]:
    return {"ms": round(ms, 1), "placed": placed, "us_per_replica": round(ms * 1000 / placed, 3)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=10_000, help="2,000 or more")
    parser.add_argument("--replicas", type=int, default=1000, help="of each shape, in Python")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    args = parser.parse_args()
    ours = core(args.nodes, args.repeats)
    shapes = {}
    for shape in args.shapes:
        runs = [naive(args.nodes, shape, args.replicas) for _ in range(args.repeats)]
        theirs = sorted(runs, key=lambda run: run["ms"])[args.repeats // 2]
        ratio = theirs["us_per_replica"] / ours[shape]["us_per_replica"]
        shapes[shape] = {"naive": theirs, "core": ours[shape], "ratio": round(ratio)}
    commit = subprocess.run(
        ["git", "describe", "--always", "--dirty"],
        cwd=ROOT,
        check=False,
        capture_output=True,
        text=True,
    )
    report = {
        "what": "CPU time of placement for each replica: plain Python beside the core",
        "command": " ".join(["python", "benches/peers/naive_placement.py", *sys.argv[1:]]),
        "commit": commit.stdout.strip(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": {"cores": os.cpu_count(), "kernel": platform.release()},
        "python": platform.python_version(),
        "nodes": args.nodes,
        "repeats": args.repeats,
        "shapes": shapes,
    }
    print(json.dumps(report, indent=1))


if __name__ == "__main__":
    main()
