"""Each mode starts from a file that is written from the README alone."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from tests.examples.blocks import Command, blocks
from tests.examples.shell import Shell

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

SECTION = (Path(__file__).parents[2] / "README.md").read_text().partition("## Four modes")[2]
SERVER_FILE, *STEPS = blocks(SECTION)[0].commands


def file_for(mode: str) -> Command:
    """The server's file, with only the keys that the table lists for another mode."""
    (cell,) = re.findall(rf"^\| `{mode}`.*\|(.*)\|$", SECTION, re.MULTILINE)
    keys, _, left_out = (re.findall(r"`(\w+)`", part) for part in cell.partition("without"))
    config = yaml.safe_load(SERVER_FILE.printed)
    for key in left_out:
        del config["cluster"]["peers"][0][key]
    config["cluster"] = {"mode": mode, **{key: config["cluster"][key] for key in keys}}
    return replace(SERVER_FILE, printed=yaml.safe_dump(config))


@pytest.mark.parametrize("mode", ["single-node", "raft", "static", "worker-tier"])
def test_a_mode_starts_from_its_file(mode: str, tmp_path: Path) -> None:
    # The shell replaces these default ports with free ones.
    options = "--http 127.0.0.1:3669"
    if mode == "worker-tier":
        options += " --workers 127.0.0.1:3670"
        steps = [SERVER_FILE, *STEPS]
    else:
        steps = [file_for(mode), *STEPS[: [step.text for step in STEPS].index("cat worker.yaml\n")]]
    with Shell(tmp_path) as shell:
        for step in steps:
            shell.run(replace(step, text=step.text.replace("server -c", f"server {options} -c")))
        assert "hello\n" in shell.run(Command("$", "zlayerd run -- echo hello", ""))
