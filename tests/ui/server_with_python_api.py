"""`zlayerd`, with a Unix socket at which a server tells what its own `Cluster` returns.

Usage: `server_with_python_api.py SOCKET ARGUMENTS…`. The answer is JSON: for each kind, the
verdicts by name.
"""

import asyncio
import contextlib
import json
import runpy
import sys
from typing import Any

from zlayer_native import Cluster, Verdict
from zlayer_native.errors import ZLayerError
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.daemon import server_process
from zlayer_native.node.serving.operated_server import OperatedServer


async def verdicts(cluster: Cluster, kind: str) -> dict[str, Verdict]:
    if kind == "cluster":
        return {"": (await cluster.health()).verdict}
    if kind == "server":
        return {one.name: one.verdict for one in (await cluster.health()).servers}
    listing: Any = {"node": cluster.nodes, "service": cluster.services.list}.get(
        kind, cluster.jobs.list
    )
    return {one.name: one.verdict for one in await listing()}


def main() -> None:
    path, start_server = sys.argv.pop(1), server_process.start_server

    async def start_and_serve(*args: Any, **more: Any) -> OperatedServer:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(ZLayerError):
                found = await verdicts(cluster, (await reader.readline()).decode().strip())
                writer.write(json.dumps(found, default=vars).encode())

        operated = await start_server(*args, **more)
        cluster = CoreCluster(operated)
        listening = await asyncio.start_unix_server(answer, f"\0{path}")
        operated.server.exits.callback(listening.close)
        return operated

    server_process.start_server = start_and_serve
    runpy.run_module("zlayer_native.cli", run_name="__main__")


if __name__ == "__main__":
    main()
