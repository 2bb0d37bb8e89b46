"""`zlayerd dev`: a temporary cluster on this machine, with a live table."""

from __future__ import annotations

import math
import signal
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, NamedTuple

import typer

from zlayer_native.cli import options, output
from zlayer_native.client.following.backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import TIMEOUT_SECS
from zlayer_native.client.http.target import parse_address, read_secret
from zlayer_native.errors import ApiError, CoreError

if TYPE_CHECKING:
    from rich.table import Table

    from zlayer_native.client.generated.documents import Node, ReplicaView, Service, Status
    from zlayer_native.node.temporary.local_cluster import LocalCluster

app = options.new_app()

#: Short enough to watch a whole lease, long enough that one lost heartbeat does not end it.
_SETTINGS = {"cluster.heartbeat_min_ttl": 5, "cluster.heartbeat_grace": 5}
_REFRESH_SECS = 0.25
_WORKERS_MAX = 50
#: Name of the sample service, a web server on each worker.
_DEMO = "demo"


@app.command()
def dev(
    workers: Annotated[int, options.number("Number of workers.", min=1, max=_WORKERS_MAX)] = 3,
    seconds: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS", min=0, help="Exit once all workers have been Ready for this long."
        ),
    ] = None,
) -> None:
    """Run a server and workers in a temporary directory, with a live status table.

    Ctrl-C stops all of them.

    Example:
        zlayerd dev --workers 5
    """
    from zlayer_native.node.temporary.local_cluster import LocalCluster
    from zlayer_native.system.files.mount_points import mounts_within

    names = [f"worker-{number}" for number in range(1, workers + 1)]
    # They end it as Ctrl-C does: the block below stops what was started.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    folder = None
    try:
        with LocalCluster(_SETTINGS) as cluster, _connect(cluster) as api:
            folder = cluster.folder
            cluster.start_workers(names)
            _print_intro(cluster, api)
            if output.on_terminal():
                _watch_live(cluster, _views(cluster, api, seconds))
            else:
                _watch_plain(_views(cluster, api, seconds))
    except KeyboardInterrupt:
        pass
    if folder is not None and (mounts := mounts_within(folder.resolve())):
        print(f"all stopped; {folder} stays until {mounts[0]} is unmounted and `dev` runs again")
    else:
        print("all stopped, nothing left behind")


def _connect(cluster: LocalCluster) -> Api:
    address = parse_address(cluster.addresses.api)
    return Api([address], read_secret(cluster.token_file), timeout=TIMEOUT_SECS)


def _print_intro(cluster: LocalCluster, api: Api) -> None:
    print(f"server  pid {cluster.server.pid}, API {cluster.addresses.api}")
    print(f"        workers dial {cluster.addresses.workers}, data in {cluster.folder}")
    code = api.sign_in_new_code({})["code"]
    print(f"dashboard: {cluster.addresses.api}/ui/#code={code}")
    print("        the link works once; `zlayerd ui` makes another")
    print("in another terminal:")
    print(f"  export ZLAYER_ADDR={cluster.addresses.api} ZLAYER_TOKEN_FILE={cluster.token_file}")
    print("  zlayerd node ls; zlayerd service ps demo; zlayerd service scale demo=+2")
    print("  zlayerd events -f; kill -9 <pid of a worker>", flush=True)


class _View(NamedTuple):
    """The nodes, the demo's replicas and the server's status at one time."""

    nodes: list[Node]
    replicas: list[ReplicaView]
    status: Status


def _views(cluster: LocalCluster, api: Api, seconds: float | None) -> Iterator[_View]:
    """Poll the cluster. Once all workers are Ready, deploy the demo, and stop after `seconds`.

    Raises:
        CoreError: the server has exited. No other failure ends the polling, because the user's
            own services would be deleted with the cluster.
    """
    is_deployed = False
    deadline = math.inf
    last_failure = ""
    while True:
        try:
            nodes = api.nodes_index(limit=_WORKERS_MAX)["items"]
            if sum(node["state"] == "Ready" for node in nodes) >= len(cluster.workers):
                if seconds is not None:
                    deadline = min(deadline, time.monotonic() + seconds)
                if not is_deployed:
                    _deploy_demo(api, len(cluster.workers))
                    is_deployed = True
            view = _View(nodes, _demo_replicas(api) if is_deployed else [], api.overview_status())
        except ApiError as error:
            time.sleep(_REFRESH_SECS)  # A dying server closes its connections before it exits.
            if not cluster.server.is_up:
                raise CoreError(f"the server exited:\n{cluster.server.log_tail()}") from error
            if str(error) != last_failure:
                last_failure = str(error)
                output.note(f"warning: {error}; trying again")
            continue
        last_failure = ""
        yield view
        if time.monotonic() >= deadline:
            return
        time.sleep(_REFRESH_SECS)


