"""The plain Python that the benchmarks compare placement with grants what the core grants."""

from dataclasses import asdict
from typing import Any

import pytest

from benches.peers.naive_placement import Demand, Fleet, Node, requirements
from tests.contract.golden import load

CASES = load("placement")


def node_of(fields: dict[str, Any]) -> Node:
    devices: dict[str, dict[str, int]] = {}
    for device in fields.pop("devices", []):
        devices.setdefault(device["kind"], {})[device["id"]] = 1000
    ports = fields.pop("ports")
    return Node(**fields, devices=devices, ports=range(ports["first"], ports["last"] + 1))


def demand_of(fields: dict[str, Any]) -> Demand:
    devices = {device["kind"]: device["thousandths"] for device in fields.pop("devices", [])}
    ports = tuple(port["port"] for port in fields.pop("ports", []))
    return Demand(**fields, devices=devices, ports=ports)


@pytest.mark.parametrize("case", CASES, ids=range(len(CASES)))
def test_grants_are_those_of_the_core(case: dict[str, Any]) -> None:
    fleet = Fleet(node_of(dict(fields)) for fields in case["nodes"])
    demands = [demand_of(dict(fields)) for fields in case["demands"]]
    for placement in case["placements"]:
        service, wanted = placement["service"], placement["wanted"]
        avoid = {int(node): retry_in_ms for node, retry_in_ms in placement["avoid"].items()}
        grants = fleet.place(service, demands[service], wanted, avoid)
        assert [asdict(grant) for grant in grants] == placement["grants"]


@pytest.mark.parametrize(
    ("selector", "selected"),
    [
        ("gpu", ["a", "b"]),
        ("!gpu", ["none"]),
        ("gpu=a", ["a"]),
        ("gpu!=a", ["b", "none"]),
        ("gpu in (a,b),gpu!=b", ["a"]),
        ("gpu notin (a, c)", ["b", "none"]),
    ],
)
def test_selectors_are_read(selector: str, selected: list[str]) -> None:
    nodes: dict[str, dict[str, str]] = {"a": {"gpu": "a"}, "b": {"gpu": "b"}, "none": {}}
    needs = list(requirements(selector))
    assert [name for name in nodes if all(need.is_met(nodes[name]) for need in needs)] == selected
