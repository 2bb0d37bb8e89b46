import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.slurm.launcher.jobs import Job

#: Notes each SIGTERM in `saved-NAME`, and takes a moment before it ends.
_TRAINER = """#!/bin/bash
name=${1-$SLURM_PROCID}
trap 'echo TERM >>saved-$name; sleep 0.3; echo "$name has saved"; exit' TERM
trap 'echo USR1 >>warned-$name' USR1
: >started-$name
until [ -e finish ]; do sleep 0.05 & wait; done
"""


@pytest.fixture
def job(tmp_path: Path) -> Iterator[Job]:
    (tmp_path / "train").write_text(_TRAINER)
    (tmp_path / "train").chmod(0o755)
    with contextlib.closing(Job(tmp_path)) as made:
        yield made
