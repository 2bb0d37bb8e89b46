"""`make stress`, with made-up tests."""

import os
import subprocess
import sys
from pathlib import Path

import psutil

from tests.patience import PATIENCE

STRESS = [sys.executable, str(Path(__file__).parents[3] / "tools" / "stress.py")]

#: Stands in for cargo. It leaves its parent a process that notes each SIGCONT, and pauses another.
CARGO = f"""#!/bin/bash
[[ $* == *--no-run* ]] && exit
sleep 600 & paused=$!
kill -STOP $paused
(setsid bash -c 'trap "touch continued" CONT; echo $$ >orphan; while :; do sleep 0.05; done' &)
until [[ -e continued ]] || ((SECONDS > {PATIENCE:.0f})); do sleep 0.05; done
grep State /proc/$paused/status
exit 101
"""


def stress(folder: Path, cargo: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    (folder / "cargo").write_text(cargo)
    (folder / "cargo").chmod(0o755)
    command = [*STRESS, "--load", "0", "--stall", "0.1", *arguments, "--", "name"]
    env = os.environ | {"CARGO": str(folder / "cargo")}
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True)


def test_a_stall_reaches_orphans_wakes_no_paused_process_and_nothing_is_left(tmp_path: Path):
    done = stress(tmp_path, CARGO, "--rounds", "1", "--seed", "7")
    assert (done.returncode, "seed 7: FAILED" in done.stdout) == (1, True), done
    assert (tmp_path / "continued").exists()
    assert "T (stopped)" in done.stdout
    assert not psutil.pid_exists(int((tmp_path / "orphan").read_text()))


def test_every_round_runs(tmp_path: Path):
    done = stress(tmp_path, "#!/bin/sh\necho 'ok. 1 passed'", "--rounds", "3", "--load", "1")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "rounds: 3 passed, 0 failed")


def test_a_name_that_selects_no_test_does_not_pass(tmp_path: Path):
    done = stress(tmp_path, "#!/bin/sh\necho 'ok. 0 passed'")
    assert (done.returncode, "no test ran for: name" in done.stdout) == (2, True)


def test_stress_stops_at_its_time_limit(tmp_path: Path):
    hangs = "#!/bin/bash\n[[ $* == *--no-run* ]] || exec sleep 600"
    done = stress(tmp_path, hangs, "--minutes", "0.01")
    assert (done.returncode, "cut off after 0.01 minutes" in done.stdout) == (2, True)
