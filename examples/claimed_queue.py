"""A queue of shell commands with claims, replicated on three servers that also do the work.

On each of three machines, with a `cluster.yaml` for raft mode (docs/guides/embedding.md):

    python claimed_queue.py cluster.yaml ["COMMAND TO ADD" ...]

A process claims a job before it runs it. If the process dies, its claim expires and another process
runs the job again, so a job must be safe to repeat, and must take less time than a claim lasts.
"""

import argparse
import asyncio
import contextlib
import time

from pydantic import BaseModel

import zlayer_native as zl


class Claim(BaseModel):
    """The right to run a job, until a time in seconds since 1970."""

    ticket: int
    job: str
    until: float


class WorkQueue(zl.Replicated):
    """Jobs that are waiting, and jobs that a process has claimed."""

    waiting: list[str] = []  # noqa: RUF012 (pydantic copies defaults)
    claims: dict[int, Claim] = {}  # noqa: RUF012
    last_ticket: int = 0

    @zl.command
    def add(self, jobs: list[str]) -> None:
        """Append jobs."""
        self.waiting.extend(jobs)

    @zl.command
    def claim(self, now: float, seconds: float) -> Claim | None:
        """Claim the next job, if any. A command must not read the clock, so the caller does."""
        if expired := self.expired_claim(now):
            job = self.claims.pop(expired.ticket).job
        elif self.waiting:
            job = self.waiting.pop(0)
        else:
            return None
        self.last_ticket += 1
        claim = Claim(ticket=self.last_ticket, job=job, until=now + seconds)
        self.claims[claim.ticket] = claim
        return claim

    @zl.command
    def finish(self, ticket: int) -> bool:
        """Remove a job; return False if another process has claimed it since."""
        return self.claims.pop(ticket, None) is not None

    def expired_claim(self, now: float) -> Claim | None:
        """Return the oldest claim that has expired. This only reads, so it is not a command."""
        return next((claim for claim in self.claims.values() if claim.until < now), None)


async def work(queue: WorkQueue, claim_seconds: float) -> None:
    """Run jobs for ever."""
    while True:
        if not queue.waiting and not queue.expired_claim(time.time()):
            with contextlib.suppress(TimeoutError):  # A claim expires without any change.
                await queue.changed(timeout=1)
        elif claim := await queue.claim(time.time(), claim_seconds):
            process = await asyncio.create_subprocess_shell(claim.job)
            exit_code = await process.wait()
            if await queue.finish(claim.ticket):
                print(f"exit code {exit_code}: {claim.job}", flush=True)


async def main(config: str, jobs: list[str], claim_seconds: float) -> None:
    """Be one of the servers, add the jobs, and work."""
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready()
        async with cluster.replicated("examples/queue", WorkQueue) as queue:
            await queue.add(jobs)
            await work(queue, claim_seconds)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("config")
    parser.add_argument("jobs", nargs="*")
    parser.add_argument("--claim-seconds", type=float, default=60)
    asyncio.run(main(**vars(parser.parse_args())))
