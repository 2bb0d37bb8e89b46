"""A real mount stops answering, as each path that a replica can name; and so does the guard."""

import asyncio
import json
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.hanging_mount import HangingMount
from tests.unit.replicas.isolation.node import Node
from zlayer_native.replicas import guard, status, task_uploads
from zlayer_native.replicas.isolation import bulkhead
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.storage import host_paths, volume_disk


@pytest.fixture
def mount(node: Node, tmp_path: Path) -> Iterator[HangingMount]:
    """It ends before the node does."""
    with HangingMount(tmp_path) as found:
        (found.source / "home").mkdir()
        shutil.copy("/bin/sh", found.source / "home")
        yield found


def naming(way: str, home: Path) -> dict[str, Any]:
    (link := home.parents[1] / "link").symlink_to(home)
    return {
        "workdir": {"workdir": str(home)},
        "link": {"workdir": str(link)},
        "project": {"workdir": str(home), "project": "lab"},
        "volume": {"volumes": {"home": {"host": str(home)}}},
        "sandbox": {"volumes": {"home": {"host": str(home)}}, "sandbox": True},
    }[way]


@pytest.mark.parametrize("way", ["workdir", "link", "project", "volume", "sandbox"])
async def test_a_hang_before_the_start_blocks_no_other_replica(
    node: Node, mount: HangingMount, tmp_path: Path, way: str
) -> None:
    keys = naming(way, mount.path / "home")
    mount.hang(is_killable=False)
    fences = [node.add(f"touch {tmp_path}/ran", job={}, name=f"x{n}", **keys) for n in range(12)]
    await node.so(lambda: all(f"waiting for {tmp_path}" in node.detail(f) for f in fences))
    await node.check_others()
    for fence in fences:
        await node.cancel(fence)
    await node.run(name="x0", workdir=str(tmp_path), project="lab")  # Corrected, it runs at once.
    mount.resume()
    await node.check_others()
    assert not (tmp_path / "ran").exists()


async def test_a_task_blames_the_node_at_the_deadline_and_starts_when_the_mount_is_back(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch
) -> None:
    mount.hang()
    with monkeypatch.context() as patch:
        patch.setattr(bulkhead, "LOOK_UP_SECS", 0.1)
        fence = node.add("echo x >>ran", job={}, workdir=str(mount.path))
        # On a busy machine, the lookup of its account may time out too.
        fault = f"node fault: timed out after 0.1 s waiting for {mount.path}"
        await node.so(lambda: node.detail(fence) == fault)
    assert node.status(fence)["cause"] == "node"
    mount.resume()
    await node.so(lambda: node.end_of(fence) == "succeeded")
    assert (mount.source / "ran").read_text() == "x\n"


@pytest.mark.parametrize("way", ["workdir", "volume"])
async def test_a_hang_during_a_task_blocks_no_other_replica(
    node: Node, mount: HangingMount, way: str
) -> None:
    home = mount.path / "home"
    fence = node.add(f"while :; do : >{home}/ran; sleep 0.05; done", job={}, **naming(way, home))
    await node.so((mount.source / "home/ran").exists)
    mount.hang()
    await node.end()
    node.begin()
    await node.check_others()
    await node.cancel(fence)


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_hang_before_outputs_are_stored_is_reported(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch, is_cancelled: bool
) -> None:
    ready, go = mount.source / "ready", mount.source / "go"
    script = f"echo x >out; cd /; : >{ready}; until [ -e {go} ]; do sleep 0.02; done"
    fence = node.add(script, job={"outputs": ["out"]}, workdir=str(mount.path))
    await node.so(ready.exists)
    monkeypatch.setattr(bulkhead, "LOOK_UP_SECS", 0.2)
    mount.hang(is_killable=False)
    go.touch()
    await node.so(lambda: node.status(fence).get("cause") == "outputs_wait")
    assert str(mount.path) in node.detail(fence)
    await node.check_others()
    if is_cancelled:
        await node.cancel(fence)
    else:
        mount.resume()
        await node.so(lambda: node.end_of(fence) == "succeeded")
        assert node.reports[-1]["outcomes"][0]["output"]


@pytest.mark.parametrize("is_killed", [False, True])
async def test_while_its_outputs_are_packed_it_can_be_cancelled(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch, is_killed: bool
) -> None:
    async def hanging_step(*arguments: Any) -> Any:
        mount.hang()
        packing.set()
        return await run_step(*arguments)

    packing = asyncio.Event()
    monkeypatch.setattr(task_uploads, "run_step", hanging_step)
    monkeypatch.setattr(task_uploads, "STOPPED_SECS", 3600)
    monkeypatch.setattr(task_uploads, "KILLED_SECS", 0)
    fence = node.add("echo x >out", job={"outputs": ["out"]}, workdir=str(mount.path))
    await node.so(packing.is_set)
    monkeypatch.setattr(bulkhead, "LOOK_UP_SECS", 3600 if is_killed else 0.2)
    if is_killed:
        node.assigned[fence]["lane"] = node.assigned[fence]["lane"] | {"kill": True}
        await node.so(lambda: node.end_of(fence) == "interrupted")
    await node.cancel(fence)


