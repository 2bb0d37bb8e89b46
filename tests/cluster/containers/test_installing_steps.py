"""Like `test_every_step.py`, for the steps that pull a real image or install real requirements."""

import os
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.containers.registry import Registry, busybox
from tests.hanging_mount import HangingMount
from tests.packages import wheel
from tests.ports import free_port
from tests.requirements import require
from tests.unit.replicas.fake_session import replica
from tests.unit.replicas.isolation.conftest import node as node  # The fixture.
from tests.unit.replicas.isolation.failing_steps import sound_life, try_step
from tests.unit.replicas.isolation.node import Node
from tests.unit.replicas.isolation.steps import Steps

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

SERVICE = {"script": "exec sleep 1000"}


def needing(file: Path) -> dict[str, Any]:
    spec = replica(1, exec=["true"], requirements=[f"tool @ {file.as_uri()}"])["spec"]
    return {"requirements": spec["requirements"], "exact_requirements": True}


async def try_steps(node: Node, steps: Steps, kind: dict[str, Any], usual: set[Any]) -> set[str]:
    """Returns the names of the steps that were tried: all but the `usual` ones."""
    cold = await sound_life(node, steps, kind)
    warm, tried = await sound_life(node, steps, kind), set[str]()
    for step in sorted({*cold} - usual, key=lambda step: (step not in warm, cold.index(step))):
        for fault in ("raises", "hangs")[: 1 if step[1] == "loop" else 2]:
            if step not in warm:
                assert node.runner._preparer is not None
                await node.runner._preparer.empty_caches()
            if await try_step(node, steps, kind, step, fault):
                tried.add(step[0].rpartition(".")[2])
    return tried


async def test_the_worker_survives_a_fault_at_each_step_of_installing_requirements(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("UV_OFFLINE", "1")
    kind = SERVICE | needing(wheel(tmp_path, "tool", "1"))
    steps = Steps(
        monkeypatch, ("preparing.environments.", "preparing.recipe.", "preparing.helper.")
    )
    usual = {*await sound_life(node, steps, SERVICE)}
    assert await try_steps(node, steps, kind, usual) >= {"described", "find", "install", "run_step"}


async def test_a_requirement_on_a_hanging_mount_blocks_no_other_task(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("UV_OFFLINE", "1")
    with HangingMount(tmp_path) as mount:
        local = wheel(mount.source, "tool", "1")
        mount.path.stat()
        mount.hang(is_killable=False)
        fence = node.add("tool", job={}, **needing(mount.path / local.name))
        await node.so(lambda: mount.held() and node.status(fence)["state"] == "installing")
        await node.run("tool", **needing(local))
        await node.cancel(fence)
        await node.check_others()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
async def test_the_worker_survives_a_fault_at_each_step_of_pulling_an_image(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ("podman", "crun", "busybox", "docker-registry")
    require(by="test-programs-setup", **{name: name for name in names})
    pulling = ("preparing.images.Images._pull", "preparing.podman.", "preparing.helper.")
    steps = Steps(monkeypatch, (*pulling, "containers.accounts."))
    usual = {*await sound_life(node, steps, SERVICE | {"sandbox": True})}
    with Registry(tmp_path, free_port()).running() as registry:
        name = f"{registry.push('box:1', busybox())}@{registry.digests['box:1']}"
        image = replica(1, exec=["true"], image=name)["spec"]["image"]
        tried = await try_steps(node, steps, SERVICE | {"image": image}, usual)
    assert tried >= {"get", "_pull", "prepare_store", "run_step", "in_image"}
