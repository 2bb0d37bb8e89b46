"""`zlayerd bench`: benchmarks with real processes, real mTLS and real clocks."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, Literal, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.client.generated.paths import STATUS
from zlayer_native.model.text.text_table import aligned
lazy from zlayer_native._bridge import build
lazy from zlayer_native._bridge.load import run_load
lazy from zlayer_native.bench import dispatch as bench_dispatch
lazy from zlayer_native.bench import raft as bench_raft
lazy from zlayer_native.bench import watches as bench_watches
lazy from zlayer_native.bench.raft_server import run
lazy from zlayer_native.cli.verbs.bench_reports import HeartbeatReport, PlacementReport
lazy from zlayer_native.client.generated.documents import Status
lazy from zlayer_native.node.temporary.local_cluster import LocalCluster

app = options.new_app(group=True)

_WORKERS_MAX = 60_000
#: The core's limit for a service.
_REPLICAS_MAX = 100_000
#: Half of the core's limit on waiting proposals.
_IN_FLIGHT_MAX = 4_096
#: Fewest servers of which one may fail.
_QUORUM_SERVERS = 3

_Json = Annotated[bool, typer.Option("--json", help="Print JSON on one line; overrides --output.")]


@app.callback()
def bench() -> None:
    """Benchmark this machine. Everything runs on loopback, in a temporary directory."""
    if not build.is_optimised():
        output.note(f"warning: {build.UNOPTIMISED}")


@app.command()
def heartbeats(
    workers: Annotated[
        int, options.number("Number of workers, each connected over mTLS.", min=1, max=_WORKERS_MAX)
    ] = 1000,
    seconds: Annotated[
        float, typer.Option(metavar="SECONDS", min=0.1, help="Duration of each phase.")
    ] = 10,
    phase: Annotated[
        Literal["paced", "in-turn", "both"],
        typer.Option(
            help="paced: workers send heartbeats on the server's schedule; in-turn: workers send"
            " heartbeats as fast as the server answers."
        ),
    ] = "both",
    in_flight: Annotated[
        int, options.number("Number of concurrent heartbeats in the in-turn phase.", min=1)
    ] = 64,
    cap: Annotated[
        int, options.number("The server's max_heartbeats_per_second setting.", min=1)
    ] = 50,
    transport: Annotated[
        Literal["compact", "grpc"],
        typer.Option(help="compact: what workers use; grpc: what clients in other languages use."),
    ] = "compact",
    output_format: options.Output = Format.TABLE,
    as_json: _Json = False,
) -> None:
    """Measure heartbeats between a real server process and many workers.

    The workers enrol, connect, send heartbeats and leave. With `--phase paced` each connects as
    soon as it has enrolled, and the time and memory of the two steps are measured together.

    Example:
        zlayerd bench heartbeats
    """
    settings = {
        "cluster.max_heartbeats_per_second": cap,
        # In the in-turn phase, a connection sends more than a real worker would.
        "cluster.worker_limits.beats_per_second_per_worker": 0,
        "cluster.worker_limits.bytes_per_second_per_worker": 0,
        "log.level": "warning",
    }
    with LocalCluster(settings) as cluster:
        report = run_load(
            {
                **cluster.load_options(workers),
                "seconds": seconds,
                "in_turn_seconds": seconds,
                "phase": phase,
                "transport": transport,
                "in_flight": in_flight,
                "connect_as_enrolled": phase == "paced",
            }
        )
        report["server"] = _server_view(cluster.get(STATUS), cluster.metrics())
    _show(report, output_format, as_json, lambda: _text(cast("HeartbeatReport", report)))


@app.command()
def raft(
    servers: Annotated[int, options.number("Number of server processes.", min=1, max=7)] = 3,
    in_flight: Annotated[
        str,
        typer.Option(
            metavar="N,N,...",
            help="Numbers of concurrent commits; each number is measured separately.",
        ),
    ] = "1,64,512",
    value_bytes: Annotated[
        int, options.number("Size of each value, in bytes.", min=1, max=4096)
    ] = 100,
    seconds: Annotated[
        float, typer.Option(metavar="SECONDS", min=0.1, help="Duration of each measurement.")
    ] = 10,
    kills: Annotated[
        int, options.number("Afterwards, kill the leader this many times under write load.", min=0)
    ] = 0,
    breakdown: Annotated[
        bool,
        typer.Option("--breakdown", help="Also show the time spent in each stage of a commit."),
    ] = False,
    output_format: options.Output = Format.TABLE,
    as_json: _Json = False,
) -> None:
    """Measure durable Raft commits.

    Real server processes replicate over mTLS, and each keeps its log on this machine's disk. The
    commits are issued from Rust inside the leader's process, as in a program that embeds a server.

    Examples:
        zlayerd bench raft
        zlayerd bench raft --in-flight 1 --breakdown
    """
    if kills and servers < _QUORUM_SERVERS:
        raise typer.BadParameter(
            "killing the leader needs at least three servers; raise --servers", param_hint="--kills"
        )
    report = bench_raft.measure(
        servers=servers,
        in_flight=_depths(in_flight),
        value_bytes=value_bytes,
        seconds=seconds,
        kills=kills,
    )
    breakdown = breakdown or output_format is Format.WIDE
    _show(report, output_format, as_json, lambda: bench_raft.text(report, breakdown=breakdown))


@app.command()
def placement(
    nodes: Annotated[int, options.number("Number of nodes.", min=1, max=100_000)] = 10_000,
    repeats: Annotated[
        int, options.number("Number of runs of each scenario.", min=1, max=1000)
    ] = 5,
    output_format: options.Output = Format.TABLE,
    as_json: _Json = False,
) -> None:
    """Measure the placement of 100,000 replicas, then of single changes.

    Only the Rust core runs, on one thread.

    Example:
        zlayerd bench placement
    """
    load = {"kind": "placement", "nodes": nodes, "repeats": repeats}
    report = cast("PlacementReport", run_load(load))
    _show(report, output_format, as_json, lambda: _placement_text(report))


@app.command()
def dispatch(
    workers: Annotated[
        int,
        options.number(
            "Number of workers that watch for assignments over mTLS.", min=1, max=_WORKERS_MAX
        ),
    ] = 10_000,
    assignments: Annotated[
        int,
        options.number(
            "Number of replicas assigned to those workers at once.", min=1, max=_REPLICAS_MAX
        ),
    ] = 100_000,
    scales: Annotated[
        int,
        options.number(
            "Number of times to scale a service of real processes by one replica.", min=1, max=1000
        ),
    ] = 100,
    replicas: Annotated[
        int,
        options.number(
            "Number of real processes to start at once on one worker.", min=1, max=10_000
        ),
    ] = 1000,
    output_format: options.Output = Format.TABLE,
    as_json: _Json = False,
) -> None:
    """Measure how fast assignments reach many workers, and how fast one worker starts processes.

    The load generator simulates the many workers: they have real mTLS sessions but start no
    processes. The single worker is real, with its guard process, in a cluster of three servers.

    Example:
        zlayerd bench dispatch
    """
    report = bench_dispatch.measure(
        workers=workers, assignments=assignments, scales=scales, replicas=replicas
    )
    _show(report, output_format, as_json, lambda: bench_dispatch.text(report))


@app.command()
def watches(
    workers: Annotated[
        int,
        typer.Option(
            min=1, max=_WORKERS_MAX, help="Number of workers that watch for changes over mTLS."
        ),
    ] = 10_000,
    rate: Annotated[
        float,
        typer.Option(
            min=1, max=1000, help="New values per second; nodes join at a tenth of this rate."
        ),
    ] = 100,
    seconds: Annotated[
        float, typer.Option(min=1, max=100, help="Duration of the measurement.")
    ] = 60,
    output_format: options.Output = Format.TABLE,
    as_json: _Json = False,
    as_clients: Annotated[
        bool,
        typer.Option("--as-clients", help="Watch on plain gRPC connections, without sessions."),
    ] = False,
) -> None:
    """Measure how fast new values and node joins reach the workers that watch them.

    The cluster has three servers. Each worker has a real mTLS session, with one watch on values and
    one on nodes. `benches/peers/watches.py` runs the same benchmark against etcd.

    Example:
        zlayerd bench watches --workers 1000
    """
    report = bench_watches.measure(
        workers=workers, rate=rate, seconds=seconds, as_clients=as_clients
    )
    _show(report, output_format, as_json, lambda: bench_watches.text(report))


@app.command("raft-server", hidden=True)
def raft_server(
    file: Annotated[Path, typer.Argument(help="JSON file with the server's options.")],
) -> None:
    """Run a server of `bench raft` for the parent process."""
    run(file)


def _show(
    report: Mapping[str, object], output_format: Format, as_json: bool, text: Callable[[], str]
) -> None:
    """Print a report; `-o name` prints its keys."""
    if as_json:
        output.line(Format.JSON, report)
    else:
        output.show(output_format, report, report.keys(), lambda _: print(text()))


def _depths(text: str) -> list[int]:
    words = text.split(",")
    if all(word.isdecimal() and 1 <= int(word) <= _IN_FLIGHT_MAX for word in words):
        return [int(word) for word in words]
    raise typer.BadParameter(
        f"{text!r} is not a list of numbers from 1 to {_IN_FLIGHT_MAX}", param_hint="--in-flight"
    )


def _server_view(status: Status, metrics: dict[str, float]) -> dict[str, Any]:
    """Select the figures that the server itself counted."""
    return {
        "workers": status["workers"],
        "suspects": int(metrics["zlayer_suspects_total"]),
        "expiries": int(metrics["zlayer_expiries_total"]),
        "fsync_p50_us": status["log"]["fsync_p50_us"],
    }


def _text(report: HeartbeatReport) -> str:
    paced = report["paced"]
    rows = [
        ("workers", f"{report['workers']}"),
        ("heartbeats", f"{report['heartbeats']}"),
        ("heartbeats per server CPU-second", _number(report["heartbeats_per_cpu_second"])),
        ("the same, paced", _number(paced["heartbeats_per_cpu_second"] if paced else None)),
        ("server memory per worker", f"{report['server_rss_bytes_per_worker'] / 1024:.1f} KiB"),
        ("ack p50", f"{_number(report['ack_p50_ms'], 2)} ms"),
        ("ack p99", f"{_number(report['ack_p99_ms'], 2)} ms"),
        ("most beats in one second, paced", _number(report["peak_beats_per_second"])),
        ("false suspects", f"{report['false_suspects']}"),
        ("false expiries", f"{report['false_expiries']}"),
    ]
    return "\n".join(aligned(rows))


def _placement_text(report: PlacementReport) -> str:
    rows = [("nodes, in classes of equal ones", f"{report['nodes']}, {report['classes']}")]
    for name, shape in report["shapes"].items():
        services, replicas = name.split("x")
        took = f"{_number(shape['ms'], 1)} ms, {shape['placed']} placed"
        rows.append((f"services x replicas: {services} x {replicas}", took))
    for name, p50, p99 in (
        ("one replica more", report["one_change_p50_ms"], report["one_change_p99_ms"]),
        ("one node lost", report["one_node_lost_p50_ms"], report["one_node_lost_p99_ms"]),
    ):
        rows.append((f"{name}, p50 and p99", f"{_number(p50, 3)} and {_number(p99, 3)} ms"))
    moved = f"{report['replicas_moved']} of {report['replicas_lost_at_once']} moved"
    rows += [
        ("many nodes lost at once", f"{_number(report['nodes_lost_at_once_ms'], 1)} ms, {moved}"),
        ("reasons of all nodes, one service", f"{_number(report['explain_ms'], 2)} ms"),
    ]
    return "\n".join(aligned(rows))


def _number(value: float | None, digits: int = 0) -> str:
    return "-" if value is None else f"{value:.{digits}f}"
