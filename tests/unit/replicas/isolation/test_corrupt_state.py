"""A worker starts again, and finds junk in each file that it has written for its replicas."""

import contextlib
import json
from pathlib import Path
from typing import Any

import pytest

from tests.unit.replicas.isolation.node import ARTIFACT, Node
from zlayer_native.replicas.guarded.lane_resume_file import has_fresh_folders, read_facts

#: As 0.2.0 wrote them.
FIRST_FACTS = {
    **{"outputs": ["out"], "folder": "/data/work/tasks/7", "is_own": True, "ids": None},
    **{"artifact": None, "since": 1.5, "clean_for": None, "interactive": False},
}


def spoilt(content: bytes, junk: bytes | None) -> bytes:
    """Without `junk`, an object keeps its keys, and gets values of another type."""
    with contextlib.suppress(ValueError, TypeError):
        if junk is None:
            return json.dumps({key: [[1]] for key in json.loads(content)}).encode()
    return b"7" if junk is None else junk


@pytest.mark.parametrize("junk", [b"", b"\xff\0", b"[1]", b"{}", None])
async def test_services_go_on_and_no_task_succeeds_without_its_outputs(
    node: Node, tmp_path: Path, junk: bytes | None
) -> None:
    keys = {"artifact": ARTIFACT, "volumes": {"data": {}}, "files": {"a": {"secret": "a"}}}
    service = node.add("exec sleep 1000", name="db", **keys)
    ended = node.add("echo x >left", job={"count": 2}, artifact=ARTIFACT)
    ready, go = tmp_path / "ready", tmp_path / "go"
    script = f": >{ready}; until [ -e {go} ]; do sleep 0.02; done; echo x >out"
    task = node.add(script, job={"outputs": ["out"]})
    await node.so(lambda: node.is_healthy(service) and node.end_of(ended) and ready.exists())
    await node.so(lambda: "volumes" in node.reports[-1])
    await node.end()
    go.touch()
    files = [file for file in node.folder.glob("*/**/*") if file.is_file()]
    files = [file for file in files if not file.is_relative_to(node.folder / "logs")]
    assert {file.suffix for file in files} >= {".json", ".uses", ".manifest", ".tasks", ".id"}
    for file in files:
        file.write_bytes(spoilt(file.read_bytes(), junk))
    for name in ("mounted.json", "restarts.json"):
        (node.folder / name).write_bytes(spoilt(b"", junk))
    node.begin()
    await node.so(lambda: node.status(task)["state"] == "ended")
    assert node.end_of(task) == "interrupted"
    assert "record of this task is damaged" in node.detail(task)
    assert (node.is_healthy(service), node.status(service)["restarts"]) == (True, 0)
    for fence in (task, ended, service):
        await node.cancel(fence)
    await node.run("grep first text", artifact=ARTIFACT)
    (link := tmp_path / "link").symlink_to(".")
    await node.run(workdir=str(link), project="lab")
    await node.check_others()
    await node.so(lambda: not any((node.folder / "tasks").iterdir()))


@pytest.mark.parametrize(
    ("changes", "is_read"),
    [
        ({}, True),
        ({"of_a_later_release": [1], "ids": {"uid": 1, "gid": 1, "groups": []}}, True),
        ({"folder": "/home"}, False),
        ({"cut_short": {"seq": 1}}, False),
        *(({key: [[]]}, False) for key in FIRST_FACTS),
    ],
)
def test_the_facts_of_a_lane_outlive_upgrades(tmp_path: Path, changes: Any, is_read: bool) -> None:
    (file := tmp_path / "7.json").write_text(json.dumps(FIRST_FACTS | changes))
    facts = read_facts(file)
    assert facts == (FIRST_FACTS | changes if is_read else None)
    assert facts is None or has_fresh_folders(facts)
