"""The examples for gunicorn and for Celery's pool run as they are, with no server."""

import os
import subprocess
import sys

import pytest

from tests.examples.forking import gunicorn, request, started, stop_cleanly, wait_for_log
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


def test_one_of_gunicorn_s_processes_makes_the_report(copy_example, tmp_path):
    copy_example("gunicorn_report")
    args = ["--preload", "--workers=3", "gunicorn_report:app"]
    with gunicorn(args, tmp_path / "web.log") as (_, url):
        assert request("POST", f"{url}/report").json() == {"report": 1}
        with blocking.Cluster.open(data_dir="data") as cluster, cluster.lock("report"):
            refused = request("POST", f"{url}/report")
        assert refused.status_code == 409
        assert refused.json()["being_made_by"].endswith(f":{os.getpid()}")
        assert request("POST", f"{url}/report").json() == {"report": 2}


def test_one_process_of_celery_s_pool_runs_the_task(copy_example, tmp_path):
    copy_example("celery_worker")
    call = [sys.executable, "-m", "celery", "-A", "celery_worker", "call", "shop.close_month"]
    args = ["-A", "celery_worker", "worker", "--concurrency=3", "--loglevel=info"]
    with started("celery", args, tmp_path / "pool.log") as pool:
        wait_for_log(pool, " ready.")
        with blocking.Cluster.open(data_dir="data") as cluster, cluster.lock("close-month"):
            subprocess.run(call, check=True)
            wait_for_log(pool, "'already running in ")
        subprocess.run(call, check=True)
        wait_for_log(pool, "'closed month 1'")
        stop_cleanly(pool)
