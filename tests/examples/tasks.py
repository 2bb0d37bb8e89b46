"""The application of `examples/celery_worker.py`, whose work takes as long as a test wants."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

from examples import celery_worker as example
from zlayer_native import blocking


def _work(_: blocking.Lock) -> None:
    while not Path(os.environ["EXAMPLE_DONE"]).exists():
        time.sleep(0.01)


example.CLUSTER = json.loads(os.environ["EXAMPLE_CLUSTER"])
example.work = _work
app = example.app
app.conf.update(json.loads(os.environ["EXAMPLE_CELERY"]))
