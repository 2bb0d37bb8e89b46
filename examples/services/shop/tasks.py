"""A Celery application for `celery.yaml`, with a task that takes a while."""

import os

from celery import Celery
from redis import Redis

app = Celery("shop", broker=os.environ["BROKER"])


@app.task(name="shop.ship", time_limit=600)
def ship(order: str) -> None:
    """Wait until the order is paid, then ship it. Each step is recorded in Redis."""
    with Redis.from_url(os.environ["BROKER"], socket_timeout=None) as store:
        store.rpush(f"steps:{order}", f"begun by {os.environ['ZLAYER_FENCE']}")
        store.blpop([f"paid:{order}"])
        store.rpush(f"steps:{order}", f"shipped by {os.environ['ZLAYER_FENCE']}")
