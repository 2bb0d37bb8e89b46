"""The counter with asyncio."""

import contextlib
import os

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

import zlayer_native as zl
from tests.patience import PATIENCE


@contextlib.asynccontextmanager
async def lifespan(_):
    async with zl.Cluster.open(data_dir="data", timeout=PATIENCE) as cluster:
        yield {"cluster": cluster}


async def count(request):
    cluster = request.state.cluster
    async with cluster.lock("count", ttl=2 * PATIENCE):
        entry = await cluster.values.get("count")
        number = int(entry.value) + 1 if entry else 1
        await cluster.values.put("count", str(number))
    return PlainTextResponse(f"{number} {os.getpid()}")


app = Starlette(routes=[Route("/", count)], lifespan=lifespan)
