"""The same heartbeats on several servers: ours, etcd's lease keepalive, plain grpcio, a TCP echo.

Ours runs over both transports. All but the echo serve TLS with a client certificate on loopback;
each of N connections sends one beat in turn, `in_flight` at once. Ours is also measured paced, at
the default cap; that figure includes the idle server, but not the kernel's keepalive probes.

Servers run in turns and in a shuffled order, `--repeats` times. The result, in `benches/results/`,
has the median of each figure, the ratios within a round with their spread, all runs, and by name
those that failed.
"""

import argparse
import contextlib
import datetime
import json
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.certs import PeerCerts, make_certs  # noqa: E402 - after the path is set
from benches.peers.etcd_releases import releases  # noqa: E402
from benches.peers.own_bench import zlayerd_bench  # noqa: E402
from benches.peers.peer_load import build_peer_load, run_peer_load  # noqa: E402
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import in_turns, ratios, shown  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402

PACED = "paced_heartbeats_per_cpu_second"

Run = Callable[[argparse.Namespace, PeerCerts, Path], dict[str, Any]]


def ours(
    transport: str, args: argparse.Namespace, _certs: PeerCerts, _folder: Path
) -> dict[str, Any]:
    """Run the in-turn phase of `zlayerd bench heartbeats`, then the paced one on a new server."""
    bench = partial(
        zlayerd_bench, "heartbeats", "--transport", transport, "--workers", args.connections
    )
    report = bench("--phase", "in-turn", "--seconds", args.seconds, "--in-flight", args.in_flight)
    if args.paced_seconds:
        report["paced"] = paced = bench("--phase", "paced", "--seconds", args.paced_seconds)[
            "paced"
        ]
        report[PACED] = paced["heartbeats_per_cpu_second"]
    return report


def echo(args: argparse.Namespace, _certs: PeerCerts, _folder: Path) -> dict[str, Any]:
    """Run the load on a bare TCP echo: the least that a heartbeat over TCP can cost."""
    load = {"connections": args.connections, "in_flight": args.in_flight, "seconds": args.seconds}
    return run_peer_load({"kind": "echo", **load})


def etcd(program: Path, args: argparse.Namespace, certs: PeerCerts, folder: Path) -> dict[str, Any]:
    """Run the load on LeaseKeepAlive streams of an etcd server."""
    port = _free_port()
    command = [str(program), "--name", "bench", "--data-dir", str(folder / "etcd")]
    command += ["--listen-client-urls", f"https://127.0.0.1:{port}"]
    command += ["--advertise-client-urls", f"https://127.0.0.1:{port}"]
    command += ["--listen-peer-urls", f"http://127.0.0.1:{_free_port()}"]
    command += ["--cert-file", str(certs.server_cert), "--key-file", str(certs.server_key)]
    command += ["--trusted-ca-file", str(certs.ca), "--client-cert-auth", "--log-level", "error"]
    with _process(command, folder / "etcd.log") as process:
        _wait_port(port, process)
        return run_peer_load({"kind": "etcd", **_peer(args, certs, port, process.pid)})


def grpcio(args: argparse.Namespace, certs: PeerCerts, folder: Path) -> dict[str, Any]:
    """Run the load on a plain grpcio asyncio server: the same messages, no lease logic."""
    script = Path(__file__).with_name("grpcio_server.py")
    command = [sys.executable, str(script), str(certs.server_cert), str(certs.server_key)]
    command += [str(certs.ca)]
    with _process(command, folder / "grpcio.log", stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline())
        return run_peer_load({"kind": "grpcio", **_peer(args, certs, port, process.pid)})


def _peer(args: argparse.Namespace, certs: PeerCerts, port: int, pid: int) -> dict[str, Any]:
    return {
        "server": f"127.0.0.1:{port}",
        "server_name": "localhost",
        "ca_pem": certs.ca.read_text(),
        "cert_pem": certs.client_cert.read_text(),
        "key_pem": certs.client_key.read_text(),
        "connections": args.connections,
        "in_flight": args.in_flight,
        "seconds": args.seconds,
        "server_pid": pid,
    }


