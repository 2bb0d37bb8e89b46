"""Each task starts in a clean folder, and what it leaves there is found under its own index."""

import asyncio
import errno
import hashlib
import io
import sys
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from tests.unit.replicas.test_lanes import FENCE, Worker
from zlayer_native.errors import Refused
from zlayer_native.replicas.guard import GuardClient, end_guard
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.guarded import assisted_lanes
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.kept import reading
from zlayer_native.replicas.preparing.programs import Programs
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.replicas.settings import CacheSettings
from zlayer_native.replicas.storage.volumes import stored_volume
from zlayer_native.replicas.supplying.preparer import Preparer
from zlayer_native.replicas.written.moving import Transfer

SHIPPED = {"config": "shipped", "data/deep/input": "shipped", "lib.py": ""}
#: Appends a line that describes the folder to `$REPLICA_DIR/seen`.
LOOK = """echo $(find . -printf '%p:%m\\n' | sort; find . -type f | sort | xargs -r cat) \
>>"$REPLICA_DIR/seen"
"""


class Node(Worker):
    """A worker that also prepares the artifact `SHIPPED`."""

    def begin(self) -> None:
        with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as archive:
            for name, text in SHIPPED.items():
                (member := tarfile.TarInfo(name)).size = len(text)
                archive.addfile(member, io.BytesIO(text.encode()))
        data = packed.getvalue()
        self.artifact = {"sha256": hashlib.sha256(data).hexdigest(), "size": len(data)}

        async def fetch(_sha256: str, _size: int, path: Path) -> None:
            await asyncio.to_thread(path.write_bytes, data)

        self.driver = GuardDriver(self.folder, 1000)
        programs = Programs(self.folder, self.folder, CacheSettings(), fetch, AsyncMock())
        preparer = Preparer(self.driver, self.folder, lambda: programs)
        self.runner = ServiceRunner(self, self.driver, preparer)
        self._task = asyncio.create_task(self.runner.run())

    def run(self, script: str, tasks: int, *, ships: bool = True, **keys: Any) -> None:
        artifact = {"artifact": {**self.artifact, "name": "folder.tar"}} if ships else {}
        self.submit(["/bin/sh", "-c", script], tasks, **artifact, **keys)

    def seen(self) -> list[str]:
        return (self.work / "seen").read_text().splitlines()

    async def left(self, task: int, path: str) -> str | None:
        try:
            folder, name, _ = await reading.find(self.driver.kept, ("batch", task, [FENCE]), path)
        except Refused:
            return None
        with folder, folder.read(name) as file:
            return file.read().decode()


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node(tmp_path)
    node.begin()
    yield node
    await node.end()
    await end_guard(tmp_path)


@pytest.mark.parametrize("ships", [False, True])
async def test_a_task_keeps_its_own_file_and_one_without_files_has_none(
    node: Node, ships: bool
) -> None:
    node.run(f"{LOOK} [ $TASK_INDEX = 2 ] || printf $TASK_INDEX >result", 5, ships=ships)
    assert await node.ended(*range(5)) == ["succeeded"] * 5
    assert node.seen() == node.seen()[:1] * 5
    assert [await node.left(task, "result") for task in range(5)] == ["0", "1", None, "3", "4"]
    assert [one["files"] for one in node.reports[-1]["left"]] in ([4], [5]), "`seen` may count"


@pytest.mark.parametrize("keys", [{}, {"build": ["true"]}])
async def test_no_change_to_the_artifact_reaches_the_next_task(
    node: Node, keys: dict[str, Any]
) -> None:
    changes = [
        "printf deep >data/deep/new",
        "printf changed >config",
        "rm data/deep/input",
        "mv data old; cp -r old data; printf changed >data/deep/input",
        "chmod 777 .",
        "mkdir -p out/in; printf closed >out/in/file; chmod 500 out",
        "true",
    ]
    cases = "".join(f"{task}) {change};; " for task, change in enumerate(changes))
    node.run(f"{LOOK} case $TASK_INDEX in {cases} esac", len(changes), **keys)
    assert await node.ended(*range(len(changes))) == ["succeeded"] * len(changes)
    assert node.seen() == node.seen()[:1] * len(changes)
    assert "./data/deep/input" in node.seen()[0]
    files = {0: "data/deep/new", 1: "config", 3: "data/deep/input", 5: "out/in/file"}
    left = [await node.left(task, path) for task, path in files.items()]
    assert left == ["deep", "changed", "changed", "closed"]
    assert await node.left(6, "config") is None


