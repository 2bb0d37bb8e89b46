"""One Celery beat among several processes: start this in place of `celery beat`.

One of the processes is elected and sends the tasks of `beat_schedule`; when it dies, another one
goes on within `ttl` seconds. On several machines, use a `blocking.Client` with the grant
`elect:celery-beat` in place of the data folder. The broker is the folder of `celery_worker.py`.

Times of the day (`crontab`) are kept over a change of the leader; intervals begin anew with it.
"""

from pathlib import Path

from celery import Celery
from celery.beat import Scheduler

from zlayer_native import blocking

Path("broker").mkdir(exist_ok=True)
folders = dict.fromkeys(("data_folder_in", "data_folder_out"), "broker")
app = Celery("shop", broker="filesystem://", broker_transport_options=folders)  # Or your own.
app.conf.beat_schedule = {"close-month": {"task": "shop.close_month", "schedule": 60.0}}


def main() -> None:
    """Send the tasks that are due for as long as this process leads, each time that it does."""
    with blocking.Cluster.open(data_dir="data") as cluster:
        for term in cluster.elect("celery-beat", ttl=10):
            scheduler = Scheduler(app)
            pause = 0.0
            while not term.lost.wait(pause):
                pause = scheduler.tick()
            scheduler.close()


if __name__ == "__main__":
    main()