def _deploy_demo(api: Api, replicas: int) -> None:
    """Create the demo, unless the user has been quicker to take its name."""
    try:
        api.services_apply(_DEMO, _demo(replicas), if_revision=0)
    except ApiError as error:
        if is_transient(error):
            raise
        output.note(f"the service {_DEMO} was not deployed: {error}")


def _demo_replicas(api: Api) -> list[ReplicaView]:
    """Return the demo's replicas; none if the user has removed it."""
    try:
        return api.services_show(_DEMO)["replicas"]
    except ApiError as error:
        if is_transient(error):
            raise
        return []


def _demo(replicas: int) -> Service:
    return {
        "name": _DEMO,
        "replicas": replicas,
        "exec": [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "${PORT_HTTP}"],
        "ports": {"http": "auto"},
        "health": {"http": "/", "port": "http", "every": "1s"},
        "update": {"healthy_for": "1s"},
        "disconnect": {"lost_after": "0s"},
    }


def _address(replica: ReplicaView) -> str:
    """The user may have replaced the demo with a service that has other ports."""
    port = replica["ports"].get("http")
    return "no HTTP port" if port is None else f"http://127.0.0.1:{port}/"


def _watch_plain(views: Iterator[_View]) -> None:
    """Print a line for each change of a state, for logs and pipes."""
    seen: dict[str, str] = {}

    def tell(item: Node | ReplicaView, more: str) -> None:
        if seen.get(item["name"]) != item["state"]:
            seen[item["name"]] = item["state"]
            print(f"{item['name']}: {item['state']} {more}", flush=True)

    for view in views:
        for replica in view.replicas:
            tell(replica, f"on {replica['node_name']}, {_address(replica)}")
        for node in view.nodes:
            tell(node, f"({node['reason']})")
    print(_summary(view.status), flush=True)


def _watch_live(cluster: LocalCluster, views: Iterator[_View]) -> None:
    from rich.live import Live

    with Live(auto_refresh=False) as live:
        for view in views:
            live.update(_table(cluster, view), refresh=True)


_COLORS = {"Ready": "green", "Suspect": "yellow", "Unreachable": "red", "Draining": "cyan"}


def _table(cluster: LocalCluster, view: _View) -> Table:
    from rich.table import Table

    table = Table(caption=_summary(view.status), caption_justify="left")
    for column in ("worker", "pid", "id", "state", "TTL", "next beat in", "lease ends in", "runs"):
        is_text = column in ("worker", "state", "runs")
        # Folded and not cut: a name that is not whole is of no use to any command.
        table.add_column(column, justify="left" if is_text else "right", overflow="fold")
    for node in view.nodes:
        child = cluster.workers.get(node["name"])
        color = _COLORS.get(node["state"], "white")
        table.add_row(
            node["name"],
            str(child.pid) if child else "",
            str(node["id"]),
            f"[{color}]{node['state']}[/]",
            f"{node['ttl_ms'] / 1000:g} s",
            _secs(node["next_beat_in_ms"]),
            _secs(node["lease_remaining_ms"]),
            "\n".join(
                f"{replica['name']} {replica['state']} {_address(replica)}"
                for replica in view.replicas
                if replica["node_id"] == node["id"]
            ),
        )
    return table


def _secs(ms: int | None) -> str:
    return "-" if ms is None else f"{ms / 1000:.1f} s"


def _summary(status: Status) -> str:
    workers, beats = status["workers"], status["beats_per_second"] or "<1"
    ttl_secs = (status["ttl_ms"] or 0) / 1000
    return (
        f"{workers['Ready']} of {workers['total']} Ready, {beats} beats/s (cap "
        f"{status['max_heartbeats_per_second']}), TTL {ttl_secs:g} s; Ctrl-C stops "
        "everything"
    )
