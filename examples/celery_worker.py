"""A Celery task that runs in one process at a time, whichever worker gets it.

    celery -A celery_worker worker --concurrency 4 --loglevel info
    celery -A celery_worker call shop.close_month

The broker is a folder, so that the example needs no server. Use your own in production.
"""

from pathlib import Path

from celery import Celery, signals

import zlayer_native as zl
from zlayer_native import blocking

Path("broker").mkdir(exist_ok=True)
folders = dict.fromkeys(("data_folder_in", "data_folder_out"), "broker")
app = Celery("shop", broker="filesystem://", broker_transport_options=folders)
cluster = blocking.Cluster.open(data_dir="data")


@signals.worker_process_shutdown.connect
def leave_folder(**_: object) -> None:
    """Close the cluster, because the processes of the pool end without running exit handlers."""
    cluster.close()


@app.task(name="shop.close_month", soft_time_limit=600)
def close_month() -> str:
    """Close the month, or say who is closing it. An error or the time limit releases the lock."""
    try:
        with cluster.lock("close-month", ttl=30, wait=0):
            # Your work goes here. Its writes are refused if the lock is lost.
            return f"closed month {cluster.values.increment('closed-months')}"
    except zl.LockTimeout as held:
        return f"already running in {held.owner}"
