"""What a Python program does with the store: `zl.Client` beside two clients of etcd, in turns.

Both stores have three servers on loopback, and the asyncio clients talk to the leader. Ours uses
mTLS, and etcd no TLS. A ratio is our rate over that of the faster etcd client in the same round.
"""

import argparse
import asyncio
import contextlib
import json
import random
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from importlib.metadata import distributions, version
from pathlib import Path
from typing import Any

lazy import aetcd  # Only the group `bench` has it.

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

import zlayer_native as zl
from benches.peers import operation_rates
from benches.peers.etcd_releases import releases
from benches.peers.operation_rates import (
    LISTED,
    LISTING,
    PREFIX,
    VALUE,
    Operation,
    common_etcd_operations,
    rate,
)
from benches.peers.provenance import commit, require_optimised_core, write_result
from benches.peers.raft_etcd import EtcdTrio
from benches.peers.turns import shown, spread
from tests.cluster.support.servers import servers

UPDATE = "read, then write if unchanged"
LOCK = "lock and unlock"
#: The environment of etcd-client-py, which `make bench-python` makes.
ETCD_CLIENT_ENVIRONMENT = Path(__file__).resolve().parents[2] / "target" / "etcd-client"

#: Takes the number in flight and the seconds, and returns the operations per second.
Measure = Callable[[int, float], Awaitable[float]]


def in_this_process(operations: dict[str, Operation]) -> dict[str, Measure]:
    return {name: partial(rate, operation) for name, operation in operations.items()}


@contextlib.contextmanager
def etcd_client_py(etcd_address: str) -> Iterator[dict[str, Measure]]:
    """Run etcd-client-py in a process of its own, which times its calls itself."""
    command = [ETCD_CLIENT_ENVIRONMENT / "bin/python", "-P", operation_rates.__file__, etcd_address]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:

        async def measure_there(name: str, in_flight: int, seconds: float) -> float:
            print(json.dumps([name, in_flight, seconds]), file=process.stdin, flush=True)
            return float(await asyncio.to_thread(process.stdout.readline))

        yield {name: partial(measure_there, name) for name in ("put", "get", LISTING)}


def our_operations(client: zl.Client) -> dict[str, Operation]:
    values = client.values

    async def update(task: int) -> None:
        key = f"bench/counter{task}"
        old = await values.get(key)
        await values.transact({key: VALUE}, if_revisions={key: old.revision if old else 0})

    async def lock(task: int) -> None:
        async with client.lock(f"bench/lock{task}", ttl=30, wait=30):
            pass

    async def listing(_: int) -> None:
        assert len([item async for item in values.items(PREFIX)]) == len(LISTED)

    return {
        "put": lambda task: values.put(f"bench/key{task}", VALUE),
        "get": lambda _: values.get("bench/key0"),
        UPDATE: update,
        LOCK: lock,
        LISTING: listing,
    }


def aetcd_operations(client: aetcd.Client) -> dict[str, Operation]:
    async def update(task: int) -> None:
        key = f"bench/counter{task}".encode()
        old = await client.get(key)
        unchanged = client.transactions.mod(key) == (old.mod_revision if old else 0)
        await client.transaction([unchanged], [client.transactions.put(key, VALUE)], [])

    async def lock(task: int) -> None:
        async with client.lock(f"bench/lock{task}".encode(), ttl=30):
            pass

    return {**common_etcd_operations(client), UPDATE: update, LOCK: lock}


async def compare(
    operations: dict[str, Measure], in_flight: int, args: argparse.Namespace
) -> dict[str, Any]:
    """Return the spread of each client's rate, and of the ratio."""
    rounds = []
    for _ in range(args.rounds):
        order = random.sample(list(operations), len(operations))
        rates = {name: await operations[name](in_flight, args.seconds) for name in order}
        fastest = max(found for name, found in rates.items() if name != "zlayer")
        rounds.append({**rates, "ratio": rates["zlayer"] / fastest})
    return {name: spread(each[name] for each in rounds) for name in (*operations, "ratio")}


async def measure(
    ours: zl.Client, etcd_address: str, rust_client: dict[str, Measure], args: argparse.Namespace
) -> dict[str, Any]:
    """Return the comparison of each operation, by its number in flight."""
    host, port = etcd_address.split(":")
    async with (
        ours,
        aetcd.Client(host, int(port)) as python_client,
    ):
        await ours.values.put_many(dict.fromkeys(LISTED, VALUE))
        for start in range(0, len(LISTED), 100):
            keys = LISTED[start : start + 100]
            await asyncio.gather(*(python_client.put(key.encode(), VALUE) for key in keys))
        clients = {
            "zlayer": in_this_process(our_operations(ours)),
            "aetcd": in_this_process(aetcd_operations(python_client)),
            "etcd-client-py": rust_client,
        }
        results: dict[str, dict[int, Any]] = {}
        for name in clients["zlayer"]:
            operations = {client: its[name] for client, its in clients.items() if name in its}
            for in_flight in (1,) if name == LISTING else (1, 64):
                row = await compare(operations, in_flight, args)
                results.setdefault(name, {})[in_flight] = row
                rates = ", ".join(
                    f"{client} {row[client]['median']:,.0f}/s" for client in operations
                )
                print(f"{name}, {in_flight} in flight: {shown(row['ratio'])}; {rates}", flush=True)
        return results


def main() -> None:
    """Run the comparison, print it, and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1, help="for each figure of a round")
    args = parser.parse_args()
    require_optimised_core()
    if not (etcd_servers := releases()[0]):
        raise SystemExit("nothing was measured: run `make etcd` first")
    etcd_name, etcd_server = next(iter(etcd_servers.items()))
    with contextlib.ExitStack() as stack:
        ours_folder, etcd_folder, client_folder = (
            Path(stack.enter_context(tempfile.TemporaryDirectory())) for _ in range(3)
        )
        ours = stack.enter_context(servers(ours_folder, real_times=True))
        etcd = stack.enter_context(EtcdTrio(etcd_server, etcd_folder))
        token = ours.token("--role", "client", "--allow", "kv:rw:bench/", "--allow", "lock:bench/")
        client = zl.Client(
            servers=[ours.leader().workers], token_file=token, data_dir=client_folder
        )
        address = etcd.wait_leader().address
        rust_client = stack.enter_context(etcd_client_py(address))
        results = asyncio.run(measure(client, address, rust_client, args))
    packages = [*map(str, ETCD_CLIENT_ENVIRONMENT.glob("lib/python*/site-packages"))]
    (installed,) = distributions(name="etcd-client-py", path=packages)
    clients = {"aetcd": version("aetcd"), "etcd-client-py": installed.version}
    versions = {"commit": commit(), "etcd": etcd_name, **clients}
    write_result(
        "python-clients",
        "operations per second of a Python program, by the number in flight",
        {"versions": versions, "operations": results},
    )


if __name__ == "__main__":
    main()
