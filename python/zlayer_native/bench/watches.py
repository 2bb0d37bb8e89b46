"""`zlayerd bench watches`: how fast changes reach many watching workers."""

from typing import Any

from zlayer_native._bridge.load import run_load
from zlayer_native.model.text.text_table import aligned
from zlayer_native.node.temporary.local_cluster import LocalCluster

_SERVERS = 3
_GRANTS = ["nodes:read", "kv:rw:bench/"]
#: Node changes per value change.
_NODES_PER_VALUE = 0.1


def measure(
    *, workers: int, rate: float, seconds: float, as_clients: bool = False
) -> dict[str, Any]:
    """Change values and nodes of three servers while workers watch both.

    Args:
        workers: mTLS workers with a session, a watch of values and one of nodes.
        rate: new values a second; a tenth as many workers join meanwhile.
        seconds: how long to keep making changes.
        as_clients: watch on plain gRPC connections, without sessions.

    Raises:
        CoreError: a server does not start, or does not accept grants in time.
        LoadError: the workers can't enrol, connect or watch, or a change fails.
    """
    changes = change_load_options(rate, seconds)
    joining = int(changes["nodes_per_second"] * seconds)
    with LocalCluster({"log.level": "warning"}, servers=_SERVERS) as cluster:
        pids = [server.pid for server in (cluster.server, *cluster.joined)]
        swarm = {
            "server": cluster.worker_ports(),
            "cluster_id": cluster.addresses.cluster_id,
            "ca_pem": (cluster.data_dir / "cluster" / "ca.pem").read_text(),
            "token": cluster.new_token(workers + joining, grants=_GRANTS),
            "workers": workers + joining,
            "server_pid": cluster.server.pid,
            "timeout_seconds": max(120.0, workers / 20),
            # The cluster ends with the run.
            "leave": False,
        }
        report = run_load(
            {
                "kind": "watches",
                "swarm": swarm,
                "changes": {**changes, "server_pids": pids},
                "as_clients": as_clients,
            }
        )
    return {
        "what": "changes of values and nodes, to workers that watch both",
        "servers": _SERVERS,
        "rate": rate,
        "as_clients": as_clients,
        **report,
    }


def change_load_options(rate: float, seconds: float) -> dict[str, float]:
    """Return the rates of change in the load generator's format."""
    nodes_per_second = rate * _NODES_PER_VALUE
    return {"values_per_second": rate, "nodes_per_second": nodes_per_second, "seconds": seconds}


def text(report: dict[str, Any]) -> str:
    """Format the report as text."""
    rows = [("watching workers, servers", f"{report['watchers']}, {report['servers']}")]
    for name in ("values", "nodes"):
        seen = report[name]
        rows += [
            (f"changes of {name}", f"{seen['changes']}"),
            ("  to each watcher, p50 and p99", f"{_ms(seen['p50_ms'])} and {_ms(seen['p99_ms'])}"),
            ("  lost, repeated", f"{seen['lost']}, {seen['repeated']}"),
        ]
    cpu, load = (report[f"{side}_cpu_seconds"] for side in ("server", "load"))
    rows += [
        ("CPU of the servers, of the workers", f"{cpu:.2f}, {load:.2f} s"),
        ("in", f"{report['seconds']:.1f} s"),
        ("server memory per watcher", f"{report['server_rss_bytes_per_watcher'] / 1024:.1f} KiB"),
        ("watches that ended and went on", f"{report['resumed']}"),
    ]
    return "\n".join(aligned(rows))


def _ms(value: float | None) -> str:
    return "-" if value is None else f"{value:.1f} ms"
