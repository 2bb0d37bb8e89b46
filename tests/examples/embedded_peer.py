"""A program that embeds the server of `cluster.yaml`, and runs the code that a test sends it.

Usage: `embedded_peer.py asyncio|blocking`. Each line of input is Python code as a JSON string. The
response is one line: `null`, or the traceback as a JSON string.
"""

import asyncio
import json
import logging
import sys
import traceback

import zlayer_native as zl
from tests.examples.cells import run_cell
from zlayer_native import blocking


async def serve_with_asyncio():
    async with zl.Cluster.open("cluster.yaml") as cluster:
        while line := await asyncio.to_thread(sys.stdin.readline):
            try:
                await run_cell(json.loads(line), {"cluster": cluster})
                respond(None)
            except Exception:
                respond(traceback.format_exc())


def serve_blocking():
    with blocking.Cluster.open("cluster.yaml") as cluster:
        for line in sys.stdin:
            try:
                exec(json.loads(line).replace("await ", ""), {"cluster": cluster})
                respond(None)
            except Exception:
                respond(traceback.format_exc())


def respond(failure):
    print(json.dumps(failure), flush=True)


if __name__ == "__main__":
    logging.basicConfig()
    serve_blocking() if sys.argv[1] == "blocking" else asyncio.run(serve_with_asyncio())
