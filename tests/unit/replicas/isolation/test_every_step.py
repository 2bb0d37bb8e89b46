"""Each step of a replica's life raises an unexpected error, or hangs. No other replica notices."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.unit.replicas.isolation.node import ARTIFACT, Node
from tests.unit.replicas.isolation.steps import Steps
from zlayer_native.replicas import storing


def kinds(folder: Path) -> list[dict[str, Any]]:
    """Returns replicas that take all ways between them, the cheapest first."""
    service = {"script": "exec sleep 1000"}
    return [
        service,
        service | {"volumes": {"data": {}, "host": {"host": str(folder)}}},
        service | {"workdir": str(folder), "project": "lab"},
        service | {"files": {"a": {"secret": "a"}}, "allow": ["nodes:read"]},
        {"script": "echo x >left", "job": {}},
        {"script": "echo x >out", "job": {"outputs": ["out"], "checkpoint": ["state"]}},
        {"script": "echo x >left", "job": {}, "artifact": ARTIFACT},
        *[service | {"sandbox": True}] * bool(os.geteuid() == 0 and shutil.which("crun")),
    ]


def has_worked(node: Node, fence: int) -> bool:
    if "lane" in node.assigned[fence]:
        return node.end_of(fence) == "succeeded"
    return node.is_healthy(fence)


def says_why(node: Node, fence: int, fault: str) -> bool:
    if fault == "raises":
        return "Planted: odd" in f"{node.detail(fence)}{node.end_of(fence)}"
    state = node.status(fence).get("state")
    return node.detail(fence).startswith("still ") or state in ("fetching", "installing")


async def sound_life(node: Node, steps: Steps, kind: dict[str, Any]) -> list[tuple[str, str]]:
    steps.follow(fence := node.add(**kind))
    await node.so(lambda: has_worked(node, fence))
    await node.cancel(fence)
    await node.check_others()
    return [*steps.seen]


async def faulty_life(node: Node, steps: Steps, fault: str) -> None:
    fence = steps.fence
    await node.so(
        lambda: has_worked(node, fence) or (steps.is_hit and says_why(node, fence, fault))
    )
    if is_checked := steps.is_hit:
        await node.check_others()
    node.remove(fence)
    # Once the guard may have it, it is listed until its stop and the storing of its files are done.
    may_stay = ("guard.GuardClient.start", "coroutine") in steps.seen
    await node.so(
        lambda: (
            node.status(fence).get("state", "ended") == "ended"
            or (may_stay and steps.is_hit and says_why(node, fence, fault))
        )
    )
    if node.status(fence) or not is_checked:
        await node.check_others()
    steps.release()
    await node.so(lambda: not node.status(fence))


async def try_step(
    node: Node, steps: Steps, kind: dict[str, Any], step: tuple[str, str], fault: str
) -> bool:
    """Returns whether the replica has come to that step."""
    steps.follow(node.add(**kind), step, fault)
    try:
        await faulty_life(node, steps, fault)
    except AssertionError as error:
        error.add_note(f"while {step} {fault}")
        raise
    finally:
        steps.release()
    return steps.is_hit


@pytest.mark.parametrize("fault", ["raises", "hangs"])
async def test_only_that_replica_fails_or_waits(
    node: Node, fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(storing, "STOPPED_SECS", 0)
    steps, tried = Steps(monkeypatch), set[tuple[str, str]]()
    for kind in kinds(tmp_path):
        for step in await sound_life(node, steps, kind):
            if step in tried or (fault, step[1]) == ("hangs", "loop"):
                continue
            if await try_step(node, steps, kind, step, fault):
                tried.add(step)
    names = {name.rpartition(".")[2] for name, _ in tried}
    assert names >= {"provide", "make_workdir", "start", "store_files", "stop", "forget"}
