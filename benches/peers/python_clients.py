"""What a Python program does with the store: `zl.Client` beside two clients of etcd, in turns.

Both stores have three servers on loopback, and the asyncio clients talk to the leader. Ours uses
mTLS, and etcd no TLS. A ratio is our rate over that of the faster etcd client in the same round.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import random
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

import zlayer_native as zl
from benches.peers.etcd_releases import releases
from benches.peers.provenance import commit, require_optimised_core, write_result
from benches.peers.raft_etcd import EtcdTrio
from benches.peers.turns import shown, spread
from tests.cluster.support.servers import servers

if TYPE_CHECKING:
    import aetcd

VALUE = bytes(100)
PREFIX = "bench/list/"
LISTED = [f"{PREFIX}{number:05}" for number in range(5_000)]
UPDATE = "read, then write if unchanged"
LOCK = "lock and unlock"
LISTING = "list 5,000 keys"

#: Takes the number of the task that calls it, which chooses the key or the lock.
Operation = Callable[[int], Awaitable[object]]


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


def common_etcd_operations(client: Any) -> dict[str, Operation]:
    async def listing(_: int) -> None:
        assert len(list(await client.get_prefix(PREFIX.encode()))) == len(LISTED)

    return {
        "put": lambda task: client.put(f"bench/key{task}".encode(), VALUE),
        "get": lambda _: client.get(b"bench/key0"),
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


async def rate(operation: Operation, in_flight: int, seconds: float) -> float:
    """Return the operations per second of `in_flight` tasks that each repeat `operation`."""
    count, began = 0, time.perf_counter()

    async def repeat(task: int) -> None:
        nonlocal count
        while time.perf_counter() < began + seconds:
            await operation(task)
            count += 1

    await asyncio.gather(*map(repeat, range(in_flight)))
    return count / (time.perf_counter() - began)


async def compare(
    operations: dict[str, Operation], in_flight: int, args: argparse.Namespace
) -> dict[str, Any]:
    """Return the spread of each client's rate, and of the ratio."""
    rounds = []
    for _ in range(args.rounds):
        order = random.sample(list(operations), len(operations))
        rates = {name: await rate(operations[name], in_flight, args.seconds) for name in order}
        fastest = max(found for name, found in rates.items() if name != "zlayer")
        rounds.append({**rates, "ratio": rates["zlayer"] / fastest})
    return {name: spread(each[name] for each in rounds) for name in (*operations, "ratio")}


async def measure(ours: zl.Client, etcd_address: str, args: argparse.Namespace) -> dict[str, Any]:
    """Return the comparison of each operation, by its number in flight."""
    import aetcd  # Only the group `bench` has these two.
    import etcd_client

    host, port = etcd_address.split(":")
    async with (
        ours,
        aetcd.Client(host, int(port)) as python_client,
        etcd_client.Client([f"http://{etcd_address}"]).connect() as rust_client,
    ):
        await ours.values.put_many(dict.fromkeys(LISTED, VALUE))
        for start in range(0, len(LISTED), 100):
            keys = LISTED[start : start + 100]
            await asyncio.gather(*(python_client.put(key.encode(), VALUE) for key in keys))
        clients = {
            "zlayer": our_operations(ours),
            "aetcd": aetcd_operations(python_client),
            "etcd-client-py": common_etcd_operations(rust_client),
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
        results = asyncio.run(measure(client, etcd.wait_leader().address, args))
    clients = {name: version(name) for name in ("aetcd", "etcd-client-py")}
    versions = {"commit": commit(), "etcd": etcd_name, **clients}
    write_result(
        "python-clients",
        "operations per second of a Python program, by the number in flight",
        {"versions": versions, "operations": results},
    )


if __name__ == "__main__":
    main()
