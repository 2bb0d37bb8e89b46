"""Each kind of folder that a worker cleans up, with a data set mounted in it."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.data_set import DataSet, data_set
from tests.unit.replicas.isolation.node import ARTIFACT, Node
from zlayer_native.replicas import deferred_deletions
from zlayer_native.replicas.guarded import leftovers
from zlayer_native.replicas.preparing import collector
from zlayer_native.replicas.private_folders import PrivateFolders
from zlayer_native.replicas.written import copies

#: A shell's word for each folder of a replica, and the keys that give the replica such a folder.
FOLDERS: dict[str, tuple[str, dict[str, Any]]] = {
    "a task's TMPDIR": ("$TMPDIR", {"job": {}}),
    "a job's slot": ("$REPLICA_DIR", {"job": {}}),
    "a task's folder": ("$PWD", {"job": {}}),
    "the folder of several tasks": ("$PWD", {"job": {"count": 2}}),
    "a task with outputs": ("$PWD", {"job": {"outputs": ["text"]}}),
    "a task's copy of its artifact": ("$PWD", {"job": {}, "artifact": ARTIFACT}),
    "a service's copy of its artifact": ("$PWD", {"artifact": ARTIFACT}),
}


@pytest.fixture(autouse=True)
def _quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deferred_deletions, "_RETRY_SECS", 0.05)
    monkeypatch.setattr(leftovers, "_PERIOD_SECS_MIN", 0.05)
    monkeypatch.setattr(collector, "_DELAY_SECS", 0.05)
    monkeypatch.setattr(copies, "_CACHES_KEPT_SECS", 0)


@pytest.fixture
def data(tmp_path: Path) -> Iterator[DataSet]:
    with data_set(tmp_path) as mountable:
        yield mountable


def deferred(node: Node) -> list[Any]:
    return node.reports[-1].get("deferred_deletions", [])


async def check_deleted_after_unmount(node: Node, data: DataSet) -> None:
    await node.so(lambda: deferred(node) or not data.is_untouched())
    assert data.is_untouched()
    (deletion,) = deferred(node)
    folder, mount = Path(deletion["folder"]), Path(deletion["mount"])
    assert mount.is_relative_to(folder)
    assert (mount / "2026/rows").exists()
    data.unmount()
    await node.so(lambda: not folder.exists() and not deferred(node))
    assert data.is_untouched()


async def start_and_find(node: Node, word: str, keys: dict[str, Any]) -> tuple[int, Path]:
    """Starts a replica; returns its fence, and the folder that it calls `word`."""
    note = node.data_dir.with_name("folder")
    fence = node.add(f"ln -s {word} {note}; exec sleep 1000", **keys)
    await node.so(note.is_symlink)
    return fence, note.readlink()


@pytest.mark.parametrize("point", ["in", ""], ids=["inside", "on top"])
@pytest.mark.parametrize("kind", FOLDERS)
async def test_a_replicas_folder(node: Node, data: DataSet, kind: str, point: str) -> None:
    fence, folder = await start_and_find(node, *FOLDERS[kind])
    data.mount(folder / point)
    await node.cancel(fence)
    await check_deleted_after_unmount(node, data)


async def test_a_deferred_deletion_outlasts_the_daemon(node: Node, data: DataSet) -> None:
    fence, folder = await start_and_find(node, *FOLDERS["a task's TMPDIR"])
    data.mount(folder / "in")
    await node.cancel(fence)
    await node.so(lambda: deferred(node))
    await node.end()
    node.begin()
    await check_deleted_after_unmount(node, data)


async def test_a_slot_that_a_service_has_taken_over_stays(node: Node, data: DataSet) -> None:
    fence, folder = await start_and_find(node, "$REPLICA_DIR", {"job": {}, "name": "shared"})
    data.mount(folder / "in")
    await node.cancel(fence)
    await node.so(lambda: deferred(node))
    node.add(": >database; exec sleep 1000", name="shared")
    await node.so(lambda: (folder / "database").exists() and not deferred(node))
    data.unmount()
    await asyncio.sleep(10 * deferred_deletions._RETRY_SECS)
    assert (folder / "database").exists()


async def test_a_log(node: Node, data: DataSet) -> None:
    fence, _ = await start_and_find(node, "$PWD", {"job": {}})
    data.mount(node.folder / f"logs/n{fence}.0.{fence}/{fence:020}/in")
    await node.cancel(fence)
    await check_deleted_after_unmount(node, data)


async def test_a_removed_volume(node: Node, data: DataSet) -> None:
    await node.end()
    data.mount(node.folder / "work/volumes/db.0/.removed-1/in")
    node.begin()
    await check_deleted_after_unmount(node, data)


async def test_private_files(node: Node, data: DataSet) -> None:
    private = PrivateFolders(node.folder, "tested")
    data.mount(private.write(1, {"secret": b""}, None) / "in")
    try:
        private.keep_only(set())
        await check_deleted_after_unmount(node, data)
    finally:
        data.unmount()
        PrivateFolders(node.folder, "tested")._sweep()


async def test_a_containers_folder(node: Node, data: DataSet) -> None:
    data.mount(node.folder / "containers/web.0.1/tmp/in")
    await node.end(stops_replicas=True)  # A guard that ends discards all containers.
    node.assign()
    node.begin()
    await check_deleted_after_unmount(node, data)
