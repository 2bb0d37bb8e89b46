"""The calls of a web application's processes, beside Redis on the same machine.

Each store is one server. A guest of a folder is compared with Redis on a Unix socket, and a client
(mTLS) with Redis on loopback TCP (no TLS). Redis runs twice: with a sync for each write, as
zlayer-native has, and with its defaults, which sync nothing. The stores take turns in each round.
"""

import argparse
import asyncio
import contextlib
import functools
import importlib.metadata
import multiprocessing
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from benches.floors import time_floors
from benches.peers import web_load
from benches.peers.provenance import ROOT, commit, first_line, require_optimised_core, write_result
from benches.peers.redis_callers import OPERATIONS, Order, Store, Workload, serve_orders
from benches.peers.redis_table import DEFAULT, SYNCED, redis_tables
from benches.peers.turns import shown, spread
from benches.peers.waiting import wait
from tests.ports import free_port
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

#: The arguments of each Redis.
REDIS_SERVERS = {
    SYNCED: ("--appendonly", "yes", "--appendfsync", "always", "--save", ""),
    DEFAULT: (),
}
#: The kind of socket of each of our callers, and of the Redis that it is compared with.
SOCKETS = {"guest": "Unix", "Client": "TCP"}
#: The callers of each column: how many processes, and whether they use asyncio.
COLUMNS = {"1 process": (1, False), "4 processes": (4, False), "asyncio, 1 process": (1, True)}
#: A web application needs longer than a caller to reach its rate.
WEB_SECONDS_FACTOR = 5


@contextlib.contextmanager
def redis_server(program: Path, folder: Path, name: str) -> Iterator[dict[str, Store]]:
    """Run one of `REDIS_SERVERS`, and yield it by the kind of socket."""
    folder = Path(tempfile.mkdtemp(dir=folder))
    port, path = free_port(), folder / "redis.sock"
    command = [program, "--bind", "127.0.0.1", "--port", str(port), "--unixsocket", path]
    command += REDIS_SERVERS[name]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as server:
        try:
            wait(path.exists, f"{name} has not started")
            yield {
                "Unix": Store("Redis", {"unix_socket_path": str(path)}),
                "TCP": Store("Redis", {"host": "127.0.0.1", "port": port}),
            }
        finally:
            server.terminate()


@contextlib.contextmanager
def callers(stores: Mapping[str, Store], value_bytes: int) -> Iterator[list[Connection]]:
    """Start the callers' processes, and yield their pipes."""
    with contextlib.ExitStack() as exits:
        pipes = []
        for number in range(max(processes for processes, _ in COLUMNS.values())):
            pipe, callers_end = multiprocessing.Pipe()
            arguments = (callers_end, stores, Workload(number, value_bytes))
            process = multiprocessing.get_context("spawn").Process(
                target=serve_orders, args=arguments
            )
            process.start()
            callers_end.close()
            exits.callback(process.join)
            exits.enter_context(pipe)  # Its end also ends a caller after an error.
            pipe.recv()
            pipes.append(pipe)
        yield pipes
        for pipe in pipes:
            pipe.send(None)


def total_rate(pipes: Sequence[Connection], order: Order) -> float:
    """Have these callers work at the same time, and return the sum of their rates."""
    for pipe in pipes:
        pipe.send(order)
    return sum(pipe.recv() for pipe in pipes)


def compare(runs: Mapping[str, Callable[[], float]], rounds: int) -> dict[str, Any]:
    """Run the stores in turns. Return their rates, and the first store's over each other's."""
    rates = [{store: run() for store, run in runs.items()} for _ in range(rounds)]
    ours, *others = runs
    return {
        "rates": {store: spread(each[store] for each in rates) for store in runs},
        "ratios": {store: spread(each[ours] / each[store] for each in rates) for store in others},
    }


