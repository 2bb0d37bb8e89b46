"""APScheduler 3.11 in several processes, with each planned run made by one of them.

Every process has the jobs, and tries each run. Use `cron` triggers, or give an `interval` a
`start_date`, so that all processes plan the same times. On several machines, use a
`blocking.Client` with the grant `kv:rw:scheduler/` in place of the data folder.
"""

from datetime import datetime

from apscheduler.executors.pool import ThreadPoolExecutor
from apscheduler.job import Job
from apscheduler.schedulers.blocking import BlockingScheduler

from zlayer_native import blocking

scheduler = BlockingScheduler()


class OnceExecutor(ThreadPoolExecutor):
    """Makes only the runs that this process is the first to ask for."""

    def __init__(self, cluster: blocking.Cluster) -> None:
        super().__init__()
        self._cluster = cluster

    def submit_job(self, job: Job, run_times: list[datetime]) -> None:
        """Run a job for those of its planned times that no process has taken."""
        name = f"scheduler/{job.id}"
        if won := [time for time in run_times if self._cluster.once(name, every="1ms", at=time)]:
            super().submit_job(job, won)


@scheduler.scheduled_job("cron", id="report", minute="*")
def report() -> None:
    """Stand for a job of yours."""
    print("the report is made", flush=True)


def main() -> None:
    """Run jobs until the program is stopped."""
    with blocking.Cluster.open(data_dir="data") as cluster:
        scheduler.add_executor(OnceExecutor(cluster))
        scheduler.start()


if __name__ == "__main__":
    main()
