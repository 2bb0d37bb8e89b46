"""Services with routes on one worker, and all the ways in which a server tells where they are."""

from typing import Any

from tests.cluster.support.dns import DnsServers
from tests.cluster.support.servers import OneServer
from tests.harness import eventually
from tests.patience import PATIENCE


def declare(running: DnsServers, name: str, replicas: int = 1) -> None:
    """Applies a service of which a node takes one replica, and waits until that is ready."""
    service = {
        "exec": ["sleep", "3600"],
        "replicas": replicas,
        "place": {"max_per_node": 1},
        "ports": {"http": "auto"},
        "route": {"host": f"{name}.example.com"},
    }
    leader, path = running.leader(), f"/api/v1/services/{name}"
    leader.client.put(path, json=service).raise_for_status()
    eventually(lambda: leader.get(path)["ready"], within=PATIENCE, what=f"{name} is ready")


def check_views(running: DnsServers, server: OneServer, names: list[str]) -> None:
    """Waits until each view of a server has just these services, each with its one endpoint."""

    def get(path: str, **query: str) -> Any:
        return server.get(f"/api/v1/{path}", **query)

    def busy_nodes() -> list[dict[str, Any]]:
        nodes = get("dashboard/nodes", sort="replicas")["items"]
        return [node for node in nodes if node["replicas"]]

    (node,) = eventually(busy_nodes, within=PATIENCE, what="the list of nodes")
    views = {
        "DNS": lambda: [name for name in names if running.records(server, name) == 1],
        "endpoints": lambda: [name for name in names if get(f"services/{name}/endpoints")["items"]],
        "routes": lambda: [
            route["service"] for route in get("routes")["items"] if route["endpoints"]
        ],
        "Prometheus": lambda: [
            group["labels"]["__meta_zlayer_service"]
            for group in get("discovery/prometheus", port="http")
        ],
        "the node's page": lambda: [
            replica["service"]
            for replica in get(f"dashboard/nodes/{node['id']}/replicas")["items"]
            if replica["state"] == "healthy"
        ],
    }
    for what, view in views.items():
        eventually(lambda view=view: sorted(view()) == sorted(names), within=PATIENCE, what=what)
