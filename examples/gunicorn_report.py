"""A Flask application under gunicorn, of which one process at a time makes the report.

    gunicorn --workers 4 gunicorn_report:app
    curl -X POST http://127.0.0.1:8000/report

It also works with `--preload`, `--threads` and gevent's workers.
"""

from flask import Flask

import zlayer_native as zl
from zlayer_native import blocking

app = Flask(__name__)
cluster = blocking.Cluster.open(data_dir="data")


@app.post("/report")
def report() -> tuple[dict[str, object], int]:
    """Make the next report, or say which process is making one."""
    try:
        with cluster.lock("report", ttl=30, wait=0):
            # Your work goes here. Its writes are refused if the lock is lost.
            return {"report": int(cluster.values.increment("reports"))}, 200
    except zl.LockTimeout as held:
        return {"being_made_by": held.owner}, 409
