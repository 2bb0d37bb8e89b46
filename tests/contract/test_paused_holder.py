"""A holder that was paused beyond its TTL learns of the loss at its first check."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.timing

#: Python's other threads get no turn between the pause and the checks.
HOLDER = """
import asyncio, os, signal, sys
import zlayer_native as zl
from zlayer_native import blocking

async def main(threaded):
    async with zl.Cluster.open({"name": "a", "data_dir": sys.argv[1] + "/a"}) as cluster:
        await cluster.wait_ready()
        checked, left = cluster.lock("a", ttl=2), cluster.lock("b", ttl=2)
        blocked = [threaded.lock(name, ttl=2) for name in "ab"]
        for lock in blocked:
            lock.acquire()
        await checked.acquire()
        await left.acquire()
        sys.setswitchinterval(60)
        os.kill(os.getpid(), signal.SIGSTOP)
        answers = [blocked[0].lost.is_set(), blocked[1].lost.wait(0), checked.is_lost]
        sys.setswitchinterval(0.005)
        try:
            await left.release()
        except zl.LockLost as lost:
            print(*answers, lost)

with blocking.Cluster.open({"name": "b", "data_dir": sys.argv[1] + "/b"}) as threaded:
    threaded.wait_ready()
    asyncio.run(main(threaded))
"""


def test_every_check_after_a_pause_reports_the_loss(tmp_path: Path) -> None:
    command = [sys.executable, "-c", HOLDER, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as holder:
        try:
            status = psutil.Process(holder.pid).status
            eventually(lambda: status() == psutil.STATUS_STOPPED, within=PATIENCE, what="paused")
            time.sleep(2)
            holder.send_signal(signal.SIGCONT)
            output, _ = holder.communicate(timeout=PATIENCE)
        finally:
            holder.kill()
    assert output.startswith("True True True lock b: it could not be renewed in time")
