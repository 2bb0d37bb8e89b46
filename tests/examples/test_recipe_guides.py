"""The guides to sessions, rate limits, pools, single runs and queues print what they say."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.examples.cells import python_blocks

GUIDES = Path(__file__).parents[2] / "docs/guides"
PRINTED = {
    "sessions": ["ada", "True False"],
    "rate-limits": ["welcome"],
    "bounded-pools": ["one of at most five", "reading", "writing"],
    "run-once": ["making the report", "[True, False]"],
    "work-queues": ["b'welcome ada' 1", "0 left"],
}


@pytest.mark.cluster
@pytest.mark.parametrize("guide", PRINTED)
def test_the_blocks_of_a_guide_are_one_program(guide: str, tmp_path: Path) -> None:
    program = "\n".join(python_blocks(GUIDES / f"{guide}.md"))
    output = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True)
    assert output.splitlines() == PRINTED[guide]