@contextlib.contextmanager
def _process(
    command: list[str], log: Path, stdout: int | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=output if stdout is None else stdout,
            stderr=output,
        )
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def _wait_port(port: int, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline:
        if process.poll() is not None:
            raise SystemExit(f"the peer ended with {process.returncode} before it listened")
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        time.sleep(0.05)
    raise SystemExit(f"the peer does not listen on {port} after 20 s")


FIGURES = ("heartbeats_per_cpu_second", "server_rss_bytes_per_worker", "ack_p50_ms", "ack_p99_ms")


def _once(args: argparse.Namespace, peer: str, run: Run) -> dict[str, Any]:
    busy = wait_quiet(args.patience)
    with tempfile.TemporaryDirectory() as folder:
        result = run(args, make_certs(Path(folder)), Path(folder))
    print(peer, {figure: result[figure] for figure in _figures([result])}, file=sys.stderr)
    return {"busy_before": busy, **result}


def _figures(*stores: list[dict[str, Any] | None]) -> list[str]:
    """Return the figures that are above zero in all of these runs, and so have a ratio."""
    done = [run for runs in stores for run in runs if run]
    return [each for each in (*FIGURES, PACED) if all((run.get(each) or 0) > 0 for run in done)]


def main() -> None:
    """Run the comparison, write the result file and print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=1000)
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--paced-seconds", type=int, default=30, help="0 leaves that phase out")
    peers = ["zlayer", "etcd", "grpcio", "echo"]
    parser.add_argument("--peers", nargs="+", choices=peers, default=peers)
    parser.add_argument(
        "--patience", type=float, default=60, help="seconds to wait for a quiet machine, each time"
    )
    parser.add_argument("--out", type=Path, default=None)
    args = parser.parse_args()
    require_optimised_core()
    build_peer_load()

    etcds, left_out = releases() if "etcd" in args.peers else ({}, [])
    all_of: dict[str, Run] = {
        "zlayer": partial(ours, "compact"),
        "zlayer over gRPC": partial(ours, "grpc"),
        **{name: partial(etcd, program) for name, program in etcds.items()},
        "grpcio": grpcio,
        "echo (bare TCP)": echo,
    }
    failed: list[str] = []
    runs = in_turns(
        {
            name: partial(_once, args, name, run)
            for name, run in all_of.items()
            if name.split()[0] in args.peers
        },
        args.repeats,
        failed,
    )
    report = {
        "what": "heartbeats over mTLS, one beat on each connection in turn",
        "command": "python benches/peers/compare.py " + " ".join(sys.argv[1:]),
        "commit": commit(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": {"grpcio": version("grpcio")},
        "medians": {
            peer: {
                figure: statistics.median(run[figure] for run in done)
                for figure in _figures(of_peer)
            }
            for peer, of_peer in runs.items()
            if (done := [run for run in of_peer if run])
        },
        "zlayer_by": {
            peer: {
                figure: ratios(runs["zlayer"], of_peer, figure)
                for figure in _figures(runs["zlayer"], of_peer)
            }
            for peer, of_peer in runs.items()
            if "zlayer" in runs and peer != "zlayer"
        },
        "left_out": left_out,
        "failed": failed,
        "runs": runs,
    }
    out = args.out or ROOT / "benches" / "results" / f"heartbeats-{report['date']}.json"
    out.write_text(json.dumps(report, indent=2) + "\n")
    print(json.dumps(report["medians"], indent=2))
    for peer, figures in report["zlayer_by"].items():
        print(f"zlayer by {peer}:")
        for figure, found in figures.items():
            print(f"  {figure}: {shown(found)}")
    for each in [*left_out, *failed]:
        print(each)


if __name__ == "__main__":
    main()
