"""The guide to replicated objects, and the work queue on three embedded servers."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clusters import configs
from tests.examples.cells import python_blocks
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster

ROOT = Path(__file__).parents[2]


def test_the_guides_programs_print_what_their_comments_say(tmp_path: Path) -> None:
    program = "\n".join(python_blocks(ROOT / "docs/guides/replicated-objects.md"))
    for printed in (["True", "98", "3"], ["True", "96", "6"]):
        output = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True)
        assert output.split() == printed


def test_the_queue_finishes_every_job_although_a_server_dies(tmp_path: Path) -> None:
    fatal = "if mkdir died; then kill -9 $PPID; fi"
    # It comes last, because a leader's death would fail the `put` that is in flight.
    jobs = [*(f"true {number}" for number in range(20)), fatal]
    expected = {f"exit code 0: {job}" for job in jobs}
    printed = tmp_path / "printed"
    with contextlib.ExitStack() as exits:
        output = exits.enter_context(printed.open("a"))
        for number, config in enumerate(configs("raft", tmp_path)):
            path = tmp_path / f"{number}.json"
            path.write_text(config.model_dump_json(exclude_unset=True))
            command = [sys.executable, ROOT / "examples/claimed_queue.py", "--claim-seconds", "9"]
            command += [path, *([] if number else jobs)]
            process = subprocess.Popen(command, cwd=tmp_path, stdout=output)
            exits.enter_context(process)
            exits.callback(process.kill)
        eventually(
            lambda: expected <= {*printed.read_text().splitlines()},
            within=4 * PATIENCE,
            what="all jobs are finished",
        )
    assert (tmp_path / "died").exists()
    lines = printed.read_text().splitlines()
    assert {*lines} == expected
    # A job runs again if an election or a pause interrupts its completion, but most do not.
    assert len(lines) < 2 * len(jobs)
