"""Daemons and commands on conda-forge's newest Python, which is built for an old C library."""

import subprocess
from pathlib import Path

import pytest

from tests.builds import ROOT
from tests.examples.blocks import Command, blocks
from tests.examples.shell import Shell
from tests.packages import wheel
from tests.unit.portable_names import ALLOWED, EVERYWHERE

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

PYTHON = ROOT / "target" / "conda" / "bin" / "python"


@pytest.fixture(autouse=True)
def _installed() -> None:
    assert PYTHON.exists(), "`make test-conda-setup` installs it"


def test_condas_python_has_every_standard_library_feature_that_the_package_needs():
    program = "\n".join([f"import {', '.join(EVERYWHERE)}", *sorted(ALLOWED)])
    subprocess.run([PYTHON, "-c", program], check=True)


def test_the_research_tutorial_and_a_job_with_requirements_work(tmp_path: Path):
    page = blocks((ROOT / "docs/tutorials/research.md").read_text())
    with Shell(tmp_path) as shell:
        program = f'#!/bin/sh\nexec {PYTHON} -m zlayer_native.cli "$@"\n'
        (tmp_path / "bin" / "zlayerd").write_text(program)
        for command in (command for block in page for command in block.commands):
            shell.run(command)

        package = wheel(shell.folder / "app", "tiny", "1.0")
        (shell.folder / "app" / "needs.txt").write_text(f"--no-index\n./{package.name}\n")
        code = "import sys, tiny; print(sys.base_prefix)"
        job = f"zlayerd run --artifact app --requirements needs.txt -- python -c '{code}'"
        assert str(PYTHON.parents[1]) in shell.run(Command("$", job, "")).splitlines()
