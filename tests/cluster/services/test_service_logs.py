"""`service logs` with real daemons: much output, tiny pieces, cut characters, a lost worker."""

import json
import sys
from pathlib import Path

import pytest

from tests.harness import cluster, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

REPLICAS, LINES, DOTS = 4, 4_000, 15_000

#: Each replica writes 1.2 MB in pieces that end inside characters, then many pieces of one byte.
PROGRAM = f"""
import os, pathlib, signal
data = "".join(f"{{n}} {{'€' * 100}}\\n" for n in range({LINES})).encode()
for at in range(0, len(data), 10_000):
    os.write(1, data[at : at + 10_000])
for _ in range({DOTS}):
    os.write(1, b".")
    os.sched_yield()
pathlib.Path(f"written-{{os.getpid()}}").touch()
signal.pause()
"""


def test_output_arrives_complete_and_a_lost_worker_is_reported(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        worker = running.start_worker("a", running.token(), ["--set", "services.stop_timeout=0"])
        running.wait_states({"a": "Ready"}, within=60)
        (file := tmp_path / "talk.json").write_text(
            json.dumps(
                {
                    "name": "talk",
                    "replicas": REPLICAS,
                    "exec": [sys.executable, "-c", PROGRAM],
                    "workdir": str(tmp_path),
                }
            )
        )
        running.cli("service", "apply", "-f", str(file))
        eventually(
            lambda: len([*tmp_path.glob("written-*")]) == REPLICAS, within=60, what="the output"
        )

        printed = running.cli("service", "logs", "talk").splitlines()
        written = [*(f"{n} {'€' * 100}" for n in range(LINES)), "." * DOTS]
        for slot in range(REPLICAS):
            prefix = f"talk.{slot} | "
            assert [one.removeprefix(prefix) for one in printed if prefix in one] == written
        assert "suspect" not in running.cli("events", "--class", "liveness")

        worker.kill()
        eventually(lambda: running.states()["a"] != "Ready", within=PATIENCE, what="it is missed")
        done = running.cli_result("service", "logs", "talk")
        assert (done.returncode, done.stderr.count("its worker is not connected")) == (3, REPLICAS)
