"""`zlayerd server`: the daemon of a server."""

import asyncio
import threading
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options
from zlayer_native.errors import ConfigError, NotSupported
from zlayer_native.node.daemon.settings import is_chosen, resolve_config, single_server_defaults
from zlayer_native.system.processes import collector
lazy from zlayer_native.model.scalars.addresses import parse_bind
lazy from zlayer_native.node.cluster.known_cluster import check_known_cluster
lazy from zlayer_native.node.config import Config, WorkerTierServer, resolve
lazy from zlayer_native.node.config.display.plain import to_values
lazy from zlayer_native.node.config.load import Resolved
lazy from zlayer_native.node.daemon import join_cluster, logs, loop, notify
lazy from zlayer_native.node.daemon.late_addresses import wait_for_addresses
lazy from zlayer_native.node.daemon.live_config import LiveConfig
lazy from zlayer_native.node.daemon.log_queue import queued_stderr
lazy from zlayer_native.node.daemon.server_process import ServerProcess, require_server_config
lazy from zlayer_native.system.processes import own_package

app = options.new_app()


def resolve_as_server(path: Path | None) -> Resolved:
    """Load a configuration with the defaults of `zlayerd server` where it names no mode."""
    return resolve(path, implied=single_server_defaults())


@app.command()
def server(
    config: options.ConfigFile = None,
    name: Annotated[str | None, typer.Option(metavar="NAME", help="Name of this server.")] = None,
    data_dir: options.DataDir = None,
    http: Annotated[str | None, options.address("host:port of the HTTP API.")] = None,
    workers: Annotated[str | None, options.address("host:port that workers connect to.")] = None,
    raft: options.RaftAddress = None,
    dns: Annotated[
        str | None,
        typer.Option(metavar="IP:PORT", help="Answer DNS queries for services at this address."),
    ] = None,
    advertise: Annotated[
        str | None,
        typer.Option(
            metavar="IP",
            help="Address at which others reach the replicas on this server; defaults to this"
            " server's address in cluster.peers.",
        ),
    ] = None,
    join: Annotated[
        str | None,
        options.file(
            "Join a cluster with the server token in this file, - for standard input; first"
            " start only."
        ),
    ] = None,
    servers: Annotated[
        list[str] | None,
        options.address(
            "With --join: address of an existing server's worker port; repeatable.", "--server"
        ),
    ] = None,
    settings: options.Settings = None,
    log_level: Annotated[
        str | None,
        typer.Option(
            metavar="LEVEL",
            help="Log level: debug, info, warning or error, optionally with levels per module,"
            " such as info,zlayer_raft=debug.",
        ),
    ] = None,
) -> None:
    """Run a server. Without a configuration, it forms a one-server cluster in the data directory.

    The first start creates the cluster's ID, its CA and the local operator's token. With --join,
    the first start adds this server to an existing cluster instead.

    Any configuration key can be set with --set or an environment variable; for example,
    ZLAYER_HTTP__BIND is equivalent to --http. `zlayerd config reference` lists the keys.

    SIGHUP reloads the API tokens, the HTTPS certificate and the log level, and logs any other keys
    that have changed. SIGUSR2 stops the server as SIGTERM does, but leaves the server's own
    replicas running for the next process to take over.

    Examples:
        zlayerd server --data-dir /var/lib/zlayerd
        zlayerd server --join servers.token --server 10.0.0.1:3670 --raft 10.0.0.2:3671
    """
    flags: dict[str, Any] = {
        "name": name,
        "data_dir": None if data_dir is None else str(data_dir),
        "http.bind": http,
        "dns.bind": dns,
        "advertise": advertise,
        "cluster.worker_grpc_addr": workers,
        "log.level": log_level,
    }

    def read() -> Resolved:
        return resolve_config(config, flags, settings, implied=single_server_defaults(raft))

    check_join(servers, is_joining=join is not None)
    loaded = read()
    live = LiveConfig(loaded.config, config, lambda: read().config, to_values)
    check_raft(loaded.config, raft, knows_id=is_chosen(loaded, "cluster", "node_id"))
    cluster = require_server_config(loaded.config)
    check_known_cluster(loaded.config)
    if isinstance(cluster, WorkerTierServer):
        if join is not None:
            join_cluster.join(loaded, cluster, token_file=join, servers=servers or ())
        joined = join_cluster.config_after_join(loaded, cluster, raft=raft)
        check_raft(joined, raft, knows_id=True)
        _run(joined, live)
    elif join is not None:
        raise NotSupported(
            f"--join is not supported in mode {cluster.mode}, which takes its peers from the"
            " configuration, and its keys from `zlayerd init --keys FILE`"
        )
    else:
        _run(loaded.config, live)


def check_join(servers: list[str] | None, *, is_joining: bool) -> None:
    """Refuse `--server` without `--join`: a first start would make a cluster of its own."""
    if servers and not is_joining:
        raise ConfigError(
            "--server needs --join FILE, with a token for servers; a server that has joined"
            " needs neither"
        )


def check_raft(config: Config, raft: str | None, *, knows_id: bool) -> None:
    """Refuse a `--raft` that is not this server's configured address: it would have no effect.

    Args:
        config: the configuration, with what `--raft` implies.
        raft: value of `--raft`, if it was given.
        knows_id: whether `cluster.node_id` is final; a server that has joined may have another.
    """
    if raft is None:
        return
    try:
        wanted = parse_bind(raft)
    except ValueError as error:
        raise ConfigError(f"--raft {raft!r}: {error}") from None
    cluster: Any = config.cluster
    if cluster.mode == "static":
        raise ConfigError("--raft: mode static has no Raft port; leave the option out")
    if wanted == getattr(cluster, "raft_bind", None):
        return
    peers = getattr(cluster, "peers", ())
    named = next((peer for peer in peers if peer.raft_addr == wanted), None)
    if named is None:
        raise ConfigError(
            "--raft: the configuration already lists the servers' addresses; set this one's"
            " raft_addr in cluster.peers, or cluster.raft_bind"
        )
    if knows_id and named.id != cluster.node_id:
        me = next(peer for peer in peers if peer.id == cluster.node_id)
        raise ConfigError(
            f"--raft {raft}: in cluster.peers that address belongs to server {named.id}, but this"
            f" is server {me.id}, at {me.raft_addr}; leave --raft out, or set cluster.node_id to"
            f" {named.id} if this is that server"
        )


def _run(config: Config, live: LiveConfig[Config]) -> None:
    with queued_stderr():
        _serve(config, live)


def _serve(config: Config, live: LiveConfig[Config]) -> None:
    logs.configure(config.log.level, config.log.format)
    own_package.keep(config.data_dir / "server-package")

    running: list[ServerProcess] = []
    keeping = threading.Event()

    def reload() -> None:
        http = live.reload().http
        for process in running:
            process.reload(http)

    async def work(stopping: asyncio.Event) -> None:
        if not await wait_for_addresses(config, stopping):
            return
        process = await ServerProcess.start(config)
        running.append(process)
        try:
            collector.restore_after_startup()
            process.announce(config)
            notify.ready()
            await process.wait(stopping)
        except Exception:
            keeping.set()  # Keep replicas, as after a kill. A removed server still stops them.
            raise
        finally:
            notify.stopping()
            if keeping.is_set():
                process.keep_replicas()
            await process.stop()

    loop.run(work, reload, keep=keeping.set)
