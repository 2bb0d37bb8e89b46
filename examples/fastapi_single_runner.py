"""A FastAPI application whose workers share a counter, and elect one to run a background task.

    uvicorn --workers 4 fastapi_single_runner:app
    curl http://127.0.0.1:8000/

The cluster is opened in `lifespan`, so that a worker which stops hands the folder over.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request

import zlayer_native as zl


async def refresh_if_elected(cluster: zl.Cluster) -> None:
    """Run the background task whenever this process is elected."""
    async for term in cluster.elect("refresh", ttl=10):
        async with term:  # The block is cancelled if the term is lost.
            while True:
                await cluster.values.put("refreshed-by", str(os.getpid()))  # Your work goes here.
                await asyncio.sleep(60)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, zl.Cluster]]:
    """Keep the folder open while this worker runs."""
    async with zl.Cluster.open(data_dir="data") as cluster, asyncio.TaskGroup() as tasks:
        refreshing = tasks.create_task(refresh_if_elected(cluster))
        yield {"cluster": cluster}
        refreshing.cancel()


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def visit(request: Request) -> dict[str, int]:
    """Count a visit, across all workers."""
    return {"visits": await request.state.cluster.values.increment("visits")}
