"""A FastAPI application that counts each user's requests in the store that `BENCH_STORE` names."""

import contextlib
import json
import os
from collections.abc import AsyncIterator
from pathlib import Path

import redis.asyncio
from fastapi import FastAPI, HTTPException, Request

import zlayer_native as zl

WINDOW_SECS = 60
#: Requests of one user in a window. No run reaches it, so every request is counted and served.
LIMIT = 10**9

#: One round trip, as the package `limits` makes it.
_INCREMENT = """
local hits = redis.call('incr', KEYS[1])
if hits == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
return hits
"""


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Open the store, and leave a file in `BENCH_STARTED` to show that this worker has started."""
    kind, options = json.loads(os.environ["BENCH_STORE"])
    opening = redis.asyncio.Redis if kind == "Redis" else zl.Cluster.open
    async with opening(**options) as store:
        if kind == "Redis":
            increment = store.register_script(_INCREMENT)
            app.state.count = lambda key: increment([key], [WINDOW_SECS])
        else:
            app.state.count = lambda key: store.values.increment(key, ttl=WINDOW_SECS)
        await app.state.count("hits/start")
        Path(os.environ["BENCH_STARTED"], str(os.getpid())).touch()  # noqa: ASYNC240 - before any request
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/hello/{user}")
async def hello(user: str, request: Request) -> dict[str, str]:
    """Greet a user who is within the limit."""
    if await request.app.state.count(f"hits/{user}") > LIMIT:
        raise HTTPException(429)
    return {"hello": user}
