"""Each step of a replica's life raises an unexpected error, or hangs. No other replica notices."""

import os
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.unit.replicas.isolation.failing_steps import (
    sound_life,
    try_step,
)
from tests.unit.replicas.isolation.node import ARTIFACT, Node
from tests.unit.replicas.isolation.steps import Steps
from zlayer_native.replicas import task_uploads


def kinds(folder: Path) -> list[dict[str, Any]]:
    """Returns replicas that take all ways between them, the cheapest first."""
    service = {"script": "exec sleep 1000"}
    return [
        service,
        service | {"volumes": {"data": {}, "host": {"host": str(folder)}}},
        service | {"workdir": str(folder), "project": "lab"},
        service | {"files": {"a": {"secret": "a"}}, "allow": ["nodes:read"]},
        {"script": "echo x >left", "job": {}},
        {"script": "echo x >left", "job": {"count": 2}},
        {"script": "echo x >out", "job": {"outputs": ["out"], "checkpoint": ["state"]}},
        {"script": "echo x >left", "job": {}, "artifact": ARTIFACT},
        *[service | {"sandbox": True}] * bool(os.geteuid() == 0 and shutil.which("crun")),
    ]


@pytest.mark.parametrize("fault", ["raises", "hangs"])
async def test_only_that_replica_fails_or_waits(
    node: Node, fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(task_uploads, "STOPPED_SECS", 0)
    steps, tried = Steps(monkeypatch), set[tuple[str, str]]()
    for kind in kinds(tmp_path):
        for step in await sound_life(node, steps, kind):
            if step in tried or (fault, step[1]) == ("hangs", "loop"):
                continue
            if await try_step(node, steps, kind, step, fault):
                tried.add(step)
    names = {name.rpartition(".")[2] for name, _ in tried}
    assert names >= {"provide", "make_workdir", "start", "store_files", "stop", "forget"}