async def test_as_a_folder_of_others_it_neither_holds_up_a_link_nor_lets_one_pass(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_paths, "_OTHERS_SECS", 0.1)
    links = {"link": "home", "home/made": ".", "remote": "../mounted/home"}
    for name, target in links.items():
        (mount.source / name).symlink_to(target)
    written = [mount.path / "home", mount.source / "remote", mount.source / "link"]
    (node.folder / "mounted.json").write_text(json.dumps([[str(at), True] for at in written]))
    mount.hang()
    await node.run(workdir=f"{mount.source}/link", project="lab")
    fence = node.add("true", job={}, workdir=f"{mount.source}/home/made", project="lab")
    await node.so(lambda: f"replicas can write in {mount.source}/home" in node.detail(fence))


async def test_a_cancelled_task_that_no_kill_ends_says_so(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status, "_HELD_MS", 0)
    mount.hang(is_killable=False)
    fence = node.add(f"exec cat {mount.path}/data", job={"stop": {"timeout": "100ms"}})
    await node.so(mount.held)
    node.remove(fence)
    await node.so(lambda: "node fault: processes that do not end: " in node.detail(fence))
    await node.check_others()
    mount.resume()
    await node.so(lambda: not node.status(fence))


async def test_programs_that_outlive_their_guard_hold_up_only_their_own_replicas(
    node: Node, mount: HangingMount, tmp_path: Path
) -> None:
    mount.hang(is_killable=False)
    script = f"echo $$ >>{tmp_path}/pids; test -e {mount.path}/$$; exec sleep 1000"
    (pids := tmp_path / "pids").touch()
    service, removed = node.add(script), node.add(script)
    task = node.add(script, job={"outputs": ["out"]})
    await node.so(lambda: mount.held() == 3 and node.is_healthy(service))
    client = await guard.GuardClient.connect(node.folder)
    await client.close()
    os.kill(client.hello["pid"], signal.SIGKILL)
    await node.so(lambda: all("killed processes" in node.detail(f) for f in (service, task)))
    node.remove(removed)
    await node.run()
    assert node.status(removed)["state"] == "stopping"
    assert (len(pids.read_text().split()), node.end_of(task)) == (3, None)

    await node.end()
    node.begin()
    await node.so(lambda: "killed processes" in node.detail(service))
    mount.resume()
    await node.so(lambda: node.is_healthy(service) and not node.status(removed))
    await node.so(lambda: node.end_of(task) == "interrupted")
    assert node.status(service)["restarts"] == 1


async def test_as_a_named_volume(
    node: Node, mount: HangingMount, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reported() -> set[str]:
        return {copy["service"] for copy in node.reports[-1].get("volumes", ())}

    monkeypatch.setattr(volume_disk, "_SLOT_SECS", 0.1)
    (slot := node.folder / "work/volumes/db.0").mkdir(parents=True)
    (slot / "data").symlink_to(mount.path / "home")
    keys = {"script": "exec sleep 1000", "volumes": {"data": {}}}
    node.add("exec sleep 1000", job={})  # With a lane, the runner takes steps by itself.
    first = node.add(name="db", **keys)
    await node.so(lambda: node.is_healthy(first) and reported() == {"db"})
    mount.hang(is_killable=False)
    await node.cancel(first)
    second, other = node.add(name="db", **keys), node.add(name="other", **keys)
    await node.so(lambda: node.is_healthy(other) and reported() == {"db", "other"})
    await node.so(lambda: node.detail(second) == "still preparing its folders")
    await node.end()
    node.begin()
    await node.check_others()
    mount.resume()
    await node.so(lambda: node.is_healthy(second) and reported() == {"db", "other"})


async def test_a_start_that_the_guard_has_not_answered_is_never_reported_as_ended(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = await guard.GuardClient.connect(node.folder)
    os.kill(client.hello["pid"], signal.SIGSTOP)
    try:
        with monkeypatch.context() as patch:
            patch.setattr(guard, "ANSWER_SECS", 0.2)
            fence = node.add("exec sleep 1000")
            await node.so(lambda: node.detail(fence) == "still waiting for the guard")
            node.remove(fence)
            with pytest.raises(guard.GuardSilent):
                await client.list()
            await node.so(lambda: True)
            assert node.status(fence)["state"] == "stopping"
        os.kill(client.hello["pid"], signal.SIGCONT)
        await node.so(lambda: not node.status(fence))
        assert fence not in [state["fence"] for state in await client.list()]
    finally:
        os.kill(client.hello["pid"], signal.SIGCONT)
        await client.close()
    await node.check_others()
