"""Adds numbers on two jobs of dask-jobqueue, each of which fills a node."""

import sys

from dask_jobqueue import SLURMCluster
from distributed import Client

with SLURMCluster(
    cores=int(sys.argv[1]),
    processes=1,
    memory="1GB",
    queue="main",
    nanny=False,
    scheduler_options={"host": "127.0.0.1", "dashboard": False, "dashboard_address": "127.0.0.1:0"},
    worker_extra_args=["--host", "127.0.0.1", "--no-dashboard"],
) as cluster:
    cluster.scale(jobs=2)
    with Client(cluster) as client:
        client.wait_for_workers(2)
        print(client.submit(sum, client.map(abs, range(100))).result())
