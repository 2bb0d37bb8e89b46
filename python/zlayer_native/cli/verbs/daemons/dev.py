"""`zlayerd dev`: a cluster on this machine, with a live table."""

import contextlib
import math
import os
import shlex
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, NamedTuple

import typer
lazy from rich.live import Live
lazy from rich.table import Table

from zlayer_native.cli import options, output
from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http import dev_clusters
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import TIMEOUT_SECS, Remote
from zlayer_native.client.http.target import parse_address, read_secret
from zlayer_native.errors import ApiError, ConfigError, CoreError
lazy from zlayer_native.client.generated.documents import Node, ReplicaView, Service, Status
lazy from zlayer_native.node.temporary.local_cluster import LocalCluster
lazy from zlayer_native.node.temporary.local_daemons import LocalWorker
lazy from zlayer_native.system.files.mount_points import mounts_within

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
    data_dir: Annotated[
        Path | None,
        options.folder("Keep the cluster in this folder, and continue with it at the next start."),
    ] = None,
) -> None:
    """Run a server and workers on this machine, with a live status table.

    Commands in your other terminals use this cluster, unless they have a context, an address or an
    API secret. Ctrl-C stops everything, and deletes the cluster unless you give --data-dir.

    A new cluster runs a sample web service called demo; `zlayerd service rm demo` removes it.

    Examples:
        zlayerd dev --workers 5
        zlayerd dev --data-dir ~/dev-cluster
    """
    # SIGTERM and SIGHUP end the command as Ctrl-C does, so that the block below stops the processes
    # that it has started.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    folder = None
    try:
        with (
            LocalCluster(_SETTINGS, kept=data_dir) as cluster,
            _connect(cluster) as api,
            _announced(cluster),
        ):
            folder = cluster.folder
            cluster.start_workers(_worker_names(folder, workers))
            _print_intro(cluster, api)
            if output.on_terminal():
                _watch_live(cluster, _views(cluster, api, seconds))
            else:
                _watch_plain(_views(cluster, api, seconds))
    except KeyboardInterrupt:
        pass
    if data_dir is not None:
        print(f"all stopped; `zlayerd dev --data-dir {shlex.quote(str(data_dir))}` continues")
    elif folder is not None and (mounts := mounts_within(folder.resolve())):
        print(f"all stopped; {folder} stays until {mounts[0]} is unmounted and `dev` runs again")
    else:
        print("all stopped, nothing left behind")


def _connect(cluster: LocalCluster) -> Api:
    address = parse_address(cluster.addresses.api)
    return Api([address], read_secret(cluster.token_file), timeout=TIMEOUT_SECS)


def _worker_names(folder: Path, wanted: int) -> list[str]:
    """Name the workers to start. Those of an earlier run all start, as they may have volumes."""
    names = (f"worker-{number}" for number in range(1, _WORKERS_MAX + 1))
    return [name for index, name in enumerate(names) if index < wanted or (folder / name).exists()]


def _record_of(cluster: LocalCluster) -> dev_clusters.DevCluster:
    return dev_clusters.DevCluster(cluster.addresses.api, cluster.token_file)


@contextlib.contextmanager
def _announced(cluster: LocalCluster) -> Iterator[None]:
    """Let the user's other commands find the cluster, if that is possible."""
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(dev_clusters.announced(_record_of(cluster)))
        except (OSError, RuntimeError) as error:
            output.note(f"warning: other terminals can't find this cluster by themselves: {error}")
        yield


def _is_default(cluster: LocalCluster) -> bool:
    """Whether a command without connection options, in a shell like this one, uses the cluster."""
    if any(map(os.environ.get, ("ZLAYER_ADDR", "ZLAYER_TOKEN_FILE"))):
        return False
    try:
        return Remote().dev_cluster() == _record_of(cluster)
    except ConfigError, RuntimeError:  # The file of contexts can't be read.
        return False


def _print_intro(cluster: LocalCluster, api: Api) -> None:
    print(f"server  pid {cluster.server.pid}, API {cluster.addresses.api}")
    print(f"        workers dial {cluster.addresses.workers}, data in {cluster.folder}")
    code = api.sign_in_new_code({})["code"]
    print(f"dashboard: {cluster.addresses.api}/ui/#code={code}")
    print("        the link works once; `zlayerd ui` makes another")
    token_file = shlex.quote(str(cluster.token_file))
    export = f"  export ZLAYER_ADDR={cluster.addresses.api} ZLAYER_TOKEN_FILE={token_file}"
    examples = (
        "  zlayerd node ls; zlayerd service ls; zlayerd events -f; kill -9 <pid of a worker>\n"
        "  zlayerd new; zlayerd apply --wait    # in your project's folder"
    )
    if _is_default(cluster):
        lines = ["in another terminal:", examples, "in a shell that uses another cluster:", export]
    else:
        lines = [
            "your commands use another cluster by default, so in another terminal:",
            export,
            examples,
        ]
    print(*lines, sep="\n", flush=True)


