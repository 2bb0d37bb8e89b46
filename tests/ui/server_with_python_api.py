"""`zlayerd`, with a Unix socket at which a server tells what its own `Cluster` returns.

Usage: `server_with_python_api.py SOCKET ARGUMENTS…`. The answer is JSON: for each kind, the
verdicts by name.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import runpy
import sys
from typing import Any

from zlayer_native import Cluster, Verdict
from zlayer_native.errors import ZLayerError
from zlayer_native.node.cluster.core import CoreCluster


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
    path, construct = sys.argv.pop(1), CoreCluster.__init__
    serving = []

    def construct_and_serve(cluster: CoreCluster, *args: Any, **more: Any) -> None:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(ZLayerError):
                found = await verdicts(cluster, (await reader.readline()).decode().strip())
                writer.write(json.dumps(found, default=vars).encode())

        construct(cluster, *args, **more)
        serving.append(asyncio.ensure_future(asyncio.start_unix_server(answer, f"\0{path}")))

    CoreCluster.__init__ = construct_and_serve  # type: ignore[method-assign, assignment]
    runpy.run_module("zlayer_native.cli", run_name="__main__")


if __name__ == "__main__":
    main()
