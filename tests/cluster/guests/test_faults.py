"""Values and locks stay linearizable while the processes of folders end, stop and resume."""

import json
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

LONG = [pytest.mark.slow, pytest.mark.timeout(3000)]


def run(*args):
    command = [sys.executable, "-m", "tests.cluster.long_runs.shared_folders", *args]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    return done.returncode, json.loads(done.stdout)


@pytest.mark.parametrize("folders", [1, 3])
@pytest.mark.parametrize("operations", [40, pytest.param(1000, marks=LONG)])
def test_the_history_is_linearizable_and_a_lock_has_one_writer(operations, folders):
    code, report = run(f"--operations={operations}", f"--folders={folders}")
    assert code == 0, json.dumps(report, indent=2)
    assert report["operations"].keys() == {"start", "exit", "kill", "stop", "resume"}
    assert report["servers"] > folders
    assert report["writes_refused_after_loss"] > 0


def test_a_planted_second_server_is_caught():
    code, report = run("--operations=0", "--plant-second-server")
    assert code == 1
    assert report["smallest_failure"]
    assert report["lock_violations"]