class _View(NamedTuple):
    """The nodes, the demo's replicas and the server's status at one time."""

    nodes: "list[Node]"
    replicas: "list[ReplicaView]"
    status: "Status"


def _views(cluster: LocalCluster, api: Api, seconds: float | None) -> Iterator[_View]:
    """Poll the cluster. Once all workers are Ready, deploy a new cluster's demo.

    The polling ends `seconds` after that.

    Raises:
        CoreError: the server has exited. No other failure ends the polling, because the user's
            own services would be deleted with the cluster.
    """
    is_deployed = not cluster.is_new
    deadline = math.inf
    last_failure = ""
    running = dict(cluster.workers)
    while True:
        for name in [name for name, worker in running.items() if not worker.is_up]:
            _warn_of_exit(running.pop(name))
        try:
            nodes = api.nodes_index(limit=_WORKERS_MAX)["items"]
            if sum(map(_is_up, nodes)) >= len(cluster.workers):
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


def _warn_of_exit(worker: LocalWorker) -> None:
    """Say why a worker has failed, for example because its node was removed."""
    if worker.process is not None and worker.process.popen.returncode > 0:
        output.note(f"warning: {worker.name} has exited: {worker.log_tail(1)}")


def _is_up(node: Node) -> bool:
    return bool(node["connected"]) and node["state"] in ("Ready", "Draining")


def _state(node: Node) -> str:
    """Return a node's state. Until its first connection, a worker is starting and not suspect."""
    is_starting = node["state"] == "Suspect" and node["reason"] in ("enrolled", "not_reconnected")
    return "Starting" if is_starting else node["state"]


def _deploy_demo(api: Api, replicas: int) -> None:
    """Create the demo service, unless the user has already created a service with its name."""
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
    """Return the URL of a demo replica, or a remark if the replica has no port `http`.

    The port may be missing because the user can replace the demo with another service.
    """
    port = replica["ports"].get("http")
    return "no HTTP port" if port is None else f"http://127.0.0.1:{port}/"


def _watch_plain(views: Iterator[_View]) -> None:
    """Print a line for each change of a state, for logs and pipes."""
    node_states: dict[str, str] = {}
    # Keyed by fence, because a replica's successor has the same name, and may have the same state.
    replica_states: dict[int, str] = {}
    for view in views:
        for replica in view.replicas:
            if replica_states.get(replica["fence"]) != replica["state"]:
                place = f"on {replica['node_name']}, {_address(replica)}"
                print(f"{replica['name']}: {replica['state']} {place}", flush=True)
        for node in view.nodes:
            if node_states.get(node["name"]) != _state(node):
                print(f"{node['name']}: {_state(node)} ({node['reason']})", flush=True)
        replica_states = {replica["fence"]: replica["state"] for replica in view.replicas}
        node_states = {node["name"]: _state(node) for node in view.nodes}
    print(_summary(view.status), flush=True)


def _watch_live(cluster: LocalCluster, views: Iterator[_View]) -> None:
    with Live(auto_refresh=False) as live:
        for view in views:
            live.update(_table(cluster, view), refresh=True)


_COLORS = {"Ready": "green", "Suspect": "yellow", "Unreachable": "red", "Draining": "cyan"}


def _table(cluster: LocalCluster, view: _View) -> Table:
    table = Table(caption=_summary(view.status), caption_justify="left")
    for column in ("worker", "pid", "id", "state", "TTL", "next beat in", "lease ends in", "runs"):
        is_text = column in ("worker", "state", "runs")
        # Wrap long cells instead of truncating them: a truncated name can't be used in a command.
        table.add_column(column, justify="left" if is_text else "right", overflow="fold")
    for node in view.nodes:
        child = cluster.workers.get(node["name"])
        color = _COLORS.get(_state(node), "white")
        table.add_row(
            node["name"],
            str(child.pid) if child else "",
            str(node["id"]),
            f"[{color}]{_state(node)}[/]",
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