def measure_calls(
    folder: Path, redis: Mapping[str, Mapping[str, Store]], options: argparse.Namespace
) -> dict[str, Any]:
    """Return the comparisons by caller, operation and column. This process serves the guests."""
    with contextlib.ExitStack() as exits:
        exits.enter_context(blocking.Cluster.open(data_dir=folder / "guests"))
        daemon = exits.enter_context(TemporaryCluster())
        stores = {
            "guest": Store("Cluster", {"data_dir": folder / "guests"}),
            "Client": Store("Client", daemon.client_options()),
        }
        for name, by_socket in redis.items():
            stores |= {f"{name}, {socket}": store for socket, store in by_socket.items()}
        pipes = exits.enter_context(callers(stores, options.value_bytes))

        def measure(caller: str, operation: str, column: str) -> dict[str, Any]:
            processes, is_asyncio = COLUMNS[column]
            compared = {caller: caller} | {name: f"{name}, {SOCKETS[caller]}" for name in redis}
            runs = {
                name: functools.partial(
                    total_rate,
                    pipes[:processes],
                    Order(store, operation, is_asyncio, options.seconds),
                )
                for name, store in compared.items()
            }
            figures = compare(runs, options.rounds)
            rates = "; ".join(f"{name} {shown(rate, 0)}" for name, rate in figures["rates"].items())
            print(f"{operation}, {column}: {rates}", flush=True)
            return figures

        return {
            caller: {
                operation: {column: measure(caller, operation, column) for column in COLUMNS}
                for operation in OPERATIONS
            }
            for caller in SOCKETS
        }


def measure_web(
    folder: Path, redis: Mapping[str, Mapping[str, Store]], options: argparse.Namespace
) -> dict[str, Any]:
    """Compare the application on a folder, which one of its workers serves, and on each Redis."""
    stores = {"zlayer-native": Store("Cluster", {"data_dir": str(folder / "web")})}
    stores |= {name: by_socket["Unix"] for name, by_socket in redis.items()}

    def load(port: int) -> float:
        seconds = options.seconds * WEB_SECONDS_FACTOR
        return asyncio.run(web_load.requests_per_second(port, seconds))

    with contextlib.ExitStack() as exits:
        ports = {name: exits.enter_context(web_load.serving(stores[name])) for name in stores}
        runs = {name: functools.partial(load, port) for name, port in ports.items()}
        return compare(runs, options.rounds)


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--redis-server", type=Path, default=ROOT / "target/redis/bin/redis-server")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.0, help="for each figure of a round")
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--quick", action="store_true", help="3 rounds of 0.25 s: 2 minutes")
    parser.add_argument(
        "--trial", action="store_true", help="check that it runs, on any build; write no result"
    )
    options = parser.parse_args()
    if options.quick:
        options.rounds, options.seconds = 3, 0.25
    if options.trial:
        options.rounds, options.seconds = 1, 0.01
    return options


def main() -> None:
    """Print the rates and the ratios, and write the result file."""
    options = parse_options()
    packages = ["redis", "fastapi", "uvicorn"]
    if not options.trial:
        require_optimised_core()
        packages.append("hiredis")  # Without it, redis-py would silently be slower.
    versions = {package: importlib.metadata.version(package) for package in packages}
    program = options.redis_server.absolute()
    versions["redis-server"] = first_line(program, "--version").partition("v=")[2].split()[0]
    with contextlib.ExitStack() as exits:
        folder = Path(exits.enter_context(tempfile.TemporaryDirectory()))
        redis = {
            name: exits.enter_context(redis_server(program, folder, name)) for name in REDIS_SERVERS
        }
        floors = [time_floors(folder, options.seconds) for _ in range(options.rounds)]
        result = {
            "commit": commit(),
            "versions": versions,
            "value_bytes": options.value_bytes,
            "floors_us": {name: spread(each[name] for each in floors) for name in floors[0]},
            "calls": measure_calls(folder, redis, options),
            "web": measure_web(folder, redis, options),
        }
    print(f"\n{redis_tables(result)}")
    if not options.trial:
        write_result("beside-redis", "calls a second from Python, beside Redis", result)


if __name__ == "__main__":
    main()
