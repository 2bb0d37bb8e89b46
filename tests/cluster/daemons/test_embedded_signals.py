"""SIGTERM to programs that embed a worker, as docs/guides/python.md shows them."""

import re
import sys
from pathlib import Path

import pytest

from tests.harness import Process, cluster

pytestmark = pytest.mark.cluster

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "python.md"


def test_the_programs_of_the_page_leave_the_cluster(tmp_path: Path) -> None:
    section = PAGE.read_text().partition("## When the program exits")[2].partition("\n## ")[0]
    programs = re.findall(r"^```python\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    assert len(programs) == 2
    with cluster(tmp_path) as running:
        for number, program in enumerate(programs):
            name = f"embedded-{number}"
            own = f'token_file="{running.token()}", name="{name}", data_dir="{tmp_path / name}"'
            text = program.replace('token_file="/etc/zlayer/token"', own)
            text = text.replace("10.0.0.1:3670", f"127.0.0.1:{running.worker_port}")
            process = Process(["-c", text], tmp_path / f"{name}.log", [sys.executable])
            try:
                running.wait_states({name: "Ready"}, within=60)
                assert process.terminate() == 0, process.text()
                assert running.states()[name] == "Left"
            finally:
                process.close()
