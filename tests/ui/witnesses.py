"""Every place that shows a verdict, asked about the same thing."""

import json
import os
import re
import socket
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from playwright.sync_api import expect
from prometheus_client.parser import text_string_to_metric_families

from tests.cluster.support.servers import OneServer, Servers
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ui.browser import Tab

#: For each kind: its list in the HTTP API, its command, and its page and table in the dashboard.
_PLACES = {
    "service": ("services", ("service", "ls"), "Services"),
    "job": ("jobs", ("job", "ls"), "Jobs"),
    "node": ("cluster/nodes", ("node", "inspect"), "Nodes"),
    "server": ("raft/peers", ("raft", "peers"), "Servers"),
}


@dataclass(frozen=True)
class Expected:
    """A verdict; `reason` is a pattern that its reason has."""

    health: str
    reason: str = ""
    alarm: bool = False

    def fits(self, verdict: dict[str, Any] | None) -> bool:
        return (
            verdict is not None
            and (verdict["health"], verdict["alarm"]) == (self.health, self.alarm)
            and re.search(self.reason, verdict["reason"]) is not None
        )

    def is_in(self, line: str) -> bool:
        return re.search(rf"  {self.health}\b.*{self.reason}", line) is not None


def with_python_api(server: OneServer) -> list[str]:
    """The program of a server whose `Cluster` can be asked."""
    program = Path(__file__).with_name("server_with_python_api.py")
    return [sys.executable, str(program), _socket_name(server)]


def _socket_name(server: OneServer) -> str:
    return f"zlayer-test-{os.getpid()}-{server.http}"


def _of_python(server: OneServer, kind: str, name: str) -> dict[str, Any] | None:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE)
        connection.connect(f"\0{_socket_name(server)}")
        connection.sendall(f"{kind}\n".encode())
        with connection.makefile("rb") as answer:
            return dict(json.loads(answer.read() or b"{}")).get(name)


def _of_http(server: OneServer, kind: str, name: str) -> dict[str, Any] | None:
    path = "cluster/health" if kind == "cluster" else _PLACES[kind][0]
    document = server.client.get(f"/api/v1/{path}").json()
    if kind == "cluster":
        return dict(document["verdict"])
    return next((one["verdict"] for one in document.get("items", ()) if one["name"] == name), None)


def _samples(server: OneServer, name: str) -> list[Any]:
    families = text_string_to_metric_families(server.client.get("/metrics").text)
    return [sample for family in families if family.name == name for sample in family.samples]


def _until(read: Callable[[], Any], is_right: Callable[[Any], bool], what: str) -> None:
    seen = [None]

    def look() -> bool:
        seen[0] = read()
        return is_right(seen[0])

    eventually(look, within=PATIENCE, what=lambda: f"{what}; last seen: {seen[0]}")


class Witnesses:
    """HTTP, Python and metrics of each server that runs; the CLI and a browser at one of them."""

    def __init__(self, cluster: Servers, asked: OneServer, tab: Tab) -> None:
        self._cluster, self._asked, self.tab = cluster, asked, tab

    def agree(self, kind: str, name: str, of_it: Expected, of_cluster: Expected) -> None:
        """Waits until all say this of one part of the cluster, and of the cluster."""
        self._of_servers(kind, name, of_it)
        self._in_metrics(kind, name, of_it)
        _, command, table = _PLACES[kind]
        start = "health " if kind == "node" else rf"(\S+ +){{0,2}}{name} "

        def line() -> str:
            lines = self._asked.cli(*command, *[name] * (kind == "node")).stdout.splitlines()
            return next((one for one in lines if re.match(start, one)), "")

        _until(line, of_it.is_in, f"the CLI says {of_it} of {name}")
        self.tab.show(table.lower())
        row = self.tab.row(table, name)
        expect(row.locator("[data-health]")).to_have_attribute("data-health", of_it.health)
        if kind != "node":  # Its reason is on its own page.
            expect(row).to_contain_text(re.compile(of_it.reason or ".", re.IGNORECASE))
        self.agree_on_cluster(of_cluster)

    def agree_on_cluster(self, expected: Expected) -> None:
        """Waits until all say this of the cluster."""
        self._of_servers("cluster", "", expected)
        labels = {"health": expected.health, "alarm": str(expected.alarm).lower()}
        for server in self._cluster.up:
            _until(
                lambda server=server: _samples(server, "zlayer_cluster_health"),
                lambda samples: [sample.labels for sample in samples] == [labels],
                f"the metrics of server {server.node_id} say {expected}",
            )
        _until(
            lambda: self._asked.cli("status", "--check"),
            lambda done: (
                done.returncode == 3 * expected.alarm
                and expected.is_in(done.stdout.partition("\n")[0])
            ),
            f"status --check says {expected}",
        )
        self.tab.show("")
        heading = self.tab.main.locator(".heading")
        expect(heading.locator("[data-health]")).to_have_attribute("data-health", expected.health)
        expect(heading).to_contain_text(re.compile(expected.reason or ".", re.IGNORECASE))

    def _of_servers(self, kind: str, name: str, expected: Expected) -> None:
        for read in (_of_http, _of_python):
            for server in self._cluster.up:
                _until(
                    lambda read=read, server=server: read(server, kind, name),
                    expected.fits,
                    f"{read.__name__} of server {server.node_id} says {expected} of {kind} {name}",
                )

    def _in_metrics(self, kind: str, name: str, expected: Expected) -> None:
        """Only the leader has these. Nodes are counted, and a one-off run has no series."""
        wanted = {"health": expected.health, "alarm": str(expected.alarm).lower()}
        family = f"zlayer_{kind}_health"
        if kind == "node":
            family, wanted = "zlayer_nodes_by_health", {"health": expected.health}
        elif kind == "server":
            wanted["server"] = name.removeprefix("server-")
        elif name.startswith("once"):
            return
        else:
            wanted["job_name" if kind == "job" else kind] = name
        _until(
            lambda: _samples(self._cluster.leader(), family),
            lambda samples: any(one.labels == wanted and one.value for one in samples),
            f"the metrics say {expected} of {name}",
        )
