"""The project's mypy configuration rejects a misspelt key in `.get()`."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]
PROGRAM = """\
from typing import NotRequired, TypedDict, assert_type

class Node(TypedDict):
    name: str
    zone: NotRequired[str]

class Job(TypedDict):
    runs: int

def read(node: Node, either: Node | Job, maybe: Node | None, labels: dict[str, str]) -> None:
    assert_type(node.get("zone"), str | None)
    either.get("runs")
    labels.get("anything")
    node.get("zones")  # rejected
    either.get("run", 0)  # rejected
    if maybe and maybe.get("names"):  # rejected
        pass
"""


def test_only_undeclared_keys_are_rejected(tmp_path: Path):
    (tmp_path / "program.py").write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path, tmp_path / "program.py"]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    errors = re.findall(r":(\d+): error: .*\[(.+)\]$", output, re.MULTILINE)
    lines = enumerate(PROGRAM.splitlines(), 1)
    assert errors == [(str(number), "unknown-key") for number, line in lines if "rejected" in line]
