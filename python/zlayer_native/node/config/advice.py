"""Warnings about valid settings that are likely to cause trouble later."""

from collections.abc import Callable, Iterator

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.origins import DEFAULT, Origin, Path, dotted, look_up
from zlayer_native.model.reporting.problems import Advice, is_null
from zlayer_native.model.validation.model import Model
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.document import Config
from zlayer_native.node.config.raft import VOTERS_ADVISED_MAX, Raft
from zlayer_native.node.config.static import Static
from zlayer_native.node.config.worker_tier import WorkerTier, WorkerTierServer

#: Seconds that a worker waits for an ack before it repeats the beat over a new connection.
_ACK_TIMEOUT_SECS = 2


def advise(config: Config, origin_of: Callable[[Path], Origin] = lambda _: DEFAULT) -> list[Advice]:
    """Return the advice for a configuration.

    Args:
        config: a valid configuration.
        origin_of: returns the origin of a value, as `Resolved.origin_of`.
    """
    advice = [(("cluster", key), text) for key, text in _cluster_advice(config.cluster)]
    if config.cluster.is_worker_tier_worker():
        keys = (key for key, value in config.backups if value is not None)
        advice += [(("backups", key), "ignored, only servers make backups") for key in keys]
    return [Advice(dotted(path), text, origin_of(path)) for path, text in advice]


def advise_ignored(
    cluster: ClusterMode, written: object, origin_of: Callable[[Path], Origin]
) -> list[Advice]:
    """Return a warning for each value that is ignored because it belongs to another role.

    Args:
        cluster: a valid `cluster` block.
        written: the block as it was written, in plain data.
        origin_of: returns the origin of a value.
    """
    advice: list[Advice] = []
    for key in sorted(registry.ignored_keys(type(cluster))):
        value = look_up(written, (key,))
        if is_null(value) or (isinstance(value, list | dict) and not value):
            continue
        path: Path = ("cluster", key)
        text = f"ignored, it belongs to {registry.owners(key, of_mode=type(cluster))}"
        advice.append(Advice(dotted(path), text, origin_of(path)))
    return advice


def advise_embedded(
    config: Config, serves_api: bool, origin_of: Callable[[Path], Origin] = lambda _: DEFAULT
) -> list[Advice]:
    """Return a warning for each changed setting that a server inside a program ignores.

    Args:
        config: a server's configuration.
        serves_api: whether the server serves the HTTP API.
        origin_of: returns the origin of a value.
    """
    reasons = {"log": "the program configures `logging` itself"}
    if not serves_api:
        reasons["http"] = "the HTTP API is served only with `Cluster.open(…, serve_api=True)`"
    if isinstance(config.cluster, WorkerTierServer):
        reasons["services"] = reasons["advertise"] = "a server of a worker tier runs no replicas"
    return [
        Advice(dotted(path), f"ignored, {reason}", origin_of(path))
        for key, reason in reasons.items()
        for path in _changed_keys((key,), getattr(config, key), Config.model_fields[key].default)
    ]


def _changed_keys(path: Path, value: object, default: object) -> Iterator[Path]:
    """Yield the keys at or below `path` whose values differ from their defaults."""
    if isinstance(value, Model):
        for key, item in value:
            yield from _changed_keys((*path, key), item, getattr(default, key))
    elif value != default:
        yield path


def advise_missing_mode(cluster: ClusterMode, block_origin: Origin) -> list[Advice]:
    """Return the advice for a `cluster` block without `mode`, as a server reads it.

    Args:
        cluster: the block, with the daemon's defaults.
        block_origin: the block's place in its file.
    """
    if not isinstance(cluster, WorkerTierServer):
        return []
    text = (
        "not set, so this server runs in mode worker-tier and accepts workers on"
        f" {cluster.worker_grpc_addr}; a new cluster of one machine can use `mode: single-node`"
    )
    return [Advice("cluster.mode", text, block_origin)]


def failover_limit(cluster: WorkerTier) -> tuple[int, int] | None:
    """Return the fleet size at which `failover_heartbeat_ttl` becomes shorter than a lease.

    Returns the smallest number of workers with `compute_ttl(n) + heartbeat_grace` above it, and
    that sum in seconds; None when no fleet is so large. Computed here, so that reading a
    configuration does not load the core.
    """
    longest = cluster.failover_heartbeat_ttl - cluster.heartbeat_grace
    rate, grace = cluster.max_heartbeats_per_second, cluster.heartbeat_grace
    if cluster.heartbeat_max_ttl <= longest:
        return None
    if rate == 0:
        return 1, cluster.heartbeat_max_ttl + grace
    if cluster.heartbeat_min_ttl > longest:
        return 1, cluster.heartbeat_min_ttl + grace
    return longest * rate + 1, longest + 1 + grace


def _cluster_advice(cluster: ClusterMode) -> Iterator[tuple[str, str]]:
    """Yield `(key, warning)` for the `cluster` block."""
    if isinstance(cluster, Raft | WorkerTierServer):
        yield from _voter_advice(len(cluster.peers))
    if isinstance(cluster, WorkerTierServer):
        yield from _lease_advice(cluster)
    if isinstance(cluster, Static):
        yield from _probe_advice(cluster)


def _voter_advice(count: int) -> Iterator[tuple[str, str]]:
    if count > VOTERS_ADVISED_MAX:
        yield (
            "peers",
            f"{count} voters make every write wait for {count // 2 + 1} disks, and no server can be"
            f" added to them: use at most {VOTERS_ADVISED_MAX}",
        )
    if count % 2 == 0:
        lost = count // 2 - 1
        yield (
            "peers",
            f"{count} voters survive the loss of {lost}, as {count - 1} do: use an odd number",
        )


def _lease_advice(cluster: WorkerTierServer) -> Iterator[tuple[str, str]]:
    limit = failover_limit(cluster)
    if limit is not None:
        workers, lease_secs = limit
        count = "1 worker" if workers == 1 else f"{workers:,} workers"
        yield (
            "failover_heartbeat_ttl",
            f"{cluster.failover_heartbeat_ttl} s is too short from {count} on: each may hold its "
            f"lease for {lease_secs} s (TTL and grace), and a new leader will wait that long"
            " instead",
        )
    if cluster.max_heartbeats_per_second == 0:
        silent = cluster.heartbeat_max_ttl + cluster.heartbeat_grace
        yield (
            "max_heartbeats_per_second",
            f"0 gives every worker the longest TTL: a silent one is noticed after {silent} s",
        )
    if cluster.heartbeat_grace <= _ACK_TIMEOUT_SECS:
        yield (
            "heartbeat_grace",
            f"{cluster.heartbeat_grace} s: a beat whose ack is lost is repeated after"
            f" {_ACK_TIMEOUT_SECS} s, which is too late for its lease",
        )


def _probe_advice(cluster: Static) -> Iterator[tuple[str, str]]:
    count = len(cluster.peers)
    if count > 1 and count % 2 == 0 and cluster.quorum <= count // 2:
        yield (
            "peers",
            f"{count} nodes can be partitioned into equal halves, each with a leader of its own: "
            "use an odd number, act_with: majority, or mode raft",
        )
    if cluster.failure_threshold < 2 * cluster.heartbeat_interval:
        yield (
            "failure_threshold",
            f"{cluster.failure_threshold} s: one lost probe makes a healthy peer fail; use at least"
            f" {2 * cluster.heartbeat_interval} s",
        )
