"""A queue of shell commands, replicated on three servers that also do the work.

On each of three machines, with a `cluster.yaml` for raft mode (docs/guides/embedding.md):

    python claimed_queue.py cluster.yaml ["COMMAND TO ADD" ...]

If a process dies, another runs its command again, so a command must be safe to repeat.
"""

import argparse
import asyncio
import contextlib

import zlayer_native as zl


async def run_next(queue: zl.WorkQueue, claim_seconds: float) -> None:
    """Wait for a command, and run it."""
    async with queue.claim(ttl=claim_seconds) as item:
        process = await asyncio.create_subprocess_shell(item.value)
        print(f"exit code {await process.wait()}: {item.value.decode()}", flush=True)


async def main(config: str, jobs: list[str], claim_seconds: float) -> None:
    """Be one of the servers, add the commands, and work for ever."""
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready()
        queue = cluster.work_queue("commands")
        for job in jobs:
            await queue.put(job)
        while True:
            # After each of these errors, the command is either done or delivered again.
            with contextlib.suppress(zl.LockLost, zl.NoLeader, zl.OutcomeUnknown):
                await run_next(queue, claim_seconds)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("config")
    parser.add_argument("jobs", nargs="*")
    parser.add_argument("--claim-seconds", type=float, default=30)
    asyncio.run(main(**vars(parser.parse_args())))
