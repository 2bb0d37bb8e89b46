"""The counter as a task of Celery. The worker sends itself the tasks, through its memory."""

from celery import Celery, signals

from tests.cluster.guests.apps.counter import count

app = Celery(broker="memory://", broker_transport_options={"polling_interval": 0.01})
app.conf.worker_prefetch_multiplier = 0
task = app.task(name="count")(count)


@signals.worker_ready.connect
def send_tasks(**_):
    for _ in range(200):
        task.delay()
