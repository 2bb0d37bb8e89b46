"""A FastAPI application that counts its visitors in Redis."""

import os
import tomllib
from pathlib import Path

from fastapi import FastAPI, Response
from prometheus_client import CONTENT_TYPE_LATEST, Counter, generate_latest
from redis import Redis

settings = tomllib.loads(Path(os.environ["REPLICA_FILES"], "settings.toml").read_text())
store = Redis(settings["redis_host"], password=os.environ["REDIS_PASSWORD"])
visits = Counter("shop_visits", "Visits that this replica has served")
app = FastAPI()


@app.get("/")
def visit() -> dict[str, object]:
    """Greets a visitor."""
    number = store.incr("visits")
    visits.inc()
    return {"greeting": settings["greeting"], "visit": number, "slot": os.environ["ZLAYER_SLOT"]}


@app.get("/ready")
def ready() -> None:
    """Fails unless Redis answers."""
    store.ping()


@app.get("/metrics")
def metrics() -> Response:
    """Returns this replica's metrics."""
    return Response(generate_latest(), media_type=CONTENT_TYPE_LATEST)