async def test_the_artifact_is_not_copied_again_for_a_task_that_adds_files(node: Node) -> None:
    note = 'stat -c %z config >>"$REPLICA_DIR/seen"'
    node.run(f"{note}; touch data/result temporary; rm temporary", 3)
    await node.ended(0, 1, 2)
    assert node.seen() == node.seen()[:1] * 3


async def test_only_the_bytecode_of_shipped_modules_stays(node: Node) -> None:
    look = 'echo $(ls __pycache__ | cut -d. -f1) >>"$REPLICA_DIR/seen"'
    node.run(f"{look}; touch made.py; {sys.executable} -S -c 'import lib, made'", 2)
    await node.ended(0, 1)
    assert node.seen() == ["", "lib"]


each_kind_of_folder = pytest.mark.parametrize(
    ("tasks", "keys"),
    [(3, {}), (1, {}), (1, {"outputs": ["config"]})],
    ids=["reused folder", "only task", "folder for each task"],
)


def run_with_kept_config(node: Node, script: str, tasks: int, keys: dict[str, Any]) -> Path:
    """Run tasks that keep `config`, and return its path in the volume."""
    node.run(script, tasks, keep=["config"], **keys)
    replica: Any = node.assigned[FENCE]
    replica["spec"]["job"]["count"] = tasks
    name = replica["spec"]["keep"]["volume"]
    replica["spec"]["volumes"] = {name: {}}
    return stored_volume(replica, node.folder, name).path / "config"


@each_kind_of_folder
async def test_a_file_that_replaces_a_kept_link_reaches_the_volume(
    node: Node, tasks: int, keys: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(assisted_lanes, "store_files", AsyncMock(return_value={}))
    write = "{ cat config; printf $TASK_INDEX; } >new; touch -d 2001-01-01 new; mv new config"
    kept = run_with_kept_config(node, write, tasks, keys)
    assert await node.ended(*range(tasks)) == ["succeeded"] * tasks
    assert kept.read_text() == "shipped012"[: len("shipped") + tasks]


@each_kind_of_folder
@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (errno.ENOSPC, "a kept file can't be moved into its volume: [Errno 28] failed"),
        (errno.EISDIR, "the volume has no place for the kept file config"),
    ],
)
async def test_a_task_fails_if_its_kept_file_cannot_be_moved(
    node: Node, tasks, keys, code, reason, monkeypatch
) -> None:
    place = Transfer._place

    def refuse_new_file(transfer, name):
        with transfer._source.read(name) as file:
            if file.read() == b"new":
                raise OSError(code, "failed")
        place(transfer, name)

    monkeypatch.setattr(Transfer, "_place", refuse_new_file)
    monkeypatch.setattr(assisted_lanes, "store_files", AsyncMock(return_value={}))
    failing = tasks // 2
    write = f"[ $TASK_INDEX != {failing} ] || {{ printf new >new; mv new config; }}"
    kept = run_with_kept_config(node, write, tasks, keys)
    expected = [{"no_output": reason} if task == failing else "succeeded" for task in range(tasks)]
    assert await node.ended(*range(tasks)) == expected
    assert kept.read_text() == "shipped"
    assert await node.left(failing, "config") == "new"
    await node.end()
    node.begin()
    assert await node.ended(*range(tasks)) == expected, "also after a restart of the worker"


async def test_folders_stay_apart_across_a_restart_and_an_upgrade(node: Node) -> None:
    wait = 'until [ $TASK_INDEX != 1 -o -e "$REPLICA_DIR/go" ]; do sleep 0.02; done'
    note = 'echo $TASK_INDEX >>"$REPLICA_DIR/ran"'
    node.run(f"{LOOK} printf $TASK_INDEX >result; {note}; {wait}", 4)
    await node.until_running(1)
    await node.end()
    guard = await GuardClient.connect(node.folder)
    await guard.upgrade(find_guard())
    await guard.close()
    (node.work / "go").touch()
    node.begin()
    assert await node.ended(*range(4)) == ["succeeded"] * 4
    assert node.seen() == node.seen()[:1] * 4
    assert [await node.left(task, "result") for task in range(4)] == [*"0123"]


async def test_a_stopped_task_keeps_its_files(node: Node) -> None:
    note = 'echo $TASK_INDEX >>"$REPLICA_DIR/ran"'
    node.run(f"printf $TASK_INDEX >result; {note}; [ $TASK_INDEX = 0 ] || sleep 1000", 3)
    await node.until_running(1)
    node.is_stopping = True
    node.runner.wake()
    await node.until(lambda states: states == {FENCE: "ended"})
    assert [await node.left(task, "result") for task in range(3)] == ["0", "1", None]
