"""The runner of the gate, with made-up stages."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE

ROOT = Path(__file__).parents[3]
STAGES = [sys.executable, str(ROOT / "tools" / "stages.py")]


def run(folder: Path, plan: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [*STAGES, *arguments]
    return subprocess.run(command, input=plan, cwd=folder, capture_output=True, text=True)


def results(output: str) -> dict[str, str]:
    return dict(re.findall(r"^([\w-]+) [ \d:]+ (passed|FAILED|not run)$", output, re.MULTILINE))


def once_there(name: str) -> str:
    """A command that waits for a file, and fails if it never comes."""
    return f"timeout {PATIENCE} sh -c 'until test -e {name}; do sleep 0.02; done'"


def test_a_plan_passes_if_each_stage_does(tmp_path: Path):
    done = run(tmp_path, "# A comment.\none: echo first && echo second\n\ntwo: printf 'no end' &")
    assert done.returncode == 0
    assert results(done.stdout) == {"one": "passed", "two": "passed"}
    assert "first\nsecond\n" in done.stdout
    assert "[two] no end\n" in done.stdout
    assert (tmp_path / "target" / "stages" / "one.log").read_text() == "first\nsecond\n"


@pytest.mark.parametrize("beside", ["", " &"])
@pytest.mark.parametrize("failure", ["exit 3", "kill -9 $$", "false | cat", "no-such-program"])
def test_a_failure_fails_the_run_stops_nothing_and_is_not_retried(
    tmp_path: Path, failure: str, beside: str
):
    done = run(tmp_path, f"bad: echo ran >>runs; {failure}{beside}\ngood: true")
    assert done.returncode == 1
    assert results(done.stdout) == {"bad": "FAILED", "good": "passed"}
    assert (tmp_path / "runs").read_text() == "ran\n"


def test_stages_run_beside_each_other_until_a_wait(tmp_path: Path):
    plan = f"""
        beside: {once_there("begun")} && sleep 0.3 && touch ended &
        next: touch begun
        wait
        alone: test -e ended
    """
    assert run(tmp_path, plan).returncode == 0


def test_the_end_names_what_failed_and_the_slowest_tests(tmp_path: Path):
    (tmp_path / "report").write_text(
        '<testsuite><testcase classname="a" name="quick" time="1"><skipped/></testcase>'
        '<testcase classname="a" name="long" time="9"><failure/></testcase></testsuite>'
    )
    plan = (
        r"""tests: cp report "$TEST_REPORTS/a.xml"; printf '\377\nFAILED a::long\nmore\n'; false"""
    )
    summary = run(tmp_path, plan).stdout.partition("== the slowest tests")[2]
    assert summary.index("9.0 s  a::long") < summary.index("1.0 s  a::quick")
    assert "\nFAILED a::long\n\n" in summary
    assert "pytest: 0 passed, 1 failed, 1 skipped" in summary
    assert "a::long" not in run(tmp_path, "tests: true").stdout


def test_named_stages_run_alone_and_in_turn(tmp_path: Path):
    plan = "a-1: sleep 0.3; touch a &\nb: false\na-2: test -e a"
    assert results(run(tmp_path, plan, "a-*").stdout) == {"a-1": "passed", "a-2": "passed"}


@pytest.mark.parametrize(
    ("plan", "arguments", "error"),
    [
        ("a: touch ran", ["a", "b"], "there is no stage 'b'; the stages are a"),
        ("a: touch ran\nb touch", [], "got 'b touch'"),
        ("a: touch ran\na: true", [], "two stages named a"),
        ("", [], "no stage"),
    ],
)
def test_a_mistake_runs_nothing(tmp_path: Path, plan: str, arguments: list[str], error: str):
    done = run(tmp_path, plan, *arguments)
    assert (done.returncode, error in done.stderr) == (2, True), done.stderr
    assert not (tmp_path / "ran").exists()


def test_output_comes_at_once_and_an_interrupt_ends_the_stages(tmp_path: Path):
    pipe = subprocess.PIPE
    with subprocess.Popen(STAGES, stdin=pipe, stdout=pipe, cwd=tmp_path, text=True) as runner:
        runner.stdin.write("long: echo $$; exec sleep 600\nlater: true")
        runner.stdin.close()
        runner.stdout.readline()
        pid = int(runner.stdout.readline())
        runner.send_signal(signal.SIGTERM)
        assert results(runner.stdout.read()) == {"long": "FAILED", "later": "not run"}
    assert runner.returncode == 1
    eventually(lambda: not psutil.pid_exists(pid), within=PATIENCE, what="the stage has ended")


def test_a_process_that_a_stage_leaves_behind_holds_nothing_up(tmp_path: Path):
    done = run(tmp_path, "leaves: sleep 600 & echo $! >pid")
    psutil.Process(int((tmp_path / "pid").read_text())).kill()
    assert done.returncode == 0


def test_each_command_runs_also_after_a_failure():
    each = [ROOT / "tools" / "each.sh", "echo one"]
    assert subprocess.run(each, capture_output=True).returncode == 0
    done = subprocess.run([*each, "false | cat", "echo two"], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, "FAILED: false | cat\n")
    assert "\ntwo\n" in done.stdout
